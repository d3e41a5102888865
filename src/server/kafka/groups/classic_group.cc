#include "kafka/groups/classic_group.h"

#include <algorithm>
#include <array>

#include "base/invariant.h"

namespace queen::kafka {
namespace {

using JoinProtocol = join_group_request::JoinGroupRequestProtocol;

// Returns null if the member does not support the protocol.
const Bytes* protocol_metadata(const JoinGroupRequest& request, const std::string& protocol) {
  const auto found = std::ranges::find(request.protocols, protocol, &JoinProtocol::name);
  return found != request.protocols.end() ? &found->metadata : nullptr;
}

bool same_protocols(const JoinGroupRequest& one, const JoinGroupRequest& other) {
  return std::ranges::equal(one.protocols, other.protocols, [](const JoinProtocol& a, const JoinProtocol& b) {
    return a.name == b.name && a.metadata == b.metadata;
  });
}

std::size_t joined_bytes(const ClassicGroup::Join& in) {
  const JoinGroupRequest& request = in.request;
  std::size_t bytes = MemberMemory::kMemberBytes + in.client.id.size() + request.protocol_type.size() +
                      request.group_instance_id.value_or("").size() + request.reason.value_or("").size();
  for (const JoinProtocol& protocol : request.protocols)
    bytes += sizeof protocol + protocol.name.size() + protocol.metadata.size();
  for (const std::string& topic : in.topics) bytes += sizeof(std::string) + topic.size();
  return bytes;
}

}  // namespace

// The metadata of a consumer is a ConsumerProtocolSubscription, which in every version starts with the
// version and the topics.
std::vector<std::string> subscribed_topics(const JoinGroupRequest& request) {
  if (request.protocol_type != "consumer" || request.protocols.empty()) return {};

  Codec in = Codec::reader(request.protocols.front().metadata, 0, false);
  std::int16_t version = 0;
  std::vector<std::string> topics;
  in(version);
  in(topics);
  if (!in.ok()) return {};

  std::ranges::sort(topics);
  return topics;
}

ClassicGroup::~ClassicGroup() {
  for (auto& [id, member] : members_) {
    member.joining.fail(Code::not_coordinator);
    member.syncing.fail(Code::not_coordinator);
  }
}

std::string ClassicGroup::resolve(const std::string& member_id,
                                  const std::optional<std::string>& instance_id) const {
  if (!instance_id) return member_id;
  const auto holds = [&](const auto& one) { return one.second.request.group_instance_id == instance_id; };
  auto found = members_.find(member_id);
  if (found == members_.end() || !holds(*found)) found = std::ranges::find_if(members_, holds);
  return found != members_.end() ? found->first : member_id;
}

Code ClassicGroup::check_identity(const std::string& member_id,
                                  const std::optional<std::string>& instance_id) const {
  if (resolve(member_id, instance_id) != member_id) return Code::fenced_instance_id;
  return members_.contains(member_id) ? Code::none : Code::unknown_member_id;
}

Code ClassicGroup::check(const MemberClaim& claim) const {
  const Code code = check_identity(claim.member_id, claim.instance_id);
  return code == Code::none && claim.epoch != generation_ ? Code::illegal_generation : code;
}

bool ClassicGroup::all_support(const std::string& protocol, const std::string& except) const {
  return std::ranges::all_of(members_, [&](const auto& one) {
    return one.first == except || protocol_metadata(one.second.request, protocol) != nullptr;
  });
}

// Refuses a member that shares no protocol with all the others, so that elect_protocol() always finds one.
Code ClassicGroup::check_join(const JoinGroupRequest& request, const std::string& known_id) const {
  if (request.session_timeout_ms < kSessionMsMin || request.session_timeout_ms > kSessionMsMax)
    return Code::invalid_session_timeout;

  const auto is_common = [&](const JoinProtocol& protocol) { return all_support(protocol.name, known_id); };
  const auto is_long = [](const std::string& name) { return name.size() > kProtocolNameBytesMax; };
  if (is_long(request.protocol_type) || std::ranges::any_of(request.protocols, is_long, &JoinProtocol::name))
    return Code::inconsistent_group_protocol;
  if (request.protocol_type.empty() || (has_members() && request.protocol_type != protocol_type_) ||
      request.protocols.size() > kProtocolsMax || std::ranges::none_of(request.protocols, is_common))
    return Code::inconsistent_group_protocol;

  if (invited_.contains(known_id)) return Code::none;
  if (!request.member_id.empty()) return check_identity(request.member_id, request.group_instance_id);
  const bool full = known_id.empty() && members_.size() + invited_.size() >= kGroupMembersMax;
  return full ? Code::group_max_size_reached : Code::none;
}

// Each member votes for the first of its protocols that all members support.
std::string ClassicGroup::elect_protocol() const {
  std::map<std::string_view, std::size_t> votes;
  for (const JoinProtocol& protocol : members_.begin()->second.request.protocols)
    if (all_support(protocol.name)) votes[protocol.name] = 0;
  INVARIANT(!votes.empty(), "the {} members of a classic group have no protocol in common", members_.size());

  const auto is_candidate = [&](const JoinProtocol& protocol) { return votes.contains(protocol.name); };
  for (const auto& [id, member] : members_)
    ++votes[std::ranges::find_if(member.request.protocols, is_candidate)->name];
  return std::string(std::ranges::max_element(votes, {}, [](const auto& one) { return one.second; })->first);
}

// The first step of a two-step join: the client gets a member id, and must send JoinGroup again with that id.
// A client that misses the response therefore leaves no member behind for which a rebalance would wait.
JoinGroupResponse ClassicGroup::invite(const Join& in) {
  Invited invited{MemberCharge(memory_), clock_.mono_us() + in.request.session_timeout_ms * kMsUs};
  if (const auto charged = invited.charge.set(MemberMemory::kMemberBytes); !charged)
    return {.error_code = charged.error().code};
  invited_.emplace(in.new_id, std::move(invited));
  return {.error_code = Code::member_id_required, .member_id = in.new_id};
}

// Moves a static member that has restarted to its new id. The requests of its earlier process are fenced.
void ClassicGroup::replace(const std::string& old_id, const std::string& new_id) {
  auto node = members_.extract(old_id);
  node.mapped().joining.fail(Code::fenced_instance_id);
  node.mapped().syncing.fail(Code::fenced_instance_id);
  node.key() = new_id;
  members_.insert(std::move(node));
  if (leader_ == old_id) leader_ = new_id;
}

// Makes the sender the member `id`, and charges its request. `known_id` is the id that it has had so far, if
// any.
Reply<ClassicGroup::Joiner> ClassicGroup::admit(const Join& in, const std::string& known_id,
                                                const std::string& id) {
  const auto [at, is_new] = members_.try_emplace(known_id.empty() ? id : known_id,
                                                 Member{MemberCharge(memory_), MemberCharge(memory_)});
  invited_.erase(id);
  if (const auto charged = at->second.charge.set(joined_bytes(in)); !charged) {
    if (is_new) members_.erase(at);
    return charged.error();
  }

  if (at->first == id) return is_new ? Joiner::new_member : Joiner::known_member;
  replace(known_id, id);
  return Joiner::restarted_member;
}

// Takes the client and the topics out of `in`.
void ClassicGroup::record_join(Member& member, Join& in) {
  // Swap instead of assigning: an assignment would keep the capacity of larger strings, which is not charged.
  auto copy = in.request;
  std::swap(member.request, copy);
  std::swap(member.client, in.client);
  member.topics = std::move(in.topics);

  member.heard_at_us = clock_.mono_us();
  protocol_type_ = in.request.protocol_type;
}

// Returns the response with which a member whose subscription is unchanged stays in the current generation,
// or nullopt if its join needs a rebalance. `old_leader` is the leader's id from before this join.
std::optional<JoinGroupResponse> ClassicGroup::rejoin_generation(const std::string& id, Joiner joiner,
                                                                 std::int16_t version,
                                                                 const std::string& old_leader) const {
  if (joiner == Joiner::restarted_member) {
    if (state_ != State::stable || elect_protocol() != protocol_) return std::nullopt;
    // Before version 9, a client that learns that it leads computes a new assignment, which a stable group
    // would not distribute. Such a client is told the leader's old id instead.
    JoinGroupResponse response = joined(id, version >= 9 ? leader_ : old_leader);
    response.skip_assignment = response.leader == id;
    return response;
  }

  // The member has missed the response to its last join. The exception is the leader of a stable group, which
  // joins in order to compute a new assignment.
  if (state_ == State::completing || (state_ == State::stable && id != leader_)) return joined(id, leader_);
  return std::nullopt;
}

void ClassicGroup::join(Join in, Waiter<JoinGroupResponse> waiter) {
  const JoinGroupRequest& request = in.request;
  const std::string known_id = resolve(request.member_id, request.group_instance_id);
  if (const Code code = check_join(request, known_id); code != Code::none) return waiter.fail(code);
  if (known_id.empty() && !request.group_instance_id && in.version >= 4) return waiter.send(invite(in));

  const std::string& id = request.member_id.empty() ? in.new_id : request.member_id;
  const std::string old_leader = leader_;
  const Reply<Joiner> joiner = admit(in, known_id, id);
  if (!joiner) return waiter.fail(joiner.error().code);

  // A restarted member has forgotten which partitions it owns, so its metadata differs even if its
  // subscription is the same. Only its topics are compared.
  Member& member = members_.at(id);
  const bool unchanged = *joiner == Joiner::restarted_member ? member.topics == in.topics
                                                             : same_protocols(member.request, request);
  record_join(member, in);
  if (unchanged)
    if (auto response = rejoin_generation(id, *joiner, in.version, old_leader))
      return waiter.send(*std::move(response));

  member.joining.fail(Code::rebalance_in_progress);
  member.joining = std::move(waiter);
  if (state_ == State::empty || (*joiner == Joiner::new_member && member.heard_at_us < delayed_until_us_))
    delayed_until_us_ = member.heard_at_us + initial_delay_us_;
  begin_rebalance();
  try_complete_join();
}

// Makes a transition of the diagram in classic_group.h.
void ClassicGroup::enter(State next) {
  INVARIANT((next == State::empty) == members_.empty(), "a classic group with {} members enters state {}",
            members_.size(), static_cast<int>(next));
  INVARIANT(next != State::completing || state_ == State::preparing,
            "a classic group completes a join in state {}", state());
  INVARIANT(next != State::stable || state_ == State::completing,
            "a classic group takes an assignment in state {}", state());
  state_ = next;
}

std::int64_t ClassicGroup::rebalance_deadline_us() const {
  std::int32_t timeout_ms = 0;
  for (const auto& [id, member] : members_) {
    const JoinGroupRequest& request = member.request;
    timeout_ms = std::max(timeout_ms, request.rebalance_timeout_ms > 0 ? request.rebalance_timeout_ms
                                                                       : request.session_timeout_ms);
  }
  return clock_.mono_us() + timeout_ms * kMsUs;
}

void ClassicGroup::begin_rebalance() {
  if (state_ == State::preparing) return;
  enter(State::preparing);
  deadline_us_ = rebalance_deadline_us();
  for (auto& [id, member] : members_) member.syncing.fail(Code::rebalance_in_progress);
}

template <class Predicate>
void ClassicGroup::remove_if(Predicate predicate) {
  const std::size_t before = members_.size();
  for (auto at = members_.begin(); at != members_.end();) {
    const auto current = at++;
    if (!predicate(current->second)) continue;
    current->second.joining.fail(Code::unknown_member_id);
    current->second.syncing.fail(Code::unknown_member_id);
    members_.erase(current);
  }

  if (members_.empty())
    enter(State::empty);
  else if (members_.size() < before)
    begin_rebalance();
}

// Begins the next generation once all members have joined, or at the deadline with those that have.
void ClassicGroup::try_complete_join() {
  if (state_ != State::preparing) return;
  const std::int64_t now_us = clock_.mono_us();
  const auto has_joined = [](const auto& one) { return static_cast<bool>(one.second.joining); };
  const bool expects_more = now_us < delayed_until_us_ || !std::ranges::all_of(members_, has_joined);
  if (expects_more && now_us < deadline_us_) return;

  // A static member that has not joined may be restarting, so it stays in the group until its session ends.
  remove_if([](const Member& member) { return !member.joining && !member.request.group_instance_id; });
  auto leader = members_.find(leader_);
  if (leader == members_.end() || !has_joined(*leader)) leader = std::ranges::find_if(members_, has_joined);
  if (leader == members_.end()) return;

  leader_ = leader->first;
  generation_ = generation_ % INT32_MAX + 1;
  protocol_ = elect_protocol();
  enter(State::completing);
  deadline_us_ = rebalance_deadline_us();
  delayed_until_us_ = 0;

  for (auto& [id, member] : members_) {
    INVARIANT(!member.syncing, "a SyncGroup still waits when generation {} begins", generation_);
    // `assignment_charge` stays, so that the next assignment fits even if the tenant has no memory left.
    Bytes().swap(member.assignment);
    member.joining.send(joined(id, leader_));
  }
}

JoinGroupResponse ClassicGroup::joined(const std::string& member_id, const std::string& leader) const {
  JoinGroupResponse out{.generation_id = generation_,
                        .protocol_type = protocol_type_,
                        .protocol_name = protocol_,
                        .leader = leader,
                        .member_id = member_id};
  if (member_id != leader) return out;

  for (const auto& [id, member] : members_)
    out.members.push_back({id, member.request.group_instance_id, metadata_of(member)});
  return out;
}

// Returns the member's metadata for the elected protocol. The state must be `completing` or `stable`.
const Bytes& ClassicGroup::metadata_of(const Member& member) const {
  const Bytes* metadata = protocol_metadata(member.request, protocol_);
  INVARIANT(metadata != nullptr, "a member of generation {} lacks the elected protocol", generation_);
  return *metadata;
}

void ClassicGroup::send_assignment(Member& member) {
  member.syncing.send(
      {.protocol_type = protocol_type_, .protocol_name = protocol_, .assignment = member.assignment});
}

void ClassicGroup::sync(const SyncGroupRequest& request, Waiter<SyncGroupResponse> waiter) {
  const Code code = heartbeat({request.member_id, request.group_instance_id, request.generation_id});
  if (code != Code::none) return waiter.fail(code);
  if (request.protocol_type.value_or(protocol_type_) != protocol_type_ ||
      request.protocol_name.value_or(protocol_) != protocol_)
    return waiter.fail(Code::inconsistent_group_protocol);
  INVARIANT(members_.contains(leader_), "the leader of generation {} is not a member", generation_);

  Member& sender = members_.at(request.member_id);
  sender.syncing.fail(Code::rebalance_in_progress);
  sender.syncing = std::move(waiter);
  if (state_ == State::stable) return send_assignment(sender);
  if (request.member_id != leader_) return;

  for (const auto& [id, assignment] : request.assignments) {
    const auto found = members_.find(id);
    if (found == members_.end() || !found->second.assignment.empty()) continue;
    if (const auto charged = found->second.assignment_charge.set(assignment.size()); !charged) {
      sender.syncing.fail(charged.error().code);
      return begin_rebalance();
    }
    found->second.assignment = assignment;
  }

  enter(State::stable);
  for (auto& [id, member] : members_) {
    INVARIANT(!member.joining, "a JoinGroup still waits when generation {} becomes stable", generation_);
    send_assignment(member);
  }
}

Code ClassicGroup::heartbeat(const MemberClaim& claim) {
  if (const Code code = check(claim); code != Code::none) return code;
  members_.at(claim.member_id).heard_at_us = clock_.mono_us();
  return state_ == State::preparing ? Code::rebalance_in_progress : Code::none;
}

Code ClassicGroup::leave(const std::string& member_id, const std::optional<std::string>& instance_id) {
  if (invited_.erase(member_id) > 0) return Code::none;
  const std::string id = member_id.empty() ? resolve(member_id, instance_id) : member_id;
  if (const Code code = check_identity(id, instance_id); code != Code::none) return code;
  remove_if([leaving = &members_.at(id)](const Member& member) { return &member == leaving; });
  try_complete_join();
  return Code::none;
}

void ClassicGroup::expire() {
  const std::int64_t now_us = clock_.mono_us();
  std::erase_if(invited_, [&](const auto& one) { return one.second.expires_at_us <= now_us; });

  for (auto& [id, member] : members_) {
    // A member sends no heartbeats while its request waits here, so the wait keeps its session alive.
    if (member.joining || member.syncing) member.heard_at_us = now_us;
    if (member.joining.closed.stop_requested()) member.joining.fail(Code::not_coordinator);
    if (member.syncing.closed.stop_requested()) member.syncing.fail(Code::not_coordinator);
  }

  const bool sync_is_late = state_ == State::completing && now_us >= deadline_us_;
  remove_if([&](const Member& member) {
    return now_us >= member.heard_at_us + member.request.session_timeout_ms * kMsUs ||
           (sync_is_late && !member.syncing);
  });
  try_complete_join();
}

bool ClassicGroup::subscribes(const std::string& topic) const {
  return std::ranges::any_of(
      members_, [&](const auto& one) { return std::ranges::binary_search(one.second.topics, topic); });
}

std::string_view ClassicGroup::state() const {
  constexpr std::array kNames{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"};
  return kNames[static_cast<std::size_t>(state_)];
}

describe_groups_response::DescribedGroup ClassicGroup::describe() const {
  const bool stable = state_ == State::stable;
  describe_groups_response::DescribedGroup out{.group_state = std::string(state()),
                                               .protocol_type = protocol_type_,
                                               .protocol_data = stable ? protocol_ : ""};
  for (const auto& [id, member] : members_)
    out.members.push_back({id, member.request.group_instance_id, member.client.id, member.client.host,
                           stable ? metadata_of(member) : Bytes(), stable ? member.assignment : Bytes()});
  return out;
}

}  // namespace queen::kafka
