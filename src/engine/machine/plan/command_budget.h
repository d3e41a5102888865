// The limits of one command. The rows that it adds must fit in its tenant's account and in the node's memory.
// The check looks at the rows that planning wrote, so it covers every kind of command and row.
#pragma once

#include <cstdint>
#include <optional>
#include <span>

#include "machine/plan/planner.h"
#include "store/overlay.h"

namespace queen::machine::detail {

// Checks that the rows which one command adds fit in memory. New data must fit below the tenant's memory
// limit. The rows of consumers (groups, cursors and dead letters) may use a reserve of half as much again.
// Deletions and updates of existing cursors always fit.
class CommandBudget {
 public:
  // `command` and `limits` must outlive the budget. `used_bytes` is the size of the tenant's rows, including
  // those of entries that are not applied yet.
  CommandBudget(const Command& command, const StepLimits& limits, std::int64_t used_bytes);

  // The reserve functions check in advance that a new group, cursors or a dead letter fit in memory, because
  // one small command can add very many. All reservations of a command add up. Codes: those of check(), and
  // too_large.
  std::optional<RequestError> reserve_group(std::size_t partitions);
  std::optional<RequestError> reserve_cursors(std::size_t count);
  std::optional<RequestError> reserve_dead_letter(std::size_t row_bytes);
  // For a command that takes several steps: checks that the `count` cursors which this step and the later
  // ones will add fit in memory. One step alone is too small for check() to refuse under memory pressure.
  // Codes: those of check().
  std::optional<RequestError> check_stepped_cursors(std::int64_t count) const;
  // Checks that the rows which the command has written, those after the savepoint of `overlay`, fit in the
  // tenant's memory limit and in the node's memory. Codes: memory_quota_exceeded, memory_pressure.
  std::optional<RequestError> check(std::span<const Effect> effects, const store::Overlay& overlay);

  // Returns the growth of the tenant's rows that check() measured. It is 0 if check() did not measure,
  // because the tenant has no limit and the command was sure to fit in the node's memory.
  std::int64_t growth_bytes() const { return growth_bytes_; }
  bool reserve_is_spent() const { return bytes_max_ > 0 && used_bytes_ >= bytes_max_ + bytes_max_ / 2; }
  std::size_t groups_max() const { return limits_.groups_max; }
  // Once the acks of a command have compared this many transaction ids in search of their messages, the
  // command begins no further search. The count, searched_ids(), is also part of the planner's measure of
  // work.
  static constexpr std::uint64_t kSearchedIdsMax = 4 << 20;
  void add_searched_ids(std::uint64_t count) { searched_ids_ += count; }
  std::uint64_t searched_ids() const { return searched_ids_; }
  // Checks that the node's free memory has room for `copies` times `bytes`. It ignores the tenant's limit.
  std::optional<RequestError> check_node(std::int64_t bytes, std::int64_t copies = kCopies) const;

 private:
  // A new row can be in memory four times: in the store, in the planner's overlay of unapplied changes, in
  // the log entry and in a checkpoint being written.
  static constexpr std::int64_t kCopies = 4;

  std::optional<RequestError> reserve(std::int64_t bytes);
  std::optional<RequestError> check_account(std::int64_t bytes, std::int64_t ceiling) const;

  const Command& command_;
  const StepLimits& limits_;
  const std::int64_t bytes_max_;  // the tenant's memory limit; 0 = no limit
  const std::int64_t used_bytes_;
  std::int64_t reserved_bytes_ = 0, growth_bytes_ = 0;
  std::size_t visited_partitions_ = 0;
  std::uint64_t searched_ids_ = 0;
  bool dead_letters_ = false;
};

}  // namespace queen::machine::detail
