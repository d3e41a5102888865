// Pushes a stream of messages over several connections.
//
// A partition always uses the same connection, and a connection has one request in flight, so the order
// within each partition survives retries. A single partition therefore waits for one log sync per request,
// so the batches that wait for a connection are combined into its next request. If the server rejects such a
// request, they are sent one at a time from then on, and the outcome is the same as without combining.
#pragma once

#include <deque>
#include <optional>
#include <set>
#include <thread>
#include <vector>

#include "base/mutex.h"
#include "cli/commands/push/batch.h"
#include "cli/framework/invocation.h"

namespace queen::cli {

inline constexpr std::int64_t kBatchMessagesMax = 100'000;
inline constexpr Option kConcurrencyOption =
    Option{"--concurrency", Type::integer, "Requests in flight", "", "8"}.within(1, 64);

struct PushSettings {
  Endpoint endpoint;
  std::string queue;
  PushEncoding encoding = PushEncoding::binary;
  std::size_t batch = 1, connections = 1;
  std::size_t combined_max = 1;  // batches per request

  // Reads --batch and kConcurrencyOption. Batches are combined only if --batch has no value.
  static Expected<PushSettings> of(const Invocation& in, std::string queue);
};

// Its methods must be called from one thread. After the first failed request, no other is started.
class Pusher {
 public:
  explicit Pusher(PushSettings settings);
  ~Pusher();
  Pusher(const Pusher&) = delete;
  Pusher& operator=(const Pusher&) = delete;

  // Copies the message. Blocks while its connection is behind. Returns the first failure once it is noticed.
  Outcome add(const PushMessage& message);
  // Submits the batches that are not full.
  Outcome flush();
  // Flushes and waits for all responses. Nothing may be added afterwards.
  Outcome finish();
  // What the server has acknowledged so far.
  PushCounts counts() const;
  // After finish(), returns the first line that was added and may not be stored, if there is one.
  std::optional<std::uint64_t> first_unacknowledged_line() const;

 private:
  struct Connection {
    PushBatch filling;
    std::vector<PushBatch> waiting = {};  // shared with `thread`, under the pusher's mutex
    std::thread thread = {};              // started by the first batch
  };

  Outcome submit(Connection& connection);
  bool may_wait(const Connection& connection, const PushBatch& batch) const REQUIRES(mutex_);
  void send_batches(Connection& connection);

  const PushSettings settings_;
  std::deque<Connection> connections_;
  mutable Mutex mutex_;
  ConditionVariable changed_;
  PushCounts counts_ GUARDED_BY(mutex_);
  std::multiset<std::uint64_t> unacknowledged_ GUARDED_BY(mutex_);  // the first line of each such batch
  Outcome failure_ GUARDED_BY(mutex_);
  std::size_t combined_max_ GUARDED_BY(mutex_) = settings_.combined_max;
  bool finishing_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::cli
