// Locks and semaphores: leases with a fencing token, built from conditional KV writes. No I/O.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "base/ids.h"
#include "machine/commands/kv.h"

namespace queen::broker {

inline constexpr std::uint32_t kLockSlotsMax = 1024;  // the most holders of one semaphore

enum class LockKind : std::uint8_t { acquire, renew, release, get };
struct LockOp {
  LockKind kind = LockKind::get;
  std::string name;
  std::int64_t ttl_seconds = 0;      // how long the lock is held; used by acquire and renew
  std::optional<std::string> owner;  // names the holder; used by acquire and renew
  std::uint32_t limit = 1;           // how many may hold the lock at once, 1..1024; used by acquire
  std::uint64_t token = 0;           // the holder's fencing token; used by renew and release
  std::uint32_t slot = 0;            // the holder's slot in the semaphore, 0..1023; used by renew and release
};

// One holder's share of a lock or semaphore, stored as an unexpired KV row.
struct LockPermit {
  std::uint32_t slot = 0;
  std::optional<std::string> owner;
  std::uint64_t token = 0;  // the fencing token; 0 if it is not known
  std::int64_t since = 0, renewed_at = 0;
  std::optional<std::int64_t> expires_at;
};

struct LockResult {
  bool success = false;  // the lock was acquired, renewed or released as requested
  bool already = false;  // the owner held the lock before this acquire
  std::uint32_t slot = 0;
  std::uint64_t token = 0;  // the fencing token
  std::string reason{};     // on failure: held, contended or lost
  std::vector<LockPermit> holders{};
};

// Returns the KV key, in machine::kLocksNamespace, of one slot of the lock `name`. Each holder of a lock has
// a slot.
std::string lock_key(std::string_view name, std::uint32_t slot);

// Runs lock operations side by side, so that their KV operations share commands. The caller runs each
// next_command() and passes its outcome to on_outcome(). Not thread-safe. May be destroyed at any point.
class LockBatch {
 public:
  // `random` picks among the free slots of a semaphore, and outlives the batch.
  LockBatch(std::vector<LockOp> ops, Random& random);
  LockBatch(LockBatch&&) = delete;

  // Returns the next KV command that the lock operations need, or nullopt once every operation has its
  // result.
  std::optional<machine::KvCommand> next_command();
  void on_outcome(const machine::KvOutcome& outcome);

  const std::vector<LockOp>& ops() const { return ops_; }
  // Returns the result of each lock operation, in the order of ops().
  const std::vector<LockResult>& results() const { return results_; }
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
  std::vector<Request> requests_;  // the pending KV operation of each lock operation in ops_
  std::vector<std::size_t> sent_;  // the indexes of the requests in the last command
};

}  // namespace queen::broker
