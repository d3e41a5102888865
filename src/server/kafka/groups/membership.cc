// The APIs with which a client finds its coordinator, joins a group, stays in it and leaves it.
#include <fmt/format.h>

#include "base/text.h"
#include "broker/consume/consumers.h"
#include "kafka/groups/coordinator.h"
#include "kafka/groups/group_config.h"
#include "kafka/pattern.h"
#include "kafka/topics/topics.h"
#include "query/state/topic_reads.h"

namespace queen::kafka {
namespace membership {
namespace {

Task<Reply<FindCoordinatorResponse>> find_coordinator(Call& call, const FindCoordinatorRequest& request) {
  if (request.key_type != 0 && request.key_type != 1)
    co_return Failure{Code::invalid_request, "KeyType must be 0 (group) or 1 (transaction)"};

  const auto require = [&](const std::string& key) {
    return call.require(request.key_type == 0 ? Resource::kafka_group(key) : Resource::transactional_id(key));
  };
  if (call.version < 4)
    if (const auto allowed = require(request.key); !allowed) co_return allowed.error();

  const auto current = co_await call.catch_up_or_close();
  if (!current) co_return current.error();
  const auto leader = co_await call.leader();
  const NodeAddress node = leader.value_or(NodeAddress{-1, "", -1});
  const Code code = leader ? Code::none : Code::coordinator_not_available;
  FindCoordinatorResponse out{.error_code = code, .node_id = node.id, .host = node.host, .port = node.port};

  Turns turns(call);
  for (const std::string& key : request.coordinator_keys) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    if (const auto allowed = require(key))
      out.coordinators.add(call.memory, {key, node.id, node.host, node.port, code});
    else
      call.report_result(out.coordinators.add(call.memory, {key, -1, "", -1}), allowed);
  }
  co_return out;
}

MemberClient client_of(const Call& call) {
  return {call.client.id, "/" + call.client.address};
}

// Lists the sender among the active consumers of the queue. A share consumer is listed by its pops.
void record_consumer(const Call& call, const std::string& group, const std::string& topic) {
  if (!machine::is_topic_name(topic) || !call.allows(Action::consume, offsets_in(topic, group))) return;
  call.broker().admin().consumers().heartbeat(call.tenant, topic, group, consumer_of(call));
}

// A group either commits offsets in a topic or leases its messages, never both. The planner enforces that;
// this check lets a client learn of the conflict before it has consumed anything.
Reply<void> check_kind(const Call& call, const std::string& group, const std::string& topic,
                       Sharing sharing) {
  const auto kind = call.offsets().kind(group, topic);
  const bool commits = kind == store::GroupKind::kafka;
  if (!kind || commits == (sharing == Sharing::exclusive) || !call.allows(offsets_in(topic, group)))
    return {};

  const std::string reason =
      fmt::format("group {} {} {}; use another group.id, or delete the group", group,
                  commits ? "has committed offsets for" : "leases the messages of", topic);
  call.warn(reason);
  return Failure{Code::inconsistent_group_protocol, reason};
}

Task<Reply<JoinGroupResponse>> join_group(Call& call, const JoinGroupRequest& request) {
  if (const auto valid = check_group_id(request.group_id); !valid) co_return valid.error();

  Turns turns(call);
  if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
  ClassicGroup::Join join{request, call.version, consumer_of(call).name + "-" + call.context.new_id().str(),
                          client_of(call)};
  call.memory.charge(join.topics.size() * sizeof(std::string));
  for (const std::string& topic : join.topics) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    if (const auto usable = check_kind(call, request.group_id, topic, Sharing::exclusive); !usable)
      co_return usable.error();
  }

  if (call.large) {
    co_await resume_on(call.context.executor);
    if (call.context.leading_term() != call.term) co_return Failure{Code::not_coordinator};
  }
  ClassicGroup* group = call.context.coordinator->open_classic(call, request.group_id);
  if (group == nullptr) co_return Failure{Code::inconsistent_group_protocol};

