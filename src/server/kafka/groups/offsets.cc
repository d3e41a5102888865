// OffsetCommit, OffsetFetch and OffsetDelete. A committed offset is the group's cursor in the partition.
#include <numeric>

#include "kafka/groups/coordinator.h"
#include "query/state/topic_reads.h"
#include "request/names.h"

namespace queen::kafka {
namespace group_offsets {
namespace {

constexpr std::int16_t kTopicIdsVersion = 10;

// A topic that a request names.
struct NamedTopic {
  NamedTopic(const Call& call, const std::string& group, const std::string& name, const Uuid& id = {})
      : found(call.version >= kTopicIdsVersion ? call.topic(id, group) : call.topic(name, group)) {}

  // Checks that the group can have an offset in the partition.
  Code check(const Call& call, const std::string& group, std::int32_t partition) const {
    if (!found) return found.error().code;
    if (found->keyed || found->is_internal()) return Code::invalid_topic_exception;
    if (call.tenant.size() + found->name.size() + group.size() > request::kNameBudgetBytes)
      return Code::invalid_group_id;
    return check_partition(found, partition);
  }

  Reply<machine::Topic> found;
};

Code check_member(const Coordinator::Group* group, const MemberClaim& claim,
                  std::span<const TopicPartition> partitions) {
  if (group == nullptr) return claim.epoch < 0 ? Code::none : Code::unknown_member_id;
  if (const auto* classic = std::get_if<ClassicGroup>(group)) return classic->check(claim);
  const auto& assigned = std::get<AssignedGroup>(*group);
  return assigned.sharing() == Sharing::shared ? Code::group_id_not_found : assigned.check(claim, partitions);
}

void add_position(const Call& call, machine::TransactionCommand& command, machine::Position position) {
  call.memory.charge(2 * sizeof position + position.queue.size() + position.group.size());
  command.positions.push_back(std::move(position));
}

// Submits the command without waiting first, and only for the Raft term in which the caller has checked the
// members; see coordinator.h.
Task<Reply<void>> write_positions(Call& call, machine::TransactionCommand body) {
  if (body.positions.empty() || !call.memory.ok()) co_return call.check_memory();

  body.positions_bytes_max = call.broker().writes().options().entry_bytes_max;
  machine::Command command = call.command(std::move(body));
  command.leader_term = call.term;
  const auto outcome = co_await call.submit(std::move(command));
  if (!outcome && outcome.error().code == ErrorCode::conflict)
    co_return Failure{Code::inconsistent_group_protocol, outcome.error().error};
  if (!outcome) co_return call.failure(outcome.error());

  const auto& result = std::get<machine::TransactionOutcome>(outcome->body);
  if (result.reason.empty()) co_return {};
  // Any reason other than the size means that a topic has just been deleted. The client retries, and is then
  // told which topic is unknown.
  co_return Failure{
      result.reason == "too_large" ? Code::invalid_commit_offset_size : Code::coordinator_load_in_progress,
      result.error};
}

// Like an ack, a commit frees storage, so a storage quota must not block it. The exception is a group's first
// commit in a topic, which registers the group there.
Reply<void> check_plan(Call& call, std::span<const machine::Position> positions) {
  if (call.policy() == nullptr) return {};
  const auto registers = [&](const machine::Position& position) {
    return !call.offsets().kind(position.group, position.queue);
  };
  return call.check_policy({.needs_storage = std::ranges::any_of(positions, registers), .consumes = true});
}

Task<Reply<OffsetCommitResponse>> commit(Call& call, const OffsetCommitRequest& request) {
  if (const auto valid = check_group_id(request.group_id); !valid) co_return valid.error();
  if (has_too_many_offsets(call, request)) co_return Failure{Code::invalid_commit_offset_size};

  OffsetCommitResponse out;
  machine::TransactionCommand command;
  std::vector<TopicPartition> partitions;
  Turns turns(call, Turns::On::coordinator);
  for (const auto& asked : request.topics) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    const NamedTopic topic(call, request.group_id, asked.name, asked.topic_id);
    auto& results = out.topics.add(call.memory, {asked.name, asked.topic_id}).partitions;
    for (const auto& [number, offset, leader_epoch, metadata] : asked.partitions) {
      if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
      Code code = topic.check(call, request.group_id, number);
      if (code == Code::none) code = check_offset(offset, metadata.value_or(""));
      results.add(call.memory, {number, code});
      if (code != Code::none) continue;
      partitions.push_back({topic.found->id, number});
      add_position(call, command,
                   machine::kafka_position(topic.found->name, number, request.group_id, offset,
                                           metadata.value_or("")));
    }
  }

