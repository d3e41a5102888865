#include "kafka/groups/assigned_group.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/invariant.h"

namespace queen::kafka {
namespace {

constexpr std::int32_t kJoinEpoch = 0, kLeaveEpoch = -1, kStaticLeaveEpoch = -2;
// A member that waits for partitions asks this often, so that they are not left unread for a whole interval.
constexpr std::int32_t kReconcilingIntervalMs = 250;

Failure group_too_large() {
  return {Code::group_max_size_reached,
          fmt::format("a group may have {} members and {} partitions and subscriptions; use fewer consumers "
                      "or topics",
                      kGroupMembersMax, AssignedGroup::kAssignmentSizeMax)};
}

Reply<void> check_heartbeat(const ConsumerGroupHeartbeatRequest& request) {
  constexpr std::size_t kMemberIdBytesMax = 255;
  if (request.member_id.empty() || request.member_id.size() > kMemberIdBytesMax)
    return Failure{Code::invalid_request, fmt::format("MemberId must have 1 to {} bytes", kMemberIdBytesMax)};
  if (request.member_epoch < (request.instance_id ? kStaticLeaveEpoch : kLeaveEpoch))
    return Failure{Code::invalid_request, "MemberEpoch must be at least -1, or -2 with an InstanceId"};
  if (request.member_epoch == kJoinEpoch && !request.subscribed_topic_names &&
      !request.subscribed_topic_regex)
    return Failure{Code::invalid_request, "the first heartbeat must have a subscription"};
  if (request.server_assignor && request.server_assignor != "uniform" && request.server_assignor != "range")
    return Failure{Code::unsupported_assignor, "group.remote.assignor must be uniform or range"};
  return {};
}

std::optional<PartitionSet> owned_partitions(const ConsumerGroupHeartbeatRequest& request) {
  PartitionSet out;
  if (request.member_epoch == kJoinEpoch) return out;
  if (!request.topic_partitions) return std::nullopt;
  for (const auto& [topic, numbers] : *request.topic_partitions)
    for (const std::int32_t number : numbers) out.insert({topic, number});
  return out;
}

template <class Assignment>
Assignment assignment_of(const PartitionSet& partitions) {
  Assignment out;
  auto& topics = out.topic_partitions;
  for (const auto& [topic, number] : partitions) {
    if (topics.empty() || topics.back().topic_id != topic) topics.push_back({.topic_id = topic});
    topics.back().partitions.push_back(number);
  }
  return out;
}

auto named_assignment(const PartitionSet& partitions, const SubscribedTopics& topics) {
  auto out = assignment_of<consumer_group_describe_response::Assignment>(partitions);
  std::erase_if(out.topic_partitions, [&](const auto& topic) { return !topics.contains(topic.topic_id); });
  for (auto& topic : out.topic_partitions) topic.topic_name = topics.at(topic.topic_id).name;
  return out;
}

}  // namespace

std::size_t AssignedGroup::Profile::bytes() const {
  std::size_t sum = client.id.capacity() + subscription.regex.capacity() +
                    subscription.names.capacity() * sizeof(std::string);
  for (const auto* text : {&instance_id, &rack_id}) sum += *text ? (*text)->capacity() : 0;
  for (const std::string& name : subscription.names) sum += name.capacity();
  return sum;
}

// Finds the member by its instance id if one is given, and otherwise by its member id.
AssignedGroup::Members::iterator AssignedGroup::find_member(const std::string& member_id,
                                                            const std::optional<std::string>& instance_id) {
  const auto holds = [&](const auto& one) { return one.second.profile.instance_id == instance_id; };
  const auto found = members_.find(member_id);
  return !instance_id || (found != members_.end() && holds(*found)) ? found
                                                                    : std::ranges::find_if(members_, holds);
}

// Finds or adds the sender of a heartbeat that joins the group.
Reply<AssignedGroup::Members::iterator> AssignedGroup::admit(const ConsumerGroupHeartbeatRequest& request) {
  const auto found = find_member(request.member_id, request.instance_id);
  if (found != members_.end() && found->first == request.member_id) return found;
  if (members_.contains(request.member_id))
    return Failure{Code::invalid_request, "a member cannot change its InstanceId"};

  if (found == members_.end()) {
    if (members_.size() >= kGroupMembersMax) return group_too_large();
    outdated_ = true;
    return members_
        .emplace(request.member_id, Member{MemberCharge(memory_), {.instance_id = request.instance_id}})
        .first;
  }

  // A new process of a static member takes over its partitions, provided that the old process has left.
  if (found->second.epoch != kStaticLeaveEpoch)
    return Failure{Code::unreleased_instance_id,
                   "another member has this group.instance.id; close it, or wait for the end of its session"};
  auto node = members_.extract(found);
  node.key() = request.member_id;
  return members_.insert(std::move(node)).position;
}

// Finds the sender of any heartbeat other than a join, and checks its epoch.
Reply<AssignedGroup::Members::iterator> AssignedGroup::identify(const ConsumerGroupHeartbeatRequest& request,
                                                                const Owned& owned) {
  const auto found = find_member(request.member_id, request.instance_id);
  if (found == members_.end())
    return Failure{Code::unknown_member_id, "the group has no such member; join again"};
  if (found->first != request.member_id)
    return Failure{Code::fenced_instance_id, "another member has taken this group.instance.id"};

  const Member& member = found->second;
  if (request.member_epoch < 0 || request.member_epoch == member.epoch) return found;

  // The member may have missed the response that raised its epoch. Its previous epoch is accepted, unless it
  // claims a partition that is no longer assigned to it.
  const bool owns_nothing_else =
      sharing_ == Sharing::shared || (owned && std::ranges::includes(member.assigned, *owned));
  if (request.member_epoch == member.previous_epoch && owns_nothing_else) return found;
  return Failure{Code::fenced_member_epoch, fmt::format("MemberEpoch is {} instead of {}; join again",
                                                        request.member_epoch, member.epoch)};
}

// Records a heartbeat, and computes new targets if the members or their topics have changed.
Reply<void> AssignedGroup::update(Member& member, const Heartbeat& in) {
  const ConsumerGroupHeartbeatRequest& request = in.request;
  Profile& profile = member.profile;
  profile.client = in.client;
  if (request.member_epoch == kJoinEpoch) profile.subscription = {};
  if (request.subscribed_topic_names) profile.subscription.names = *request.subscribed_topic_names;
  if (request.subscribed_topic_regex) profile.subscription.regex = *request.subscribed_topic_regex;
  if (request.rack_id) profile.rack_id = request.rack_id;
  if (request.rebalance_timeout_ms >= 0) profile.rebalance_timeout_ms = request.rebalance_timeout_ms;
  if (request.server_assignor)
    outdated_ |= std::exchange(profile.assignor, request.server_assignor) != request.server_assignor;

  const std::int64_t now_us = clock_.mono_us();
  member.expires_at_us = now_us + in.session_ms * kMsUs;
  if (request.subscribed_topic_names || request.subscribed_topic_regex || in.restricted ||
      now_us >= member.refresh_at_us) {
    auto topics = in.find_topics(profile.subscription);
    if (!topics) return topics.error();
    outdated_ |= member.topics != *topics;
    member.topics = *std::move(topics);
    member.refresh_at_us = now_us + kSecondUs;
  }

  std::size_t bytes = MemberMemory::kMemberBytes + profile.bytes();
  for (const auto& [id, topic] : member.topics) bytes += MemberMemory::kEntryBytes + topic.name.size();
  if (auto charged = member.charge.set(bytes); !charged) return charged;
  return outdated_ ? assign() : Reply<void>();
}

std::string_view AssignedGroup::assignor() const {
  if (sharing_ == Sharing::shared) return "simple";
  const auto votes = [this](std::string_view name) {
    return std::ranges::count_if(members_,
                                 [&](const auto& one) { return one.second.profile.assignor == name; });
  };
  return votes("range") > votes("uniform") ? "range" : "uniform";
}

// Returns the target of each of `members`, whose present targets it may take.
std::vector<PartitionSet> AssignedGroup::compute_targets(std::span<Member* const> members,
                                                         std::span<const AssignableTopic> topics) const {
  std::vector<PartitionSet> targets(members.size());
  if (sharing_ == Sharing::shared) {
    for (const AssignableTopic& topic : topics)
      for (const std::size_t member : topic.subscribers) targets[member].insert({topic.id, 0});
    return targets;
  }
  if (assignor() == "range") return assign_ranges(topics, members.size());

  for (std::size_t i = 0; i < members.size(); ++i) targets[i] = std::move(members[i]->target);
  return assign_uniformly(topics, targets);
}

// Gives each member a new target, and raises the group's epoch.
Reply<void> AssignedGroup::assign() {
  // Order by instance id, so that a static member keeps its range when it gets a new member id.
  std::vector<Member*> members;
  for (auto& [id, member] : members_) members.push_back(&member);
  std::ranges::stable_sort(members, {},
                           [](const Member* member) -> auto& { return member->profile.instance_id; });

  std::map<Uuid, AssignableTopic> by_id;
  for (std::size_t i = 0; i < members.size(); ++i) {
    for (const auto& [id, topic] : members[i]->topics) {
      AssignableTopic& assignable = by_id.try_emplace(id, AssignableTopic{id}).first->second;
      assignable.partitions = std::max(assignable.partitions, topic.partitions);
      assignable.subscribers.push_back(i);
    }
  }

  std::vector<AssignableTopic> topics;
  std::size_t partitions = 0, subscriptions = 0;
  for (auto& [id, topic] : by_id) {
    partitions += topic.partitions;
    subscriptions += topic.subscribers.size();
    topics.push_back(std::move(topic));
  }

  if (partitions + subscriptions > kAssignmentSizeMax) return group_too_large();
  const std::size_t bytes = std::max(partitions, held_.size()) * MemberMemory::kEntryBytes;
  if (auto charged = partitions_charge_.set(bytes); !charged) return charged;

  std::vector<PartitionSet> targets = compute_targets(members, topics);
  std::size_t targeted = 0;
  for (std::size_t i = 0; i < members.size(); ++i) {
    targeted += targets[i].size();
    members[i]->target = std::move(targets[i]);
  }
  INVARIANT(sharing_ == Sharing::shared || targeted == partitions,
            "the targets of a consumer group have {} partitions, and its topics {}", targeted, partitions);

  epoch_ = epoch_ % kEpochMax + 1;
  outdated_ = false;
  return {};
}

// Returns whether the member has all of its target. In the group's epoch, `assigned` is a subset of `target`,
// so comparing their sizes is enough.
bool AssignedGroup::settled(const Member& member) const {
  return member.epoch == epoch_ && member.assigned.size() == member.target.size();
}

// Empties a member's `assigned` or `revoking`, so that other members can get these partitions.
void AssignedGroup::release(PartitionSet& partitions) {
  for (const TopicPartition& partition : std::exchange(partitions, {})) {
    const bool was_held = held_.erase(partition) == 1;
    INVARIANT(was_held || sharing_ == Sharing::shared, "partition {} is released twice, so it had two owners",
              partition.number);
  }
}

// Moves the member towards its target, by the two rules in assigned_group.h. Returns whether its assignment
// has changed.
bool AssignedGroup::reconcile(Member& member, const Owned& owned) {
  INVARIANT(!outdated_, "a member is reconciled with the outdated targets of epoch {}", epoch_);
  const auto must_revoke = [&] {
    return sharing_ == Sharing::exclusive && std::ranges::any_of(member.revoking, [&](const auto& one) {
             return !owned || owned->contains(one);
           });
  };
  if (settled(member) || must_revoke()) return false;

  // Any earlier revocation is complete. Begin to revoke the partitions that are not in the target.
  release(member.revoking);
  std::ranges::set_difference(member.assigned, member.target,
                              std::inserter(member.revoking, member.revoking.end()));
  bool changed =
      std::erase_if(member.assigned, [&](const auto& one) { return member.revoking.contains(one); }) > 0;
  member.revoke_by_us = clock_.mono_us() + member.profile.rebalance_timeout_ms * kMsUs;
  if (must_revoke()) return true;

  // The member owns nothing outside its target, so it reaches the group's epoch and gets the free partitions.
  release(member.revoking);
  if (member.epoch != epoch_) member.previous_epoch = std::exchange(member.epoch, epoch_);
  for (const TopicPartition& partition : member.target)
    if (sharing_ == Sharing::shared || held_.try_emplace(partition, epoch_).second)
      changed |= member.assigned.insert(partition).second;
  INVARIANT(member.assigned.size() <= member.target.size(),
            "a member reaches epoch {} with {} partitions, and its target has {}", epoch_,
            member.assigned.size(), member.target.size());
  return changed;
}

Reply<ConsumerGroupHeartbeatResponse> AssignedGroup::heartbeat(const Heartbeat& in) {
  const ConsumerGroupHeartbeatRequest& request = in.request;
  if (const auto valid = check_heartbeat(request); !valid) return valid.error();

  const Owned owned = owned_partitions(request);
  const auto found = request.member_epoch == kJoinEpoch ? admit(request) : identify(request, owned);
  if (!found) return found.error();
  Member& member = (*found)->second;

  ConsumerGroupHeartbeatResponse out{.member_id = request.member_id, .member_epoch = request.member_epoch};
  if (request.member_epoch == kLeaveEpoch) {
    remove(*found);
    return out;
  }
  if (request.member_epoch == kStaticLeaveEpoch) {
    // The assigned partitions are kept for the member's next process, until the session ends.
    member.epoch = member.previous_epoch = kStaticLeaveEpoch;
    release(member.revoking);
    return out;
  }

  if (const auto updated = update(member, in); !updated) {
    remove(*found);
    return updated.error();
  }
  const bool changed = reconcile(member, owned);
  INVARIANT(member.epoch > kJoinEpoch, "a member that stays in its group has the epoch {}", member.epoch);

  // After an error, a client sends its subscription again. It may have missed a response then, so it gets its
  // assignment again.
  const bool repeats = request.subscribed_topic_names || request.subscribed_topic_regex;
  if (changed || repeats || request.member_epoch != member.epoch)
    out.assignment = assignment_of<consumer_group_heartbeat_response::Assignment>(member.assigned);
  out.member_epoch = member.epoch;
  out.heartbeat_interval_ms =
      settled(member) ? in.interval_ms : std::min(in.interval_ms, kReconcilingIntervalMs);
  return out;
}

AssignedGroup::Members::iterator AssignedGroup::remove(Members::iterator member) {
  release(member->second.assigned);
  release(member->second.revoking);
  INVARIANT(members_.size() > 1 || held_.empty(), "{} partitions are still held when the last member leaves",
            held_.size());

  outdated_ = true;
  return members_.erase(member);
}

Code AssignedGroup::leave(const std::string& member_id, const std::optional<std::string>& instance_id) {
  const auto found = find_member(member_id, instance_id);
  if (found == members_.end()) return Code::unknown_member_id;
  if (!member_id.empty() && member_id != found->first) return Code::fenced_instance_id;
  remove(found);
  return Code::none;
}

void AssignedGroup::expire() {
  const std::int64_t now_us = clock_.mono_us();
  for (auto at = members_.begin(); at != members_.end();) {
    const Member& member = at->second;
    const bool late =
        now_us >= member.expires_at_us || (!member.revoking.empty() && now_us >= member.revoke_by_us);
    at = late ? remove(at) : std::next(at);
  }
}

Code AssignedGroup::check(const MemberClaim& claim, std::span<const TopicPartition> partitions) const {
  const auto found = members_.find(claim.member_id);
  if (found == members_.end()) return Code::unknown_member_id;
  const Member& member = found->second;
  if (claim.epoch == member.epoch) return Code::none;

  const auto has_held = [&](const TopicPartition& partition) {
    const auto since = held_.find(partition);
    return since != held_.end() && since->second <= claim.epoch &&
           (member.assigned.contains(partition) || member.revoking.contains(partition));
  };
  return claim.epoch < member.epoch && std::ranges::all_of(partitions, has_held) ? Code::none
                                                                                 : Code::stale_member_epoch;
}

bool AssignedGroup::subscribes(const Uuid& topic) const {
  return std::ranges::any_of(members_, [&](const auto& one) { return one.second.topics.contains(topic); });
}

std::string_view AssignedGroup::state() const {
  if (sharing_ == Sharing::shared) return "Stable";
  if (outdated_) return "Assigning";
  return std::ranges::all_of(members_, [this](const auto& one) { return settled(one.second); })
             ? "Stable"
             : "Reconciling";
}

consumer_group_describe_response::DescribedGroup AssignedGroup::describe() const {
  constexpr std::int8_t kConsumerProtocol = 1;
  consumer_group_describe_response::DescribedGroup out{.group_state = std::string(state()),
                                                       .group_epoch = epoch_,
                                                       .assignment_epoch = epoch_,
                                                       .assignor_name = std::string(assignor())};
  for (const auto& [id, member] : members_) {
    const Profile& profile = member.profile;
    out.members.push_back({id, profile.instance_id, profile.rack_id, member.epoch, profile.client.id,
                           profile.client.host, profile.subscription.names, profile.subscription.regex,
                           named_assignment(member.assigned, member.topics),
                           named_assignment(member.target, member.topics), kConsumerProtocol});
  }
  return out;
}

}  // namespace queen::kafka