  auto response = co_await callback_result<JoinGroupResponse>(call.context.executor, [&](auto done) {
    group->join(std::move(join), {std::move(done), call.client.closed});
  });
  call.context.coordinator->drop_if_unused(call, request.group_id);
  if (response.member_id.empty()) response.member_id = request.member_id;
  co_return response;
}

Task<Reply<SyncGroupResponse>> sync_group(Call& call, const SyncGroupRequest& request) {
  auto* group = call.context.coordinator->find<ClassicGroup>(call, request.group_id);
  if (group == nullptr) co_return Failure{Code::unknown_member_id};
  co_return co_await callback_result<SyncGroupResponse>(
      call.context.executor, [&](auto done) { group->sync(request, {std::move(done), call.client.closed}); });
}

Task<Reply<HeartbeatResponse>> heartbeat(Call& call, const HeartbeatRequest& request) {
  auto* group = call.context.coordinator->find<ClassicGroup>(call, request.group_id);
  if (group == nullptr) co_return Failure{Code::unknown_member_id};
  const Code code = group->heartbeat({request.member_id, request.group_instance_id, request.generation_id});
  if (code != Code::none) co_return Failure{code};

  const auto topics = group->topics_of(request.member_id);
  for (const std::string& topic : topics.first(std::min(topics.size(), broker::Consumers::kPerTenantMax)))
    record_consumer(call, request.group_id, topic);
  co_return HeartbeatResponse{};
}

Task<Reply<LeaveGroupResponse>> leave_group(Call& call, const LeaveGroupRequest& request) {
  if (request.members.size() > kGroupMembersMax) co_return Failure{Code::invalid_request};
  const auto leave = [&](const std::string& member_id, const std::optional<std::string>& instance_id) {
    Coordinator::Group* group = call.context.coordinator->find(call, request.group_id);
    if (group == nullptr) return Code::unknown_member_id;
    return std::visit([&](auto& typed) { return typed.leave(member_id, instance_id); }, *group);
  };

  LeaveGroupResponse out;
  if (call.version < 3) out.error_code = leave(request.member_id, std::nullopt);
  Turns turns(call, Turns::On::coordinator);
  for (const auto& member : request.members) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    out.members.add(call.memory, {member.member_id, member.group_instance_id});
  }
  if (!call.memory.ok()) co_return call.check_memory().error();

  for (auto& member : out.members) {
    const Reply<void> turn = co_await turns.next();
    member.error_code = turn ? leave(member.member_id, member.group_instance_id) : turn.error().code;
  }
  co_return out;
}

// Returns the topics whose names match `regex`. Keyed topics are left out: find_topics() refuses them, so the
// creation of one would stop every consumer of the pattern. The matching runs on the parser threads, because
// all tenants share the coordinator's thread.
Task<Reply<std::vector<machine::Topic>>> matching_topics(Call& call, const std::string& regex) {
  // Latin-1 is enough, because topic names are ASCII.
  const auto pattern =
      co_await compile_pattern(call, "SubscribedTopicRegex", regex, RE2::Options::EncodingLatin1);
  if (!pattern) co_return pattern.error();

  std::vector<machine::Topic> all = co_await all_topics(call);
  std::vector<machine::Topic> out;
  Turns turns(call);
  for (machine::Topic& topic : all) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    if (!topic.keyed && RE2::FullMatch(topic.name, **pattern)) out.push_back(std::move(topic));
  }
  co_return out;
}

// Returns the topics of a subscription: those that it names, and `topics`, which match its regex. A topic
// that the sender may not describe is left out, so a member loses it when its grants change.
Reply<SubscribedTopics> find_topics(const Call& call, const std::string& group,
                                    const TopicSubscription& subscription, Sharing sharing,
                                    std::vector<machine::Topic> topics) {
  const bool shared = sharing == Sharing::shared;
  for (const std::string& name : std::set(subscription.names.begin(), subscription.names.end()))
    if (auto topic = call.topics().find(name)) topics.push_back(*std::move(topic));

  SubscribedTopics out;
  for (const machine::Topic& topic : topics) {
    if (!call.allows(any_part_of(topic.name))) continue;
    if (topic.keyed && !shared)
      return Failure{
          Code::invalid_request,
          fmt::format("topic {} has queen.partitioning=key, and so no offsets; read it with a share group",
                      topic.name)};
    if (const auto usable = check_kind(call, group, topic.name, sharing); !usable)
      return Failure{Code::invalid_request, usable.error().message};
    if (!shared) record_consumer(call, group, topic.name);
    out[topic.id] = {topic.name, shared ? 1 : topic.partitions};
  }
  return out;
}

// Limits the topics of a subscription, because a heartbeat is handled in one step, during which all other
// groups wait.
Reply<void> check_subscription(const ConsumerGroupHeartbeatRequest& request, Sharing sharing) {
  const std::size_t topics_max = sharing == Sharing::shared ? ShareSession::kTopicsMax : 10'000;
  const std::size_t topics = request.subscribed_topic_names ? request.subscribed_topic_names->size() : 0;
  if (topics <= topics_max) return {};
  return Failure{Code::invalid_request,
                 fmt::format("a {}consumer may subscribe to {} topics, not {}",
                             sharing == Sharing::shared ? "share " : "", topics_max, topics)};
}

