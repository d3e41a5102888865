// OffsetCommit, OffsetFetch and OffsetDelete. A committed offset is the group's cursor in the partition.
#include <numeric>

#include "api/names.h"
#include "broker/query/state/topic_reads.h"
#include "kafka/groups/coordinator.h"

namespace queen::kafka {
namespace group_offsets {
namespace {

constexpr std::int16_t kTopicIdsVersion = 10;

// A topic that a request names.
struct NamedTopic {
  NamedTopic(const Call& call, const std::string& name, const Uuid& id = {})
      : by_id(call.version >= kTopicIdsVersion) {
    const broker::TopicReads reads(call.state(), call.tenant);
    found = by_id ? reads.find(id) : reads.find(name);
  }

  // Checks that the group can have an offset in the partition.
  Code check(const Call& call, const std::string& group, std::int32_t partition) const {
    if (!found) return by_id ? Code::unknown_topic_id : Code::unknown_topic_or_partition;
    if (found->keyed || found->is_internal()) return Code::invalid_topic_exception;
    if (call.tenant.size() + found->name.size() + group.size() > api::kNameBudgetBytes)
      return Code::invalid_group_id;
    return found->has_partition(partition) ? Code::none : Code::unknown_topic_or_partition;
  }

  bool by_id;
  std::optional<broker::Topic> found;
};

Code check_member(const Coordinator::Group* group, const MemberClaim& claim,
                  std::span<const TopicPartition> partitions) {
  if (group == nullptr) return claim.epoch < 0 ? Code::none : Code::unknown_member_id;
  if (const auto* classic = std::get_if<ClassicGroup>(group)) return classic->check(claim);
  const auto& assigned = std::get<AssignedGroup>(*group);
  return assigned.sharing() == Sharing::shared ? Code::group_id_not_found : assigned.check(claim, partitions);
}

// All other writes wait while the offsets of a request are planned.
bool has_too_many_offsets(const Call& call, const auto& request) {
  constexpr std::size_t kOffsetsMax = machine::kTopicPartitionsMax;
  std::size_t count = 0;
  for (const auto& topic : request.topics) count += topic.partitions.size();
  if (count > kOffsetsMax)
    call.warn(fmt::format("the request has {} offsets and the limit is {}; split it", count, kOffsetsMax));
  return count > kOffsetsMax;
}

// Submits the command at once, and only in the term whose members the caller has checked.
Task<Reply<void>> write_positions(Call& call, machine::TransactionCommand body) {
  if (body.positions.empty()) co_return {};
  body.positions_bytes_max = call.broker().writes().options().entry_bytes_max;
  machine::Command command = call.command(std::move(body));
  command.leader_term = call.term;
  const auto outcome = co_await call.submit(std::move(command));
  if (!outcome && outcome.error().code == ErrorCode::conflict)
    co_return Failure{Code::inconsistent_group_protocol, outcome.error().error};
  if (!outcome) co_return call.failure(outcome.error());
  const auto& result = std::get<machine::TransactionOutcome>(outcome->body);
  if (result.reason.empty()) co_return {};
  // Otherwise a topic has just been deleted, and the retry finds out which.
  co_return Failure{
      result.reason == "too_large" ? Code::invalid_commit_offset_size : Code::coordinator_load_in_progress,
      result.error};
}

// Like an ack, a commit frees storage, so a tenant's plan can forbid only the first one of a group.
Reply<void> check_plan(Call& call, std::span<const machine::Position> positions) {
  if (call.policy() == nullptr) return {};
  const broker::OffsetReads reads(call.state(), call.tenant);
  const auto registers = [&](const machine::Position& position) {
    return !reads.kind(position.group, position.queue);
  };
  return call.check_policy({.needs_storage = std::ranges::any_of(positions, registers), .consumes = true});
}

Task<Reply<OffsetCommitResponse>> commit(Call& call, const OffsetCommitRequest& request) {
  if (const auto valid = check_group_id(request.group_id); !valid) co_return valid.error();
  if (has_too_many_offsets(call, request)) co_return Failure{Code::invalid_commit_offset_size};
  OffsetCommitResponse out;
  machine::TransactionCommand command;
  std::vector<TopicPartition> partitions;
  for (const auto& asked : request.topics) {
    const NamedTopic topic(call, asked.name, asked.topic_id);
    out.topics.push_back({asked.name, asked.topic_id});
    for (const auto& [number, offset, leader_epoch, metadata] : asked.partitions) {
      Code code = topic.check(call, request.group_id, number);
      if (code == Code::none) code = check_offset(offset, metadata.value_or(""));
      out.topics.back().partitions.push_back({number, code});
      if (code != Code::none) continue;
      partitions.push_back({topic.found->id, number});
      command.positions.push_back(machine::kafka_position(topic.found->name, number, request.group_id, offset,
                                                          metadata.value_or("")));
    }
  }
  const Coordinator::Group* group = call.context.coordinator->find(call, request.group_id);
  const MemberClaim claim{request.member_id, request.group_instance_id,
                          request.generation_id_or_member_epoch};
  if (const Code code = check_member(group, claim, partitions); code != Code::none) co_return Failure{code};
  if (const auto* classic = std::get_if<ClassicGroup>(group);
      classic != nullptr && classic->awaits_assignment())
    co_return Failure{Code::rebalance_in_progress};
  if (!call.host.reserve(command.estimated_bytes())) co_return call.out_of_memory();
  if (const auto allowed = check_plan(call, command.positions); !allowed) co_return allowed.error();
  const auto written = co_await write_positions(call, std::move(command));
  if (!written) co_return written.error();
  co_return out;
}

using AskedGroup = offset_fetch_request::OffsetFetchRequestGroup;
using AskedTopic = offset_fetch_request::OffsetFetchRequestTopics;
using FetchedGroup = offset_fetch_response::OffsetFetchResponseGroup;

// Reads the offsets of one request.
struct OffsetFetcher {
  Call& call;
  bool require_stable;
  std::optional<broker::OffsetReads::Groups> stored{};  // read on first use
  const broker::OffsetReads offsets{call.state(), call.tenant};
  const broker::TopicReads topics{call.state(), call.tenant};