  const Coordinator::Group* group = call.context.coordinator->find(call, request.group_id);
  const MemberClaim claim{request.member_id, request.group_instance_id,
                          request.generation_id_or_member_epoch};
  if (const Code code = check_member(group, claim, partitions); code != Code::none)
    co_return failed_commit(call, std::move(out), code);
  if (const auto* classic = std::get_if<ClassicGroup>(group);
      classic != nullptr && classic->awaits_assignment())
    co_return failed_commit(call, std::move(out), Code::rebalance_in_progress);

  if (const auto allowed = check_plan(call, command.positions); !allowed) co_return allowed.error();
  const auto written = co_await write_positions(call, std::move(command));
  if (!written) co_return written.error();
  co_return out;
}

// Reads the offsets of one OffsetFetch. The methods are templates because a request before version 8 names a
// single group, and has other types for its topics and results.
struct OffsetFetcher {
  Call& call;
  bool require_stable;
  Turns turns{call};
  std::optional<query::OffsetReads::Groups> stored{};        // read on first use
  std::set<std::pair<std::string, std::int32_t>> pending{};  // have offsets in an open transaction

  // `asked` is null for all topics in which the group has offsets.
  template <class Asked, class Result>
  Task<Reply<void>> read(const std::string& group, const std::optional<std::vector<Asked>>& asked,
                         ResponseArray<Result>& out) {
    if (!asked && !stored) stored = co_await stored_groups(call);
    if (const auto turn = co_await turns.next(); !turn) co_return turn;
    if (require_stable) pending = call.topics().pending_offsets(group);

    if (asked) {
      for (const Asked& topic : *asked)
        if (const auto done = co_await read_topic(group, topic, Missing::listed, out); !done) co_return done;
    } else if (const auto found = stored->find(group); found != stored->end()) {
      for (const std::string& name : found->second.topics) {
        const auto topic = call.topics().find(name);
        if (!topic || topic->keyed || !call.allows(offsets_in(name, group))) continue;
        offset_fetch_request::OffsetFetchRequestTopics all{name, topic->id};
        all.partition_indexes.resize(static_cast<std::size_t>(topic->partitions));
        std::iota(all.partition_indexes.begin(), all.partition_indexes.end(), 0);
        if (const auto done = co_await read_topic(group, all, Missing::omitted, out); !done) co_return done;
      }
    }
    co_return Reply<void>();
  }

  // Whether the response has the partitions in which the group has no offset.
  enum class Missing : bool { listed, omitted };

  template <class Asked, class Result>
  Task<Reply<void>> read_topic(const std::string& group, const Asked& asked, Missing missing,
                               ResponseArray<Result>& out) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn;

    Result result{asked.name};
    Uuid id;
    if constexpr (requires { result.topic_id; }) id = result.topic_id = asked.topic_id;
    const NamedTopic topic(call, group, asked.name, id);
    const bool valid = topic.found && check_group_id(group).has_value();

