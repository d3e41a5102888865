// Locks and semaphores: leases with a fencing token, built from conditional KV writes. No I/O.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "base/ids.h"
#include "machine/commands/kv.h"

namespace queen::broker {

inline constexpr std::uint32_t kLockSlotsMax = 1024;  // holders of one lock

enum class LockKind : std::uint8_t { acquire, renew, release, get };
struct LockOp {
  LockKind kind = LockKind::get;
  std::string name;
  std::int64_t ttl_seconds = 0;      // acquire, renew
  std::optional<std::string> owner;  // acquire, renew
  std::uint32_t limit = 1;           // acquire: total permits, 1..1024
  std::uint64_t token = 0;           // renew, release
  std::uint32_t slot = 0;            // renew, release: 0..1023
};

// A held permit, stored as an unexpired KV row.
struct LockPermit {
  std::uint32_t slot = 0;
  std::optional<std::string> owner;
  std::uint64_t token = 0;  // 0: not known
  std::int64_t since = 0, renewed_at = 0;
  std::optional<std::int64_t> expires_at;
};

struct LockResult {
  bool success = false;  // acquired, renewed or released
  bool already = false;  // the owner held the lock before this acquire
  std::uint32_t slot = 0;
  std::uint64_t token = 0;  // the fencing token
  std::string reason{};     // on failure: held, contended or lost
  std::vector<LockPermit> holders{};
};

// The KV key of a slot, in machine::kLocksNamespace.
std::string lock_key(std::string_view name, std::uint32_t slot);

// Runs lock operations side by side, so that their KV operations share commands. The caller runs each
// next_command() and passes its outcome to on_outcome(). Not thread-safe. May be destroyed at any point.
class LockBatch {
 public:
  // `random` picks among the free slots of a semaphore, and outlives the batch.
  LockBatch(std::vector<LockOp> ops, Random& random);
  LockBatch(LockBatch&&) = delete;

  // Returns nullopt once every operation has its result.
  std::optional<machine::KvCommand> next_command();
  void on_outcome(const machine::KvOutcome& outcome);

  const std::vector<LockOp>& ops() const { return ops_; }
  const std::vector<LockResult>& results() const { return results_; }  // aligned with ops()
  // Returns true if a completed operation created a KV row.
  bool added_row() const;

  // The KV operation that a lock operation waits for.
  struct Request {
    machine::KvOp op;
    bool writes = false;
    Completer<machine::KvOpOutcome> done;
  };

 private:
  const std::vector<LockOp> ops_;
  std::vector<LockResult> results_;
  std::vector<Request> requests_;  // aligned with ops_
  std::vector<std::size_t> sent_;  // the indexes of the requests in the last command
};

}  // namespace queen::broker
