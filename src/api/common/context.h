// State and helpers shared by all route handlers.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "api/api.h"
#include "api/common/ignored_input.h"
#include "api/common/reply.h"
#include "api/errors.h"
#include "auth/access.h"
#include "broker/pipeline/admission.h"
#include "broker/pipeline/push_encoder.h"
#include "broker/quota/tenant_limiter.h"
#include "ephemeral/engine.h"

namespace queen::ephemeral {
class Router;
}

namespace queen::api {

ephemeral::Engine::Lookup declared_in(broker::Broker& broker);

// At a command's deadline a cluster node reports whether it can have taken effect (`timeout`) or not
// (`no_leader`). The API's own timeout, which cannot tell, must come later.
inline constexpr std::int64_t kClusterDeadlineGraceUs = 200'000;

struct Context {
  broker::Broker& broker;
  Clock& clock;
  Random& random;
  Executor& timers;
  ApiSettings settings;
  Logger log;
  broker::TenantLimiter limiter{broker::TenantLimiter::sources_of(broker.queries().state()), clock,
                                settings.quota};
  // False from the start of a cluster node until its first read barrier. Its store may then lack a quota, a
  // grant or a switch of any age.
  std::atomic<bool> limits_loaded{broker.cluster() == nullptr};
  ephemeral::Engine ephemeral{settings.ephemeral, timers, random, declared_in(broker)};
  std::shared_ptr<ephemeral::Router> ephemeral_router{};  // set on a cluster node
  // Limits the large ephemeral batches that are being fetched and rendered.
  broker::Admission ephemeral_batches{
      {.bytes_max = ephemeral::Batch::kBytesMax}, timers, random, log.with_target("ephemeral")};
  std::atomic<bool> stopping{false};  // set when the waits of ephemeral pops are ended for a shutdown
  Deadlines deadlines{timers, broker.cluster() != nullptr ? kClusterDeadlineGraceUs : 0};
  qlog::CompressorPool compressors{};
  WarningLimiter ignored_warnings{};
  // Each Raft group has a context of its own (raft_groups.h).
  struct Group {
    std::size_t number = 0;
    std::vector<std::weak_ptr<Context>> all;  // by number; empty if there is only one group
    decltype(RaftGroups::group_of) group_of;
  } group{};

  // Call it after a read barrier.
  void set_limits_loaded() {
    if (limits_loaded) return;
    limiter.invalidate_cache();
    limits_loaded = true;
  }

  // `tenant` must outlive the encryptor, and the encryptor must outlive the EncodeOptions made from it.
  broker::PayloadEncryptor encryptor_for(std::string_view tenant) const {
    return {settings.cipher, broker.queries().state(), tenant};
  }
  broker::EncryptionKeys encryption_keys() const { return {settings.cipher, broker.queries().state()}; }
  broker::EncodeOptions encode_options(const broker::PayloadEncryptor& encryptor, std::string producer) {
    const auto options = broker.writes().options();
    return {clock.wall_us(),         random,     compressors,        options.zstd_level,
            options.entry_bytes_max, &encryptor, std::move(producer)};
  }

  // Clamps a timeout to between 1 ms and 60 s.
  static std::int64_t clamp_ms(std::int64_t ms) { return std::clamp<std::int64_t>(ms, 1, 60'000); }
  std::int64_t deadline_us(std::int64_t timeout_ms) const {
    return deadlines.now_us() + clamp_ms(timeout_ms) * 1000;
  }
};
using SharedContext = std::shared_ptr<Context>;  // held by the routes and by every request in flight

// A request whose tenant has been resolved.
struct Inbound {
  http::Request request;
  std::string tenant;
  std::unique_ptr<Reply> reply;
};

// Returns the authenticated sender of `request` as at most 255 bytes of UTF-8. Empty without authentication.
std::string producer_of(const http::Request& request);

using RouteHandler = void (*)(const SharedContext& context, Inbound inbound);

struct Route {
  http::Method method;
  std::string_view pattern;
  auth::Access access;
  RouteHandler handler;
};
std::span<const Route> api_routes();

// Resolves the tenant and runs the handler in its group. Errors: 400 (malformed tenant), 403 (reserved one).
void serve(const SharedContext& context, RouteHandler handler, http::Request request,
           std::unique_ptr<Reply> reply);
http::Response no_such_route(std::string_view path);

http::Response json_response(int status, std::string body);
// Renders a broker error with error_response().
http::Response request_error_response(const broker::RequestError& error);
// Returns the 503 response for an expired deadline.
http::Response timeout_response();

}  // namespace queen::api
