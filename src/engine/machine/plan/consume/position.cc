// Plans cursor positions that a client sets explicitly in a transaction.
#include "machine/plan/consume/pop.h"
#include "machine/plan/consume/redriven.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

// The estimated bytes that setting one cursor (a Position) adds to a log entry, excluding its strings.
constexpr std::uint64_t kPositionBytes = 256;

bool ensure_group(Cycle& cycle, const Command& command, const Position& position, std::size_t ordinal) {
  if (group_row(cycle.view, command.tenant, position.queue, position.group)) return true;
  const Uuid uuid = derived_uuid(command.request_id, "position group", ordinal);
  store::GroupRow row = new_group(cycle, position.group, uuid, position.subscription);
  if (position.kafka) row.kind = store::GroupKind::kafka;
  return register_group(cycle, {command.tenant, position.queue, position.group, std::move(row)});
}

// A group that has only popped single partitions is not registered, so a Kafka group can take its name. That
// group reads only the log, and would never get the redriven messages that wait under the name. They become
// dead letters again. Returns false, and rejects the command, if there are too many for one.
bool return_redriven_of_name(Cycle& cycle, const Command& command, const Position& position) {
  constexpr std::string_view kTaken = "a Kafka consumer group took the name of the redriven message's group";
  const store::Group* group = store::group_of(cycle.view, command.tenant, position.queue, position.group);
  if (group == nullptr || group->row) return true;

  std::vector<Pid> waiting;
  std::size_t cursors_left = cycle.view.cursor_count(group->id);
  store::each_pid(cycle.view, group->queue, Pid{0}, [&](Pid pid) {
    const auto cursor = cycle.view.cursor(pid, group->id);
    if (cursor && cursor->redrive) waiting.push_back(pid);
    return !cursor || --cursors_left > 0;
  });

  const std::size_t rows_max = cycle.bounds.deletion_rows;
  std::size_t rows_left = rows_max;
  for (const Pid pid : waiting)
    rows_left -= return_redriven(cycle, command, pid, position.group, kTaken, rows_left);
  if (rows_left > 0) return true;

  cycle.reject(RequestError{
      ErrorCode::conflict,
      fmt::format(
          "redriven messages that count as {} or more wait for group {} in {}, so a Kafka consumer group "
          "cannot take its name; consume them, use another group id, or delete the group",
          rows_max, position.group, position.queue)});
  return false;
}

void delete_cursor(Cycle& cycle, Pid pid, const store::CursorRow& cursor, const std::string& group,
                   std::uint64_t queue_id) {
  if (!cursor.redrive) return cycle.emit(CursorDelete{pid, group, queue_id});
  cycle.reject(RequestError{ErrorCode::conflict,
                            "the position cannot be deleted, because redriven messages wait for its "
                            "group; consume them first"});
}

// A Kafka consumer group leaves a topic when its last offset there is deleted, and then no longer delays the
// topic's retention.
void unregister_if_unused(Cycle& cycle, const Command& command, const Position& position) {
  const store::Group* group = store::group_of(cycle.view, command.tenant, position.queue, position.group);
  if (group != nullptr && group->row && cycle.view.cursor_count(group->id) == 0)
    cycle.emit(GroupDelete{command.tenant, position.queue, position.group});
}

}  // namespace

store::CursorRow moved_to(std::optional<store::CursorRow> cursor, std::int64_t committed,
                          std::int64_t now_us) {
  store::CursorRow row = std::move(cursor).value_or(store::CursorRow{});
  if (row.created_at == 0) row.created_at = now_us;
  clear_lease(row);
  row.committed = committed;
  reset_retry_state(row);
  row.metadata.clear();
  row.expiries.reset();
  if (row.redrive) row.redrive = store::RedriveCursor{row.redrive->waiting};
  row.set_to_start = false;
  return row;
}

std::uint64_t position_bytes(const Position& position) {
  return kPositionBytes + position.queue.size() + position.partition.size() + position.group.size() +
         position.metadata.size();
}

// Only a registration decides a group's kind. A pop of one partition leaves a cursor and no registration, and
// its caller may have no grant on the other partitions.
std::optional<RequestError> check_kafka_group(const View& view, std::string_view tenant,
                                              std::string_view queue, std::string_view group) {
  const store::Group* found = store::group_of(view, tenant, queue, group);
  if (group == kQueueMode || (found != nullptr && found->row && !found->commits_offsets()))
    return RequestError{
        ErrorCode::conflict,
        fmt::format("group {} leases the messages of {}, so a Kafka consumer group cannot commit "
                    "offsets for it; use another group id, or delete the group",
                    group, queue)};
  return std::nullopt;
}

bool plan_position(Cycle& cycle, const Command& command, const Position& position, std::size_t ordinal) {
  if (!queue_row(cycle.view, command.tenant, position.queue)) return false;
  if (position.kafka &&
      cycle.reject(check_kafka_group(cycle.view, command.tenant, position.queue, position.group)))
    return true;
  if (position.kafka && position.offset && !return_redriven_of_name(cycle, command, position)) return true;

  const std::uint64_t queue = store::queue_hash(command.tenant, position.queue);
  auto pid = store::pid_of(cycle.view, command.tenant, position.queue, position.partition);
  auto cursor = pid ? store::cursor_of(cycle.view, *pid, position.group) : std::nullopt;
  if (!position.offset) {
    if (cursor) delete_cursor(cycle, *pid, *cursor, position.group, queue);
    if (position.kafka) unregister_if_unused(cycle, command, position);
    return true;
  }

  if (!pid)
    pid = create_partition(cycle, command, position.queue, position.partition,
                           derived_uuid(command.request_id, "position partition", ordinal));
  // If the group cannot be registered, ensure_group() has already rejected the whole command. Return true all
  // the same, because false means that the queue is missing.
  if (!ensure_group(cycle, command, position, ordinal)) return true;

  store::CursorRow row = moved_to(std::move(cursor), *position.offset - 1, cycle.now);
  // When a client sets a cursor, all earlier messages count as acknowledged, which lets retention delete
  // them. If the offset is beyond the partition's end, no message counts as acknowledged, because otherwise
  // even future messages would.
  const bool beyond_end = row.committed > cycle.view.partition(*pid).value().last_offset;
  row.total_consumed = beyond_end ? 0 : static_cast<std::uint64_t>(*position.offset);
  row.metadata = position.metadata;
  row.set_to_start = *position.offset == 0;
  cycle.emit(CursorSet{.pid = *pid, .group = position.group, .row = std::move(row), .queue_id = queue});
  return true;
}

}  // namespace queen::machine::detail