Reply<ConsumerGroupHeartbeatResponse> assigned_heartbeat(const Call& call,
                                                         const ConsumerGroupHeartbeatRequest& request,
                                                         Sharing sharing,
                                                         const std::vector<machine::Topic>& matches = {}) {
  const std::string& id = request.group_id;
  if (const auto valid = check_group_id(id); !valid)
    return Failure{Code::invalid_request, valid.error().message};
  if (const auto valid = check_subscription(request, sharing); !valid) return valid.error();
  if (request.subscribed_topic_names)
    for (const std::string& name : *request.subscribed_topic_names)
      if (const auto allowed = call.require(any_part_of(name)); !allowed) return allowed.error();

  AssignedGroup* group = call.context.coordinator->open_assigned(call, id, sharing);
  if (group == nullptr)
    return Failure{
        Code::invalid_request,
        fmt::format("group {} has members of another protocol; stop them first, or use another group.id",
                    id)};

  const bool shared = sharing == Sharing::shared;
  const auto find = [&](const TopicSubscription& subscription) {
    return find_topics(call, id, subscription, sharing, matches);
  };
  auto response = group->heartbeat(
      {request, find, group_config_number(call, id, shared ? kShareSessionMs : kConsumerSessionMs),
       group_config_number(call, id, shared ? kShareHeartbeatMs : kConsumerHeartbeatMs), client_of(call),
       call.rights.restricted()});
  call.context.coordinator->drop_if_unused(call, id);
  return response;
}

Task<Reply<ConsumerGroupHeartbeatResponse>> consumer_heartbeat(Call& call,
                                                               ConsumerGroupHeartbeatRequest& request) {
  if (call.version == 0 && request.member_id.empty()) request.member_id = call.context.new_id().str();
  const auto* group = call.context.coordinator->find<AssignedGroup>(call, request.group_id);
  const std::string regex = request.subscribed_topic_regex.value_or(
      group != nullptr && request.member_epoch > 0 ? group->regex_of(request.member_id) : "");
  if (regex.empty() || request.member_epoch < 0)
    co_return assigned_heartbeat(call, request, Sharing::exclusive);

  const auto matches = co_await matching_topics(call, regex);
  co_await resume_on(call.context.executor);
  if (!matches) co_return matches.error();
  if (call.context.leading_term() != call.term) co_return Failure{Code::not_coordinator};
  co_return assigned_heartbeat(call, request, Sharing::exclusive, *matches);
}

Task<Reply<ShareGroupHeartbeatResponse>> share_heartbeat(Call& call,
                                                         const ShareGroupHeartbeatRequest& request) {
  const ConsumerGroupHeartbeatRequest general{.group_id = request.group_id,
                                              .member_id = request.member_id,
                                              .member_epoch = request.member_epoch,
                                              .rack_id = request.rack_id,
                                              .subscribed_topic_names = request.subscribed_topic_names};
  const auto result = assigned_heartbeat(call, general, Sharing::shared);
  if (!result) co_return result.error();

  ShareGroupHeartbeatResponse out{.member_id = result->member_id,
                                  .member_epoch = result->member_epoch,
                                  .heartbeat_interval_ms = result->heartbeat_interval_ms};
  if (!result->assignment) co_return out;
  out.assignment.emplace();
  for (const auto& [topic, partitions] : result->assignment->topic_partitions)
    out.assignment->topic_partitions.push_back({topic, partitions});
  co_return out;
}

}  // namespace
}  // namespace membership

broker::ConsumerView consumer_of(const Call& call) {
  constexpr std::size_t kNameBytesMax = 128;
  return {to_valid_utf8(call.client.id.substr(0, kNameBytesMax)), call.client.address,
          call.principal ? std::string_view(call.principal->subject) : ""};
}

std::vector<Api> membership_apis() {
  constexpr Touches kMember{.group = Action::consume, .topic = Action::describe};
  return {
      serve<membership::find_coordinator>(kAnyClient, Target::any_node,
                                          {.transactional_id = Action::describe, .group = Action::describe}),
      serve<membership::join_group>(kConsume, Target::group_coordinator, kMember),
      serve<membership::sync_group>(kConsume, Target::group_coordinator, kMember),
      serve<membership::heartbeat>(kConsume, Target::group_coordinator, kMember),
      serve<membership::leave_group>(kConsume, Target::group_coordinator, kMember),
      serve<membership::consumer_heartbeat>(kConsume, Target::group_coordinator, kMember),
      serve<membership::share_heartbeat>(kConsume, Target::group_coordinator, kMember)};
}

}  // namespace queen::kafka
