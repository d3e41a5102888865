// DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets (KIP-932, KIP-1226). A start
// offset is the group's cursor in a numbered partition, not the delivery number that a share fetch reports.
#include "base/strings.h"
#include "kafka/groups/coordinator.h"
#include "kafka/groups/group_config.h"
#include "query/state/partition_stats.h"
#include "query/state/topic_reads.h"
#include "request/names.h"

namespace queen::kafka {
namespace share_offsets {
namespace {

using DescribedTopic = describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseTopic;
using AlteredPartition = alter_share_group_offsets_response::AlterShareGroupOffsetsResponsePartition;

// Where a group stands in a Kafka partition.
struct Progress {
  std::int64_t start = 0, lag = 0;  // -1 = not known
};

// Returns the Kafka partition that has the offsets of a Queen partition, if there is one.
std::optional<std::size_t> number_of(const machine::Topic& topic, std::string_view partition) {
  const auto number = topic.keyed ? std::nullopt : to_number<std::int32_t>(partition);
  if (!number || !topic.has_partition(*number) || std::to_string(*number) != partition) return std::nullopt;
  return static_cast<std::size_t>(*number);
}

// Returns the group's progress in each Kafka partition, or nothing unless the group takes leases in the
// topic. Queen partitions whose names are not partition numbers count in the lag of partition 0, where
// consumers see their records. A keyed topic starts at 0, as in ListOffsets.
Task<Reply<std::vector<Progress>>> progress_in(const Call& call, Turns& turns, const std::string& group,
                                               const machine::Topic& topic) {
  std::vector<Progress> out;
  const auto kind = call.offsets().kind(group, topic.name);
  if (!kind || kind == store::GroupKind::kafka) co_return out;
  out.resize(static_cast<std::size_t>(topic.partitions));

  const auto visit = [&](const store::View& view, Pid pid, const store::Partition& row,
                         const query::CursorStates& cursors) {
    const auto cursor = std::ranges::find_if(cursors, [&](const auto& one) { return one.group == group; });
    const bool has_cursor = cursor != cursors.end();
    const auto number = number_of(topic, view.partition_name(pid));
    Progress& progress = out[number.value_or(0)];
    if (has_cursor && progress.lag >= 0) progress.lag += cursor->backlog(row);
    if (!number) return true;
    progress.start = has_cursor ? cursor->next(row) : row.last_offset + 1;
    // The start is unknown if it may lie among appends whose rows are no longer in memory. Only the group's
    // first fetch searches those.
    if (has_cursor && cursor->implied && progress.start > row.log_start && progress.start <= row.rows_start)
      progress = {-1, -1};
    return true;
  };

  query::CursorScan scan(call.state().rows(), call.context.clock, call.tenant, topic.name);
  while (scan.step(visit))
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
  co_return out;
}

// `asked` is null for all partitions. As in Kafka, an unknown partition has the offset -1 and no error.
Task<Reply<void>> describe_topic(Call& call, Turns& turns, const std::string& group, const std::string& name,
                                 const std::vector<std::int32_t>* asked, ResponseArray<DescribedTopic>& out) {
  if (const auto turn = co_await turns.next(); !turn) co_return turn;
  if (asked == nullptr && !call.allows(offsets_in(name, group))) co_return Reply<void>();

  const auto topic = call.topic(name, group);
  const bool refused = !topic && topic.error().code == Code::topic_authorization_failed;
  Reply<std::vector<Progress>> read;
  if (topic) read = co_await progress_in(call, turns, group, *topic);
  if (!read) co_return read.error();
  if (asked == nullptr && read->empty()) co_return Reply<void>();

  auto& results = out.add(call.memory, {name, topic ? topic->id : Uuid{}}).partitions;
  const std::size_t count = asked != nullptr ? asked->size() : topic->keyed ? 1 : read->size();
  for (std::size_t i = 0; i < count; ++i) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn;
    const std::int32_t number = asked != nullptr ? (*asked)[i] : static_cast<std::int32_t>(i);
    const bool known = number >= 0 && number < std::ssize(*read);
    const Progress progress = known ? (*read)[static_cast<std::size_t>(number)] : Progress{-1, -1};
    results.add(call.memory,
                {number, progress.start, -1, progress.lag, refused ? topic.error().code : Code::none});
  }
  co_return Reply<void>();
}

Task<Reply<DescribeShareGroupOffsetsResponse>> describe(Call& call,
                                                        const DescribeShareGroupOffsetsRequest& request) {
  if (const auto current = co_await call.catch_up(); !current) co_return current.error();
  const auto stored = co_await stored_groups(call);

  DescribeShareGroupOffsetsResponse out;
  Turns turns(call, Turns::On::readers);
  std::set<std::string_view> groups;
  for (const auto& [group, topics] : request.groups) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    if (!groups.insert(group).second) continue;
    auto& result = out.groups.add(call.memory, {group});
    call.report_result(result, check_group_id(group));
    call.report_result(result, call.require(Resource::kafka_group(group)));
    const auto found = stored.find(group);
    if (result.error_code != Code::none || (!topics && found == stored.end())) continue;

    std::set<std::string_view> seen;  // a repeated topic would cost another scan
    for (std::size_t i = 0; i < (topics ? topics->size() : found->second.topics.size()); ++i) {
      const std::string& name = topics ? (*topics)[i].topic_name : found->second.topics[i];
      if (!seen.insert(name).second) continue;
      const auto* asked = topics ? &(*topics)[i].partitions : nullptr;
      const auto done = co_await describe_topic(call, turns, group, name, asked, result.topics);
      if (!done) co_return done.error();
    }
  }
  co_return out;
}

// Checks that this node still leads and that the group has no members. Call it on Context::executor, before
// each write.
Reply<void> check_empty(const Call& call, const std::string& group) {
  if (call.context.leading_term() != call.term) return Failure{Code::not_coordinator};
  if (call.context.coordinator->find(call, group) == nullptr) return {};
  return Failure{Code::non_empty_group, fmt::format("group {} has members; stop them first", group)};
}

// Returns the topics of a group whose offsets may be changed. Ends on Context::executor.
Task<Reply<std::vector<std::string>>> topics_to_change(Call& call, const std::string& group) {
  if (const auto valid = check_group_id(group); !valid) co_return valid.error();
  call.report_resource(group);
  // Confirm that this node still leads, because a deposed leader does not know the members.
  if (const auto current = co_await call.catch_up(); !current) co_return current.error();
  auto stored = co_await stored_groups(call);
  if (stored[group].kind != store::GroupKind::share)
    co_return Failure{Code::group_id_not_found, fmt::format("group {} is not a share group", group)};
  if (const auto empty = check_empty(call, group); !empty) co_return empty.error();
  co_return std::move(stored[group].topics);
}

// Returns whether every partition is named by a Kafka partition number. A queue that is not declared as a
// topic may have other partitions, whose cursors a reset of offsets would not move.
bool has_only_numbers(const Call& call, const machine::Topic& topic) {
  bool numbers = !topic.keyed;
  if (numbers && !topic.declared)
    query::each_partition(call.state().rows(), call.tenant, topic.name,
                          [&](const store::View& view, Pid pid, const store::Partition&) {
                            return numbers = number_of(topic, view.partition_name(pid)).has_value();
                          });
  return numbers;
}

Reply<void> check_alterable(const Call& call, const std::string& group, const Reply<machine::Topic>& topic) {
  if (!topic) return topic.error();
  if (topic->is_internal()) return Failure{Code::invalid_topic_exception, "the topic is internal"};
  if (!request::names_fit(call.tenant, topic->name, {}, group))
    return Failure{Code::invalid_group_id, request::name_too_long().error};
  if (has_only_numbers(call, *topic)) return {};
  return Failure{
      Code::invalid_topic_exception,
      fmt::format("topic {} is partitioned by key or name and has no offsets; move the group with `queenctl "
                  "cg seek`, or delete its offsets and set share.auto.offset.reset",
                  topic->name)};
}

Task<void> move_start(Call& call, machine::SeekCommand seek, AlteredPartition& result) {
  const bool to_zero = seek.offset == 0;
  const std::string group = seek.group;
  machine::Command command = call.command(std::move(seek));
  command.leader_term = call.term;
  const auto outcome = co_await call.submit(std::move(command));

  Reply<void> moved;
  if (outcome) {
    if (!to_zero && !std::get<machine::SeekOutcome>(outcome->body).found)
      moved = Failure{Code::offset_out_of_range, "the partition is empty, so the offset must be 0"};
  } else if (outcome.error().code == ErrorCode::bad_request) {
    moved = Failure{Code::offset_out_of_range, outcome.error().error};
  } else if (outcome.error().code == ErrorCode::conflict) {
    moved = Failure{Code::invalid_request, outcome.error().error};
  } else {
    moved = call.failure(outcome.error());
  }
  call.report_result(result, moved);
  if (moved) call.host.audit_change(group);
}

// Each partition is a seek of its own, which succeeds or fails alone.
Task<Reply<AlterShareGroupOffsetsResponse>> alter(Call& call, const AlterShareGroupOffsetsRequest& request) {
  if (has_too_many_offsets(call, request))
    co_return Failure{Code::invalid_request,
                      fmt::format("a request may alter {} offsets; split it", machine::kTopicPartitionsMax)};
  const std::string& group = request.group_id;
  if (const auto topics = co_await topics_to_change(call, group); !topics) co_return topics.error();

  AlterShareGroupOffsetsResponse out;
  bool registers = false;
  Turns turns(call, Turns::On::coordinator);
  for (const auto& [name, partitions] : request.topics) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    const auto topic = call.topic(name, group);
    const Reply<void> alterable = check_alterable(call, group, topic);
    registers |= alterable && !call.offsets().kind(group, name);
    auto& results = out.responses.add(call.memory, {name, topic ? topic->id : Uuid{}}).partitions;
    for (const auto& [number, offset] : partitions) {
      if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
      AlteredPartition& result = results.add(call.memory, {number});
      call.report_result(result, alterable);
      if (alterable && !topic->has_partition(number))
        call.report.error = result.error_code = Code::unknown_topic_or_partition;
    }
  }

