// Listing, describing and deleting groups. A group exists while it has members or is registered on a topic.
#include <fmt/format.h>

#include "base/text.h"
#include "kafka/groups/coordinator.h"

namespace queen::kafka {
namespace group_admin {
namespace {

using Listed = list_groups_response::ListedGroup;
using Stored = query::OffsetReads::Groups;

// Removes repeated ids, because Kafka responds only once for a group that a request names twice. Ends on
// Context::executor.
Task<Reply<std::vector<const std::string*>>> distinct(Call& call, const std::vector<std::string>& ids) {
  std::vector<const std::string*> out;
  Turns turns(call);
  std::set<std::string_view> seen;
  for (const std::string& id : ids) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    if (seen.insert(id).second) out.push_back(&id);
  }
  if (call.large) co_await resume_on(call.context.executor);
  co_return out;
}

// The type is empty if the group does not exist. Nothing records which protocol has committed an offset, so
// a consumer group without members counts as classic.
Listed summarize(const Call& call, const Stored& stored, const std::string& id) {
  Coordinator& coordinator = *call.context.coordinator;
  if (const auto* classic = coordinator.find<ClassicGroup>(call, id))
    return {id, classic->protocol_type(), std::string(classic->state()), "classic"};
  if (const auto* assigned = coordinator.find<AssignedGroup>(call, id)) {
    const std::string type = assigned->sharing() == Sharing::shared ? "share" : "consumer";
    return {id, type, std::string(assigned->state()), type};
  }

  const auto found = stored.find(id);
  if (found == stored.end()) return {};
  if (found->second.kind == store::GroupKind::share) return {id, "share", "Empty", "share"};
  return {id, "consumer", "Empty", "classic"};
}

// Returns a predicate that accepts `values` in any case, or everything if there are none. Values are cut to
// 32 bytes to bound the work; no state or type has so long a name.
auto filter_of(const std::vector<std::string>& values) {
  std::set<std::string> accepted;
  for (const std::string& value : values) accepted.insert(lower_ascii(value.substr(0, 32)));
  return [accepted = std::move(accepted)](const std::string& value) {
    return accepted.empty() || accepted.contains(lower_ascii(value));
  };
}

// Clients ask every node and concatenate the results, so only the leader lists anything.
Task<Reply<ListGroupsResponse>> list(Call& call, const ListGroupsRequest& request) {
  const auto current = co_await call.catch_up();
  if (!current) co_return Failure{Code::coordinator_load_in_progress};
  ListGroupsResponse out;
  if (!call.context.leading_term()) co_return out;

  const auto has_state = filter_of(request.states_filter), has_type = filter_of(request.types_filter);
  const Stored stored = co_await stored_groups(call);
  std::set<std::string> ids;
  for (const auto& [id, group] : call.context.coordinator->tenant(call).groups) ids.insert(id);
  Turns turns(call, Turns::On::coordinator);
  for (const auto& [id, group] : stored) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    ids.insert(id);
  }

  for (const std::string& id : ids) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    if (!call.allows(Action::describe, Resource::cluster()) && !call.allows(Resource::kafka_group(id)))
      continue;
    Listed group = summarize(call, stored, id);
    if (!group.group_type.empty() && has_state(group.group_state) && has_type(group.group_type))
      out.groups.add(call.memory, std::move(group));
  }
  co_return out;
}

// Return whether a description names a topic that the sender may not describe. As in Kafka, the assignments
// of a classic group are opaque bytes, and are not checked.
bool hides_topic(const Call&, const describe_groups_response::DescribedGroup&) {
  return false;
}

bool hides_topic(const Call& call, const consumer_group_describe_response::DescribedGroup& group) {
  if (!call.rights.restricted()) return false;
  std::set<std::string_view> topics;
  for (const auto& member : group.members)
    for (const auto* assignment : {&member.assignment, &member.target_assignment})
      for (const auto& topic : assignment->topic_partitions) topics.insert(topic.topic_name);
  return std::ranges::any_of(topics, [&](std::string_view name) { return !call.require(any_part_of(name)); });
}

// Describes those of `names` that are groups of `type`. `Group` is the class that holds the members of such a
// group, and `convert` turns its description into an element of the response.
template <class Group, class Request, class Convert>
Task<Reply<typename Request::Response>> describe(Call& call, const Request& request,
                                                 const std::vector<std::string>& names, std::string_view type,
                                                 Convert convert) {
  const auto ids = co_await distinct(call, names);
  if (!ids) co_return ids.error();
  Stored stored;
  if (type != "consumer") stored = co_await stored_groups(call);

  typename Request::Response out;
  Turns turns(call, Turns::On::coordinator);
  for (const std::string* id : *ids) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();

    decltype(std::declval<Group>().describe()) described{.group_state = "Empty"};
    if (const auto allowed = call.require(Resource::kafka_group(*id)); !allowed)
      call.report_result(described = {}, allowed);
    else if (summarize(call, stored, *id).group_type != type)
      described = {.error_code = Code::group_id_not_found,
                   .error_message = call.memory.explain(fmt::format("there is no {} group {}", type, *id)),
                   .group_state = "Dead"};
    else if (const auto* group = call.context.coordinator->find<Group>(call, *id))
      described = group->describe();
    if (hides_topic(call, described)) described = {.error_code = Code::topic_authorization_failed};

    described.group_id = *id;
    described.authorized_operations = call.authorized_operations(
        request.include_authorized_operations && described.error_code == Code::none,
        Resource::kafka_group(*id));
    out.groups.add(call.memory, convert(std::move(described)));
  }
  co_return out;
}

