// Locks and semaphores: leases with a fencing token, built from conditional KV writes. No I/O.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/ids.h"
#include "machine/model/state_commands.h"

namespace queen::broker {

inline constexpr std::string_view kLocksNamespace = "queen-locks";
inline constexpr std::uint32_t kLockSlotsMax = 1024;  // holders of one lock

enum class LockKind : std::uint8_t { acquire, renew, release, get };
struct LockOp {
  LockKind kind = LockKind::get;
  std::string name;
  std::int64_t ttl_seconds = 0;      // acquire, renew
  std::optional<std::string> owner;  // acquire, renew
  std::uint32_t limit = 1;           // acquire: permits in all, 1..1024
  std::uint64_t token = 0;           // renew, release
  std::uint32_t slot = 0;            // renew, release: 0..1023
};

// A permit that somebody holds: a live row.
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
  std::string reason;       // of a failure: held, contended or lost
  std::vector<LockPermit> holders;
};

// One operation on its way. Asked what it wants of the store and told what came of it until it wants nothing
// more.
class LockStep {
 public:
  enum class Wants : std::uint8_t { read, write, nothing };

  explicit LockStep(LockOp op);
  Wants wants() const { return wants_; }
  // `random`: picks among the free slots of a semaphore.
  machine::KvOp ask(Random& random);
  void told(const machine::KvOpOutcome& outcome);
  // Whether the store has a row more by it. Once it wants nothing.
  bool added_row() const { return op_.kind == LockKind::acquire && result_.success && !result_.already; }
  // The request, and its result once wants() is `nothing`.
  const LockOp& op() const { return op_; }
  const LockResult& result() const { return result_; }
  // The KV key of a slot of this lock, in kLocksNamespace.
  std::string key(std::uint32_t slot) const;

 private:
  void told_acquire_read(const machine::KvOpOutcome& outcome);
  void told_acquire_write(const machine::KvOpOutcome& outcome);
  void told_renew_read(const machine::KvOpOutcome& outcome);
  void told_page(const machine::KvOpOutcome& outcome);
  void told_write(const machine::KvOpOutcome& outcome);
  void grant(std::uint32_t slot, std::uint64_t token);
  void refuse(std::string_view reason);
  void hold(const std::optional<machine::KvFound>& row);
  bool is_mine(const LockPermit& permit) const;

  LockOp op_;
  Wants wants_ = Wants::nothing;
  std::uint32_t tries_ = 0;               // writes that were lost
  std::vector<std::uint32_t> free_;       // acquire: slots without a live row, as read last
  std::optional<machine::KvFound> read_;  // renew: the row as read last
  std::string after_;                     // get: where the next page begins
  LockResult result_;
};

}  // namespace queen::broker
