// State and helpers shared by all route handlers.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "api/api.h"
#include "api/ignored_input.h"
#include "api/scan_queue.h"
#include "auth/audit.h"
#include "broker/ephemeral/ephemeral_queues.h"
#include "broker/pipeline/push_encoder.h"
#include "broker/quota/tenant_limiter.h"
#include "request/deadlines.h"

namespace queen::api {

struct Context {
  broker::Broker& broker;
  Clock& clock;
  Random& random;
  Executor& timers;
  ApiSettings settings;
  Logger log;
  broker::TenantLimiter limiter{broker::TenantLimiter::sources_of(broker.queries().state()), clock,
                                settings.quota};
  // False from the start of a cluster node until its first read barrier. Its store may then lack a quota, an
  // access rule or a switch of any age.
  std::atomic<bool> limits_loaded{broker.cluster() == nullptr};
  broker::EphemeralQueues ephemeral{broker,
                                    {settings.ephemeral, settings.node_id, settings.ephemeral_member_ttl_ms},
                                    timers,
                                    random,
                                    settings.responses,
                                    log};
  request::Deadlines deadlines{timers};
  std::shared_ptr<ScanQueue> scans = std::make_shared<ScanQueue>(broker.admin(), timers);
  // For reads that wait for a bucket, so that a tenant has one at a time in memory.
  std::shared_ptr<ScanQueue> lake_scans = std::make_shared<ScanQueue>(broker.admin(), timers);
  qlog::CompressorPool compressors{};
  FairPool* parsers = nullptr;  // set before the first request
  WarningLimiter ignored_warnings{};
  auth::AuditLog audit{log, clock};
  // Each Raft group has a context of its own.
  struct Group {
    std::size_t number = 0;
    std::shared_ptr<Contexts> all = std::make_shared<Contexts>();
  } group{};
  std::stop_source stopping{};  // ends the long polls that this node has relayed

  // Call it after a read barrier.
  void set_limits_loaded() {
    if (limits_loaded) return;
    limiter.invalidate_cache();
    settings.rules->invalidate();
    limits_loaded = true;
  }

  // `tenant` must outlive the encryptor, and the encryptor must outlive the EncodeOptions made from it.
  broker::PayloadEncryptor encryptor_for(std::string_view tenant) const {
    return {settings.cipher, broker.queries().state(), tenant};
  }
  query::EncryptionKeys encryption_keys() const { return {settings.cipher, broker.queries().state()}; }
  broker::EncodeOptions encode_options(const broker::PayloadEncryptor& encryptor, std::string producer) {
    const auto options = broker.writes().options();
    return {.wall_us = clock.wall_us(),
            .random = random,
            .compressors = compressors,
            .zstd_level = options.zstd_level,
            .batch_bytes_max = options.entry_bytes_max,
            .encryptor = &encryptor,
            .producer_sub = std::move(producer),
            .state = &broker.queries().state()};
  }

  // Clamps a timeout to between 1 ms and 60 s.
  static std::int64_t clamp_ms(std::int64_t ms) { return std::clamp<std::int64_t>(ms, 1, 60'000); }
  std::int64_t deadline_us(std::int64_t timeout_ms) const {
    return deadlines.now_us() + clamp_ms(timeout_ms) * 1000;
  }
};
// A request's pointer to its context keeps the replica open. Anything that waits for a client must therefore
// hold only a weak_ptr, or a slow client could keep the replica from closing.
using SharedContext = std::shared_ptr<Context>;

// Adds the job that counts the usage of the tenants that have a quota. It ends with the context.
void add_usage_job(const SharedContext& context);

inline std::size_t group_count(const Context& context) {
  return context.group.all->tenants().count();
}
// Returns null if a request for `group` should go to another node.
SharedContext serving_context(const Contexts& contexts, std::size_t group);

}  // namespace queen::api