    for (const std::int32_t number : asked.partition_indexes) {
      if (const auto turn = co_await turns.next(); !turn) co_return turn;
      Code code = topic.found ? Code::none : topic.found.error().code;
      if (code == Code::unknown_topic_or_partition) code = Code::none;
      if (topic.found && pending.contains({topic.found->name, number})) code = Code::unstable_offset_commit;
      query::OffsetReads::Committed committed;
      if (code == Code::none && valid) committed = call.offsets().committed(group, topic.found->name, number);
      if (missing == Missing::listed || code != Code::none || committed.offset >= 0)
        result.partitions.add(call.memory,
                              {number, committed.offset, -1, std::move(committed.metadata), code});
    }
    out.add(call.memory, std::move(result));
    co_return Reply<void>();
  }
};

Task<Reply<OffsetFetchResponse>> fetch(Call& call, const OffsetFetchRequest& request) {
  // The previous owner of a partition may have a commit in flight. The barrier is planned after the tenant's
  // earlier commands, so the reads below see that commit.
  const auto passed = co_await call.submit(call.command(machine::BarrierCommand{}));
  if (!passed) co_return call.failure(passed.error());

  OffsetFetcher fetcher{call, request.require_stable};
  OffsetFetchResponse out;
  Reply<void> read;
  if (call.version < 8) read = co_await fetcher.read(request.group_id, request.topics, out.topics);

  std::set<std::string_view> seen;
  for (const auto& group : request.groups) {
    if (!read || !seen.insert(group.group_id).second) continue;
    auto& result = out.groups.add(call.memory, {group.group_id});
    call.report_result(result, call.require(Resource::kafka_group(group.group_id)));
    if (result.error_code == Code::none)
      read = co_await fetcher.read(group.group_id, group.topics, result.topics);
    else
      read = co_await fetcher.turns.next();
  }
  if (!read) co_return read.error();
  co_return out;
}

bool subscribes(const Coordinator::Group* group, const machine::Topic& topic) {
  if (const auto* classic = std::get_if<ClassicGroup>(group)) return classic->subscribes(topic.name);
  return group != nullptr && std::get<AssignedGroup>(*group).subscribes(topic.id);
}

Task<Reply<OffsetDeleteResponse>> remove(Call& call, const OffsetDeleteRequest& request) {
  if (const auto valid = check_group_id(request.group_id); !valid) co_return valid.error();
  if (has_too_many_offsets(call, request)) co_return Failure{Code::invalid_commit_offset_size};
  call.report_resource(request.group_id);

  const auto stored = co_await stored_groups(call);
  const Coordinator::Group* group = call.context.coordinator->find(call, request.group_id);
  if (group == nullptr && !stored.contains(request.group_id)) co_return Failure{Code::group_id_not_found};

  OffsetDeleteResponse out;
  machine::TransactionCommand command;
  for (const auto& asked : request.topics) {
    const NamedTopic topic(call, request.group_id, asked.name);
    const bool in_use = topic.found && subscribes(group, *topic.found);
    auto& results = out.topics.add(call.memory, {asked.name}).partitions;
    for (const auto& [number] : asked.partitions) {
      const Code code =
          in_use ? Code::group_subscribed_to_topic : topic.check(call, request.group_id, number);
      results.add(call.memory, {number, code});
      if (code == Code::none)
        add_position(call, command, machine::kafka_position(asked.name, number, request.group_id, -1, {}));
    }
  }

  const auto written = co_await write_positions(call, std::move(command));
  if (!written) co_return written.error();
  co_return out;
}

}  // namespace
}  // namespace group_offsets

Code check_offset(std::int64_t offset, std::string_view metadata) {
  constexpr std::size_t kMetadataBytesMax = 4096;  // Kafka's offset.metadata.max.bytes
  if (offset > machine::CommandRules::kMagnitudeMax) return Code::offset_out_of_range;
  return metadata.size() > kMetadataBytesMax ? Code::offset_metadata_too_large : Code::none;
}

Code check_transactional_commit(Call& call, const TxnOffsetCommitRequest& request) {
  if (!check_group_id(request.group_id)) return Code::invalid_group_id;
  const MemberClaim claim{request.member_id, request.group_instance_id,
                          request.generation_id_or_member_epoch};
  if (claim.anonymous()) return Code::none;  // before KIP-447, only the producer's epoch fences

  std::vector<TopicPartition> partitions;
  for (const auto& asked : request.topics)
    if (const auto topic = call.topic(asked.name, request.group_id))
      for (const auto& partition : asked.partitions)
        partitions.push_back({topic->id, partition.partition_index});
  const Code code =
      group_offsets::check_member(call.context.coordinator->find(call, request.group_id), claim, partitions);
  return code == Code::stale_member_epoch ? Code::illegal_generation : code;
}

std::vector<Api> offset_apis() {
  constexpr auth::Permission kReadOffsets{auth::Access::read_only, auth::Scope::consume,
                                          auth::Operation::read};
  return {serve<group_offsets::commit>(kConsume, Target::group_coordinator,
                                       {.group = Action::consume, .topic = Action::consume}),
          serve<group_offsets::fetch>(kReadOffsets, Target::group_coordinator,
                                      {.group = Action::describe, .topic = Action::describe}),
          serve<group_offsets::remove>(kAdminister, Target::group_coordinator,
                                       {.group = Action::delete_, .topic = Action::fetch})};
}

}  // namespace queen::kafka
