// Counts each cluster's traffic by minute and stores the counts in the KV of the proxy's tenant.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/task.h"
#include "base/result.h"

namespace queen::proxy {

enum class Operation : std::uint8_t { push, delivery, txn, configure, read };

struct Counts {
  std::int64_t reqs = 0, msgs = 0, bytes_in = 0, bytes_out = 0;
};
struct MinuteUsage {
  std::int64_t minute_us = 0;  // start of the minute, since the epoch
  Operation op = Operation::read;
  Counts counts;
};
// A field is empty if the event has not happened.
struct Activity {
  std::optional<std::int64_t> last_active_minute_us, first_push_us, last_key_use_us;
};

using KeyUses = std::map<std::string, std::int64_t, std::less<>>;  // the time of the last use, by key id

// Methods that return a Task must be awaited on the proxy's executor. They sum what all nodes have stored and
// what this node has yet to store, and fail with Errc::unavailable. The others are thread-safe.
class Meter {
 public:
  virtual ~Meter() = default;
  // `key_id` is empty for a request that did not use an API key.
  virtual void record(std::string_view cluster_id, std::string_view key_id, Operation op, Counts counts) = 0;
  // Returns the messages of this UTC month, as of the last flush of the other nodes.
  virtual std::int64_t messages_this_month(std::string_view cluster_id) const = 0;

  virtual Task<Result<std::vector<MinuteUsage>>> minutes(std::string cluster_id, std::int64_t since_us) = 0;
  virtual Task<Result<Activity>> activity(std::string cluster_id) = 0;
  // Covers the last year.
  virtual KeyUses key_uses(std::string_view cluster_id) const = 0;
  // Deletes the usage of a cluster that no longer exists.
  virtual Task<Status> remove(std::string cluster_id) = 0;
};

}  // namespace queen::proxy