  std::vector<AskedTopic> all_partitions(const std::string& group) {
    if (!stored) stored = offsets.groups();
    std::vector<AskedTopic> out;
    for (const std::string& name : (*stored)[group].topics) {
      const auto topic = topics.find(name);
      if (!topic || topic->keyed) continue;
      out.push_back({name, topic->id, std::vector<std::int32_t>(topic->partitions)});
      std::iota(out.back().partition_indexes.begin(), out.back().partition_indexes.end(), 0);
    }
    return out;
  }

  FetchedGroup read(const AskedGroup& group) {
    constexpr std::size_t kPartitionBytes = 128;
    FetchedGroup out{group.group_id};
    const bool valid = check_group_id(group.group_id).has_value();
    std::set<std::pair<std::string, std::int32_t>> pending;
    if (require_stable) pending = topics.pending_offsets(group.group_id);
    for (const AskedTopic& asked : group.topics ? *group.topics : all_partitions(group.group_id)) {
      const NamedTopic topic(call, asked.name, asked.topic_id);
      const std::string& name = topic.found ? topic.found->name : asked.name;
      out.topics.push_back({asked.name, asked.topic_id});
      for (const std::int32_t number : asked.partition_indexes) {
        Code code = topic.by_id && !topic.found ? Code::unknown_topic_id : Code::none;
        if (topic.found && pending.contains({name, number})) code = Code::unstable_offset_commit;
        auto committed = code == Code::none && valid && topic.found
                             ? offsets.committed(group.group_id, name, number)
                             : broker::OffsetReads::Committed{};
        if (!group.topics && code == Code::none && committed.offset < 0) continue;
        if (!call.host.reserve(kPartitionBytes + committed.metadata.size()))
          return {group.group_id, {}, Code::coordinator_load_in_progress};
        out.topics.back().partitions.push_back(
            {number, committed.offset, -1, std::move(committed.metadata), code});
      }
    }
    return out;
  }
};

// Before version 8, a request has one group, in fields of its own.
AskedGroup only_group(const OffsetFetchRequest& request) {
  AskedGroup out{request.group_id};
  if (!request.topics) return out;
  out.topics.emplace();
  for (const auto& [name, partitions] : *request.topics) out.topics->push_back({name, {}, partitions});
  return out;
}

Reply<OffsetFetchResponse> single_group_response(const FetchedGroup& group) {
  if (group.error_code != Code::none) return Failure{group.error_code};
  OffsetFetchResponse out;
  for (const auto& topic : group.topics) {
    out.topics.push_back({topic.name});
    for (const auto& [number, offset, leader_epoch, metadata, code] : topic.partitions)
      out.topics.back().partitions.push_back({number, offset, leader_epoch, metadata, code});
  }
  return out;
}

Task<Reply<OffsetFetchResponse>> fetch(Call& call, OffsetFetchRequest& request) {
  // The previous owner of a partition may have a commit in flight, which this tenant's barrier follows.
  const auto passed = co_await call.submit(call.command(machine::BarrierCommand{}));
  if (!passed) co_return call.failure(passed.error());
  if (call.version < 8) request.groups = {only_group(request)};
  // A consumer names its partitions, and must not wait behind the scans of tools.
  if (request.groups.size() != 1 || !request.groups.front().topics) co_await resume_on(call.broker().admin());
  OffsetFetcher fetcher{call, request.require_stable};
  OffsetFetchResponse out;
  std::set<std::string_view> seen;
  for (const AskedGroup& group : request.groups)
    if (seen.insert(group.group_id).second) out.groups.push_back(fetcher.read(group));
  if (call.version < 8) co_return single_group_response(out.groups.front());
  co_return out;
}

bool subscribes(const Coordinator::Group* group, const broker::Topic& topic) {
  if (const auto* classic = std::get_if<ClassicGroup>(group)) return classic->subscribes(topic.name);
  return group != nullptr && std::get<AssignedGroup>(*group).subscribes(topic.id);
}

Task<Reply<OffsetDeleteResponse>> remove(Call& call, const OffsetDeleteRequest& request) {
  if (const auto valid = check_group_id(request.group_id); !valid) co_return valid.error();
  if (has_too_many_offsets(call, request)) co_return Failure{Code::invalid_commit_offset_size};
  call.report.resources = request.group_id;
  const auto stored = co_await stored_groups(call);
  const Coordinator::Group* group = call.context.coordinator->find(call, request.group_id);
  if (group == nullptr && !stored.contains(request.group_id)) co_return Failure{Code::group_id_not_found};
  OffsetDeleteResponse out;
  machine::TransactionCommand command;
  for (const auto& asked : request.topics) {
    const NamedTopic topic(call, asked.name);
    const bool in_use = topic.found && subscribes(group, *topic.found);
    out.topics.push_back({asked.name});
    for (const auto& [number] : asked.partitions) {
      const Code code =
          in_use ? Code::group_subscribed_to_topic : topic.check(call, request.group_id, number);
      out.topics.back().partitions.push_back({number, code});
      if (code == Code::none)
        command.positions.push_back(machine::kafka_position(asked.name, number, request.group_id, -1, {}));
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
  if (group_offsets::has_too_many_offsets(call, request)) return Code::invalid_commit_offset_size;
  const MemberClaim claim{request.member_id, request.group_instance_id,
                          request.generation_id_or_member_epoch};
  if (claim.anonymous()) return Code::none;  // before KIP-447, only the producer's epoch fences
  std::vector<TopicPartition> partitions;
  for (const auto& asked : request.topics)
    if (const auto topic = broker::TopicReads(call.state(), call.tenant).find(asked.name))
      for (const auto& partition : asked.partitions)
        partitions.push_back({topic->id, partition.partition_index});
  const Code code =
      group_offsets::check_member(call.context.coordinator->find(call, request.group_id), claim, partitions);
  return code == Code::stale_member_epoch ? Code::illegal_generation : code;
}

std::vector<Api> offset_apis() {
  constexpr auth::Permission kReadOffsets{auth::Access::read_only, auth::Scope::consume,
                                          auth::Operation::read};
  return {serve<group_offsets::commit>(kConsume, Target::group_coordinator),
          serve<group_offsets::fetch>(kReadOffsets, Target::group_coordinator),
          serve<group_offsets::remove>(kAdminister, Target::group_coordinator)};
}

}  // namespace queen::kafka