  if (!call.memory.ok()) co_return call.check_memory().error();
  if (const auto allowed = call.check_policy({.needs_storage = registers}); !allowed)
    co_return allowed.error();

  const machine::Subscription start = share_start(call, group);
  for (std::size_t t = 0; t < request.topics.size(); ++t) {
    const auto& [name, partitions] = request.topics[t];
    for (std::size_t p = 0; p < partitions.size();) {
      std::ignore = co_await turns.next();
      const Reply<void> empty = check_empty(call, group);
      std::vector<Task<void>> seeks;
      for (; p < partitions.size() && seeks.size() < call.context.settings.bounds.share_seeks; ++p) {
        AlteredPartition& result = out.responses[t].partitions[p];
        call.report_result(result, empty);
        if (result.error_code != Code::none) continue;
        machine::SeekCommand seek;
        seek.queue = name;
        seek.group = group;
        seek.partition = std::to_string(partitions[p].partition_index);
        seek.offset = partitions[p].start_offset;
        seek.share = start;
        seeks.push_back(move_start(call, std::move(seek), result));
      }
      co_await when_all(std::move(seeks));
    }
  }
  co_return out;
}

Task<Reply<void>> leave_topic(Call& call, const std::string& group, const std::string& topic) {
  if (const auto empty = check_empty(call, group); !empty) co_return empty;
  auto deletion = call.broker().writes().delete_group(call.tenant, {group, topic});
  const auto deleted = co_await return_to(call.context.executor, std::move(deletion));
  if (!deleted) co_return call.failure(deleted.error());
  call.host.audit_change(group);
  co_return Reply<void>();
}