Task<Reply<DescribeGroupsResponse>> describe_classic(Call& call, const DescribeGroupsRequest& request) {
  const auto convert = [version = call.version](describe_groups_response::DescribedGroup group) {
    if (group.group_state == "Empty") group.protocol_type = "consumer";
    if (version < 6 && group.error_code == Code::group_id_not_found)
      group.error_code = Code::none;  // KIP-1043
    return group;
  };
  return describe<ClassicGroup>(call, request, request.groups, "classic", convert);
}

Task<Reply<ConsumerGroupDescribeResponse>> describe_consumer(Call& call,
                                                             const ConsumerGroupDescribeRequest& request) {
  return describe<AssignedGroup>(call, request, request.group_ids, "consumer", std::identity());
}

share_group_describe_response::Member share_member(const consumer_group_describe_response::Member& member) {
  share_group_describe_response::Member out{member.member_id,    member.rack_id,
                                            member.member_epoch, member.client_id,
                                            member.client_host,  member.subscribed_topic_names};
  for (const auto& [id, name, partitions] : member.assignment.topic_partitions)
    out.assignment.topic_partitions.push_back({id, name, partitions});
  return out;
}

Task<Reply<ShareGroupDescribeResponse>> describe_share(Call& call, const ShareGroupDescribeRequest& request) {
  const auto convert = [](const consumer_group_describe_response::DescribedGroup& group) {
    share_group_describe_response::DescribedGroup out{
        group.error_code,  group.error_message,    group.group_id,     group.group_state,
        group.group_epoch, group.assignment_epoch, group.assignor_name};
    out.authorized_operations = group.authorized_operations;
    for (const auto& member : group.members) out.members.push_back(share_member(member));
    return out;
  };
  return describe<AssignedGroup>(call, request, request.group_ids, "share", convert);
}

// Groups of the same name that HTTP consumers have registered on other queues stay.
Task<Code> delete_one(Call& call, const Stored& stored, const std::string& id) {
  const auto has_members = [&] { return call.context.coordinator->find(call, id) != nullptr; };
  const auto found = stored.find(id);
  if (found == stored.end()) co_return has_members() ? Code::non_empty_group : Code::group_id_not_found;
  for (const std::string& topic : found->second.topics) {
    if (has_members()) co_return Code::non_empty_group;
    auto deletion = call.broker().writes().delete_group(call.tenant, {id, topic});
    const auto deleted = co_await return_to(call.context.executor, std::move(deletion));
    if (!deleted) co_return call.failure(deleted.error()).code;
    call.host.audit_change(id);
  }
  co_return Code::none;
}

Task<Reply<DeleteGroupsResponse>> delete_groups(Call& call, const DeleteGroupsRequest& request) {
  const auto ids = co_await distinct(call, request.groups_names);
  if (!ids) co_return ids.error();

  DeleteGroupsResponse out;
  Turns turns(call, Turns::On::coordinator);
  for (const std::string* id : *ids) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    call.report_resource(*id);
    call.report_result(out.results.add(call.memory, {*id}), call.require(Resource::kafka_group(*id)));
  }

  // Confirm that this node still leads. A deposed leader does not know the members, and could delete a group
  // that has some.
  const auto current = co_await call.catch_up();
  if (!current || call.context.leading_term() != call.term) co_return Failure{Code::not_coordinator};
  const Stored stored = co_await stored_groups(call);
  if (!call.memory.ok()) co_return call.check_memory().error();

  for (auto& result : out.results) {
    if (result.error_code != Code::none) continue;
    const Reply<void> turn = co_await turns.next();
    call.report_result(result, turn);
    if (turn) result.error_code = co_await delete_one(call, stored, result.group_id);
    if (result.error_code != Code::none) call.report.error = result.error_code;
  }
  co_return out;
}

}  // namespace
}  // namespace group_admin

std::vector<Api> group_admin_apis() {
  return {
      serve<group_admin::list>(kRead, Target::any_node, {.group = Action::describe}),
      serve<group_admin::describe_classic>(kRead, Target::group_coordinator, {.group = Action::describe}),
      serve<group_admin::describe_consumer>(kRead, Target::group_coordinator,
                                            {.group = Action::describe, .topic = Action::describe}),
      serve<group_admin::describe_share>(kRead, Target::group_coordinator,
                                         {.group = Action::describe, .topic = Action::describe}),
      serve<group_admin::delete_groups>(kAdminister, Target::group_coordinator, {.group = Action::delete_})};
}

}  // namespace queen::kafka
