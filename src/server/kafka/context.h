// What the handlers of one replica share.
#pragma once

#include <atomic>
#include <memory>

#include "auth/audit.h"
#include "base/async/fair_pool.h"
#include "base/log.h"
#include "broker/broker.h"
#include "kafka/offset_commit_watch.h"
#include "kafka/settings.h"
#include "kafka/time_search.h"
#include "kafka/topic_compression.h"
#include "qlog/format/compressor_pool.h"
#include "request/access_rules.h"
#include "request/deadlines.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::kafka {

class Coordinator;
class NodeDirectory;

// Thread-safe, except for `coordinator`. It outlives every call, but not every connection.
struct Context {
  broker::Broker& broker;
  Executor& executor;  // runs timers and the coordinator; stopped before this is destroyed
  Clock& clock;
  Random& random;
  const Settings& settings;
  const crypto::PayloadCipher* cipher;  // null = no key
  std::shared_ptr<ResponseBudget> responses;
  request::AccessRules& rules;
  Logger log;
  auth::AuditLog audit{log, clock};
  request::Deadlines deadlines{executor};
  OffsetCommitWatch offset_commits{deadlines};
  qlog::CompressorPool compressors{};
  ScannedTimes scanned_times{};
  TopicCompression compression{};
  std::shared_ptr<NodeDirectory> nodes{};
  std::shared_ptr<Coordinator> coordinator{};  // use it only on `executor`
  FairPool* parsers = nullptr;                 // decodes large requests; may be null
  std::uint64_t request_bytes_max = 0;
  // The last term in which a read barrier has passed.
  std::atomic<std::int64_t> ready_term = -1;
  mutable std::atomic<std::uint64_t> node_id = 0;  // 0 until it is first needed
  std::atomic<std::int64_t> warnings_refilled_us = 0;
  std::atomic<bool> released = false;  // from then on it acts as a follower

  // Logs what a client has caused: 100 lines at once, then one a second.
  void warn(std::string_view event, std::initializer_list<LogField> fields);
  // Returns the Raft term in which this node leads, or nullopt if it does not. A single node leads in term 0.
  std::optional<std::uint64_t> leading_term() const;
  Uuid new_id() const { return make_uuid_v7(clock.wall_us(), random); }
};

}  // namespace queen::kafka