Task<Reply<DeleteShareGroupOffsetsResponse>> remove(Call& call,
                                                    const DeleteShareGroupOffsetsRequest& request) {
  const auto topics = co_await topics_to_change(call, request.group_id);
  if (!topics) co_return topics.error();
  if (topics->empty())
    co_return Failure{Code::group_id_not_found, fmt::format("there is no share group {}", request.group_id)};

  const Failure unknown{Code::unknown_topic_or_partition, "the group has no offsets in this topic"};
  std::set<std::string_view> left(topics->begin(), topics->end());
  DeleteShareGroupOffsetsResponse out;
  Turns turns(call, Turns::On::coordinator);
  for (const auto& [name] : request.topics) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    auto topic = call.topic(name, request.group_id);
    if (topic && left.erase(name) == 0) topic = unknown;
    auto& result = out.responses.add(call.memory, {name, topic ? topic->id : Uuid{}});
    call.report_result(result, topic);
  }
  if (!call.memory.ok()) co_return call.check_memory().error();

  for (auto& result : out.responses) {
    if (result.error_code != Code::none) continue;
    const Reply<void> deleted = co_await leave_topic(call, request.group_id, result.topic_name);
    call.report_result(result, deleted);
  }
  co_return out;
}

}  // namespace
}  // namespace share_offsets

std::vector<Api> share_offset_apis() {
  return {serve<share_offsets::describe>(kRead, Target::group_coordinator,
                                         {.group = Action::describe, .topic = Action::describe}),
          serve<share_offsets::alter>(kConfigure, Target::group_coordinator,
                                      {.group = Action::consume, .topic = Action::consume}),
          serve<share_offsets::remove>(kAdminister, Target::group_coordinator,
                                       {.group = Action::delete_, .topic = Action::fetch})};
}

}  // namespace queen::kafka
