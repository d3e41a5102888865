#include "machine/plan/command_budget.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::machine::detail {
namespace {

// A command that adds at most this much is not compared with the node's free memory, so that consumers can go
// on under memory pressure. Small pushes and puts are refused earlier, by the broker's memory limit.
constexpr std::int64_t kSmallGrowthBytes = 256 << 10;

template <class... Kinds>
bool is_one_of(const auto& variant) {
  return (std::holds_alternative<Kinds>(variant) || ...);
}

ChargedUpTo charged_up_to(const Command& command) {
  const auto declared = []<class Body>([[maybe_unused]] const Body& body) {
    if constexpr (requires { Body::kChargedUpTo; })
      return Body::kChargedUpTo;
    else if constexpr (requires { body.charged_up_to(); })
      return body.charged_up_to();
    else
      return ChargedUpTo::limit;
  };
  return std::visit(declared, command.body);
}

bool is_exempt(const Command& command) {
  return charged_up_to(command) == ChargedUpTo::unlimited;
}

// Returns whether the effect may take the tenant above its memory limit, by up to half of that limit.
// QueueUpsert and TopicSet may, because a tenant at its limit must be able to turn on retention.
bool may_use_reserve(const Effect& effect) {
  return is_one_of<CursorSet, CursorDelete, GroupUpsert, DlqInsert, DlqDelete, QueueUpsert, TopicSet,
                   KvDelete, TimerDelete, StreamsStateDelete, RedriveSet, RedrivenDelete, ErasureSet,
                   CountsAdd, GroupRateSet>(effect);
}

// Returns whether the command only updates existing cursors, which no memory limit refuses. A cursor then
// grows by at most a lease and an error text. A transaction that sets cursors explicitly (`positions`) is
// excluded, because it can add metadata to them.
bool only_moves_cursors(const Command& command, std::span<const Effect> effects,
                        const store::Overlay::Growth& growth) {
  const auto* transaction = std::get_if<TransactionCommand>(&command.body);
  return (transaction == nullptr || transaction->positions.empty()) && !growth.adds_cursor &&
         std::ranges::all_of(effects, [](const Effect& effect) {
           return is_one_of<CursorSet, RedrivenDelete, DlqDelete, CountsAdd, GroupRateSet>(effect);
         });
}

}  // namespace

CommandBudget::CommandBudget(const Command& command, const StepLimits& limits, std::int64_t used_bytes)
    : command_(command),
      limits_(limits),
      bytes_max_(limits.tenant_bytes_max ? limits.tenant_bytes_max(command.tenant) : 0),
      used_bytes_(used_bytes +
                  (bytes_max_ > 0 && limits.held_bytes ? limits.held_bytes(command.tenant) : 0)) {}

std::optional<RequestError> CommandBudget::reserve_group(std::size_t partitions) {
  // Registering a consumer group visits every partition of its queue. A command's total of visits is limited,
  // but only for a transaction that registers several groups, because only then can the client avoid the
  // error by splitting its request.
  const bool splittable = visited_partitions_ > 0 && is_one_of<TransactionCommand>(command_.body);
  visited_partitions_ += partitions;
  if (splittable && visited_partitions_ > kFanOutMax)
    return RequestError{ErrorCode::too_large,
                        fmt::format("the new consumer groups of the request read more than {} "
                                    "partitions in total; split it into smaller requests",
                                    kFanOutMax)};
  return reserve(static_cast<std::int64_t>(partitions) * store::kReadyEntryBytes);
}

std::optional<RequestError> CommandBudget::reserve_cursors(std::size_t count) {
  return reserve(static_cast<std::int64_t>(count) * store::charged_bytes(store::CursorRow{}));
}

// Checks that `count` cursors, added over several commands, fit in memory. Each counts once and not kCopies
// times, because the temporary copies of one command's rows are freed while the later commands run.
std::optional<RequestError> CommandBudget::check_stepped_cursors(std::int64_t count) const {
  const std::int64_t bytes = count * store::charged_bytes(store::CursorRow{});
  if (auto rejection = check_account(bytes, bytes_max_ + bytes_max_ / 2)) return rejection;
  return check_node(bytes, 1);
}

std::optional<RequestError> CommandBudget::reserve_dead_letter(std::size_t row_bytes) {
  dead_letters_ = true;
  return reserve(store::charged_bytes(row_bytes));
}

std::optional<RequestError> CommandBudget::reserve(std::int64_t bytes) {
  if (is_one_of<ProducerCommand>(command_.body) && is_exempt(command_)) return std::nullopt;
  const std::int64_t total = reserved_bytes_ + bytes;
  if (auto rejection = check_account(total, bytes_max_ + bytes_max_ / 2)) return rejection;
  if (auto rejection = check_node(total)) return rejection;
  reserved_bytes_ = total;
  return std::nullopt;
}

std::optional<RequestError> CommandBudget::check(std::span<const Effect> effects,
                                                 const store::Overlay& overlay) {
  if (bytes_max_ == 0 && !check_node(overlay.growth_bytes_max())) return std::nullopt;

  const store::Overlay::Growth growth = overlay.growth();
  growth_bytes_ = growth.bytes;
  if (is_exempt(command_) || only_moves_cursors(command_, effects, growth)) return std::nullopt;

  const bool consumes =
      charged_up_to(command_) == ChargedUpTo::reserve || std::ranges::all_of(effects, may_use_reserve);
  if (auto rejection = check_account(growth.bytes, bytes_max_ + (consumes ? bytes_max_ / 2 : 0)))
    return rejection;
  return check_node(growth.bytes);
}

std::optional<RequestError> CommandBudget::check_account(std::int64_t bytes, std::int64_t ceiling) const {
  if (bytes_max_ == 0 || bytes <= 0 || used_bytes_ + bytes <= ceiling) return std::nullopt;
  return RequestError{
      ErrorCode::memory_quota_exceeded,
      fmt::format("the request needs {} bytes of memory, and the tenant uses {} with a limit of {}; delete "
                  "keys, timers, dead letters, groups or queues, or ask the operator to raise "
                  "QUEEN_TENANT_MEMORY_MB",
                  bytes, used_bytes_, bytes_max_)};
}

// Small commands (kSmallGrowthBytes) are not checked against the node's free memory, unless they add dead
// letters. Without that exception a failing consumer could turn its whole backlog into dead letters in
// memory, a little at a time.
std::optional<RequestError> CommandBudget::check_node(std::int64_t bytes, std::int64_t copies) const {
  if (bytes <= (dead_letters_ ? 0 : kSmallGrowthBytes) || bytes <= limits_.free_bytes / copies)
    return std::nullopt;
  return RequestError{
      ErrorCode::memory_pressure,
      fmt::format("the request needs {} bytes of memory, and the leader has {} to spare; retry later, delete "
                  "unused data, or raise the limit (the cgroup's, or QUEEN_MEMORY_LIMIT_MB)",
                  copies * bytes, std::max<std::int64_t>(limits_.free_bytes, 0))};
}

}  // namespace queen::machine::detail
