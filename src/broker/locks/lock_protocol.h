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
  std::string reason;       // on failure: held, contended or lost
  std::vector<LockPermit> holders;
};

// The state machine of one lock operation. Until phase() is `done`, the caller runs next_op() against the KV
// store and passes the outcome to on_outcome().
class LockStep {
 public:
  enum class Phase : std::uint8_t { read, write, done };

  explicit LockStep(LockOp op);
  Phase phase() const { return phase_; }
  // `random` picks among the free slots of a semaphore.
  machine::KvOp next_op(Random& random);
  void on_outcome(const machine::KvOpOutcome& outcome);
  // Returns true if the completed operation created a KV row.
  bool added_row() const { return op_.kind == LockKind::acquire && result_.success && !result_.already; }
  // The request, and its result once phase() is `done`.
  const LockOp& op() const { return op_; }
  const LockResult& result() const { return result_; }
  // The KV key of a slot of this lock, in kLocksNamespace.
  std::string key(std::uint32_t slot) const;

 private:
  void on_acquire_read(const machine::KvOpOutcome& outcome);
  void on_acquire_write(const machine::KvOpOutcome& outcome);
  void on_renew_read(const machine::KvOpOutcome& outcome);
  void on_page(const machine::KvOpOutcome& outcome);
  void on_write(const machine::KvOpOutcome& outcome);
  void grant(std::uint32_t slot, std::uint64_t token);
  void fail(std::string_view reason);
  void set_holder(const std::optional<machine::KvFound>& row);
  bool has_same_owner(const LockPermit& permit) const;

  LockOp op_;
  Phase phase_ = Phase::done;
  std::uint32_t tries_ = 0;               // failed conditional writes
  std::vector<std::uint32_t> free_;       // acquire: the free slots at the last read
  std::optional<machine::KvFound> read_;  // renew: the row at the last read
  std::string after_;                     // get: where the next page begins
  LockResult result_;
};

}  // namespace queen::broker
