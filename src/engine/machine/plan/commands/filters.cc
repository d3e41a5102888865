// Plans changes of a group's filter, and moves its cursors past the messages that do not match.
#include "machine/commands/filters.h"

#include <fmt/format.h>

#include "machine/model/topic.h"
#include "machine/plan/consume/pop.h"
#include "machine/plan/cycle.h"

namespace queen::machine {
namespace detail {
namespace {

std::size_t filters_of_queue(const View& view, std::string_view tenant, std::string_view queue) {
  std::size_t count = 0;
  store::kGroups.each(view, store::kGroups.prefix(tenant, queue),
                      [&count](const store::GroupRow& row) { count += row.filter.empty() ? 0 : 1; });
  return count;
}

// Returns why the group cannot have a filter, as the end of a sentence about it.
std::optional<std::string_view> filter_obstacle(std::string_view name, const store::GroupRow& group) {
  if (name == kQueueMode) return "is the default group; name a consumerGroup";
  if (name.starts_with("streams.")) return "belongs to a stream; filter in the stream";
  if (group.conflation) return "has conflation; use another group";
  if (group.kind == store::GroupKind::kafka) return "is a Kafka consumer group, which reads by offset";
  return std::nullopt;
}

// Returns the group's cursor in the partition, or the one with which it would start. Returns nullopt, and
// adds to `out`, if that must be looked up on disk.
std::optional<store::CursorRow> cursor_to_skip(const Cycle& cycle, const SkipCommand& body,
                                               const store::Group& group, const PartitionAt& at,
                                               SkipOutcome& out) {
  if (auto cursor = cycle.view.cursor(at.pid, group.id)) return cursor;

  ColdRead cold_read;
  const auto first =
      first_retained_since(cycle.view, body.cold, at, store::subscription_start_us(*group.row), cold_read);
  if (first) return moved_to(std::nullopt, *first - 1, cycle.now);
  out.cold_reads.push_back(cold_read);
  return std::nullopt;
}

}  // namespace

std::optional<RequestError> check_filter(const View& view, const GroupUpsert& wanted) {
  if (wanted.row.filter.empty()) return std::nullopt;
  if (const auto obstacle = filter_obstacle(wanted.group, wanted.row))
    return RequestError{ErrorCode::bad_request,
                        fmt::format("where cannot be used, because group {} {}", wanted.group, *obstacle)};

  const store::GroupRow* known = group_row(view, wanted.tenant, wanted.queue, wanted.group);
  const bool adds_one = known == nullptr || known->filter.empty();
  if (!adds_one || filters_of_queue(view, wanted.tenant, wanted.queue) < kFiltersPerQueueMax)
    return std::nullopt;
  return RequestError{ErrorCode::too_many_readers,
                      fmt::format("queue {} has {} filtered groups, which is the limit; delete one",
                                  wanted.queue, kFiltersPerQueueMax)};
}

std::optional<RequestError> replace_filter(Cycle& cycle, GroupUpsert known, std::string_view filter) {
  if (known.row.filter == filter) return std::nullopt;

  known.row.filter = filter;
  known.row.reg_index = known.row.reg_effect = 0;  // apply keeps the stored ones
  if (auto error = check_filter(cycle.view, known)) return error;
  cycle.emit(std::move(known));
  return std::nullopt;
}

bool pass_to_match(store::CursorRow& row, const ScanResult& result) {
  INVARIANT(!row.on_redriven(), "a redriven message of partition {} is filtered", result.pid.value);
  INVARIANT(result.covers(row.committed + 1), "offset {} has not been scanned", row.committed + 1);

  const std::int64_t next = result.matches.next(row.committed + 1);
  if (next > row.committed + 1) {
    // An expired lease and the attempts so far are those of a message that no longer matches.
    clear_lease(row);
    reset_retry_state(row);
    advance_cursor(row, next - 1);
  }
  return result.matches.has(next);
}

RequestResult<Nothing> plan(Cycle& cycle, const Command& command, const FilterCommand& body) {
  if (!queue_row(cycle.view, command.tenant, body.queue))
    return RequestError{ErrorCode::queue_not_found, fmt::format("queue {} does not exist", body.queue)};
  const store::GroupRow* group = group_row(cycle.view, command.tenant, body.queue, body.group);
  if (group == nullptr)
    return RequestError{
        ErrorCode::not_found,
        fmt::format("queue {} has no consumer group {}; its first pop sets where", body.queue, body.group)};

  if (auto error = replace_filter(cycle, {command.tenant, body.queue, body.group, *group}, body.filter))
    return *std::move(error);
  return Nothing{};
}

SkipOutcome plan(Cycle& cycle, const Command& command, const SkipCommand& body) {
  SkipOutcome out;
  const store::Group* group = store::group_of(cycle.view, command.tenant, body.queue, body.group);
  if (group == nullptr || !group->row || group->row->filter.empty()) return out;
  const store::Queue& queue = *cycle.view.queue(group->queue);
  if (!queue.row || queue.row->pauses.stops(body.group)) return out;

  const std::uint64_t filter = group->row->filter_hash();
  std::vector<CursorSet> moves;
  for (const ScanResult& result : body.scanned) {
    const auto partition = cycle.view.partition(result.pid);
    if (!partition || partition->queue != queue.id || queue.row->pauses.stops(result.pid)) continue;
    auto row = cursor_to_skip(cycle, body, *group, {result.pid, queue.hash, *partition}, out);
    if (!row || row->worker || row->redrive || row->retry_at > cycle.now) continue;

    // Compacted records are not removed, although pops cannot read them.
    const auto stored = cycle.view.cursor(result.pid, group->id);
    const GroupStart start = stored ? GroupStart{.offset = stored->committed + 1}
                                    : GroupStart{.since_us = store::subscription_start_us(*group->row)};
    if (check_starts_in_log(cycle.view, result.pid, body.group, start)) continue;
    pass_removed(*row, first_unerased(cycle.view, queue, result.pid, *partition));

    const bool applies = result.matches.filter == filter && result.covers(row->committed + 1) &&
                         result.matches.last <= partition->last_offset;
    if (applies && pass_to_match(*row, result))
      row->matches = result.matches.slice(row->committed + 1, row->committed + 1);
    if (row != stored)
      moves.push_back({.pid = result.pid, .group = group->name, .row = *row, .queue_id = queue.hash});
  }

  if (out.cold_reads.empty())
    for (CursorSet& move : moves) cycle.emit(std::move(move));
  return out;
}

}  // namespace detail

bool is_before_match(const store::GroupRow& group, const store::CursorRow& cursor, std::int64_t next) {
  return cursor.matches && cursor.matches->filter == group.filter_hash() && cursor.matches->has(next);
}

void check_scans(CommandRules& rules, std::span<const ScanResult> scanned) {
  rules.require(scanned.size() <= 2 * kScanPartitionsMax, "too many partitions were scanned");
  rules.require(std::ranges::all_of(scanned, &ScanResult::valid), "the result of a scan is malformed");
}

void SkipCommand::check(CommandRules& rules) const {
  rules.cold_data(cold);
  check_scans(rules, scanned);
}

}  // namespace queen::machine
