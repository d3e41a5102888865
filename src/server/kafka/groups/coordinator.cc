#include "kafka/groups/coordinator.h"

#include <fmt/format.h>

namespace queen::kafka {
namespace {

bool is_unused(const Coordinator::Group& group) {
  return std::visit([](const auto& typed) { return typed.unused(); }, group);
}

// Limits a group to what one response can hold. The leader's JoinGroup response and the description of a
// group each hold the whole group twice: as a copy, and encoded.
MemberMemory within_one_response(MemberMemory memory, const Call& call) {
  memory.bytes_max = std::min<std::size_t>(memory.bytes_max, call.memory.bytes_max() / 4);
  return memory;
}

}  // namespace

Coordinator::Tenant& Coordinator::tenant(const Call& call) {
  if (call.term > term_) {
    drop_members();
    term_ = call.term;
  }

  if (const auto found = tenants_.find(call.tenant); found != tenants_.end()) return found->second;
  const auto account = context_.broker.admin().held_memory().account(call.tenant);
  return tenants_.emplace(call.tenant, Tenant{account, account->purges, context_.clock.wall_us()})
      .first->second;
}

MemberMemory Coordinator::memory_for(const Tenant& owner, const std::string& group) const {
  broker::HeldAccount& account = *owner.account;
  const auto warn = [this, &account, group](std::string_view reason) {
    context_.warn("member_rejected", {{"tenant", account.tenant}, {"group", group}, {"reason", reason}});
  };
  return {account, static_cast<std::size_t>(account.memory.consumer_bytes_max() / 8), warn};
}

void Coordinator::drop_if_unused(const Call& call, const std::string& group) {
  auto& groups = tenant(call).groups;
  if (const auto found = groups.find(group); found != groups.end() && is_unused(found->second))
    groups.erase(found);
}

Coordinator::Group* Coordinator::find(const Call& call, const std::string& group) {
  auto& groups = tenant(call).groups;
  const auto found = groups.find(group);
  const auto has_members = [](const auto& typed) { return typed.has_members(); };
  return found != groups.end() && std::visit(has_members, found->second) ? &found->second : nullptr;
}

ClassicGroup* Coordinator::open_classic(const Call& call, const std::string& group) {
  if (Group* found = find(call, group)) return std::get_if<ClassicGroup>(found);

  Tenant& owner = tenant(call);
  const auto empty = owner.groups.find(group);
  if (empty != owner.groups.end() && !std::holds_alternative<ClassicGroup>(empty->second))
    owner.groups.erase(empty);
  const auto added = owner.groups.try_emplace(group, std::in_place_type<ClassicGroup>,
                                              within_one_response(memory_for(owner, group), call),
                                              context_.clock, context_.settings.group_initial_delay_us);
  return std::get_if<ClassicGroup>(&added.first->second);
}

AssignedGroup* Coordinator::open_assigned(const Call& call, const std::string& group, Sharing sharing) {
  if (Group* found = find(call, group)) {
    auto* assigned = std::get_if<AssignedGroup>(found);
    return assigned != nullptr && assigned->sharing() == sharing ? assigned : nullptr;
  }

  // The first epoch is random, because the members of such a group keep their ids when they join a new Raft
  // leader. If epochs started at 1, a commit for the partitions that a member had under an earlier leader
  // would look current.
  const auto last_epoch = static_cast<std::int32_t>(context_.random.next() % (AssignedGroup::kEpochMax / 2));
  Tenant& owner = tenant(call);
  owner.groups.erase(group);
  const auto added = owner.groups.try_emplace(group, std::in_place_type<AssignedGroup>,
                                              within_one_response(memory_for(owner, group), call),
                                              context_.clock, sharing, last_epoch);
  return std::get_if<AssignedGroup>(&added.first->second);
}

// Share sessions stay, because any node can pop and acknowledge.
void Coordinator::drop_members() {
  for (auto& [name, owner] : tenants_) owner.groups.clear();
}

Task<void> Coordinator::run(Job& job) {
  constexpr std::int64_t kSweepIntervalUs = 200 * kMsUs;
  while (true) {
    co_await job.rest(kSweepIntervalUs);
    sweep();
  }
}

void Coordinator::sweep() {
  if (context_.leading_term() != term_) drop_members();

  const std::int64_t now_us = context_.clock.mono_us();
  for (auto& [name, owner] : tenants_) {
    for (auto& [id, group] : owner.groups) std::visit([](auto& typed) { typed.expire(); }, group);
    std::erase_if(owner.groups, [](const auto& one) { return is_unused(one.second); });
    std::erase_if(owner.sessions, [&](const auto& one) { return one.second.expired(now_us); });
  }

  std::erase_if(tenants_, [](const auto& one) {
    const Tenant& owner = one.second;
    return owner.account->purges != owner.purges || (owner.groups.empty() && owner.sessions.empty());
  });
}

Reply<void> check_group_id(std::string_view group) {
  constexpr std::size_t kBytesMax = 255;
  if (!group.empty() && group.size() <= kBytesMax && group.find('\0') == group.npos &&
      group != machine::kQueueMode)
    return {};
  return Failure{Code::invalid_group_id,
                 fmt::format("group.id must have 1 to {} bytes and no NUL, and must not be {}", kBytesMax,
                             machine::kQueueMode)};
}

Task<query::OffsetReads::Groups> stored_groups(const Call& call) {
  co_await resume_on(call.broker().admin());
  auto groups = call.offsets().groups();

  constexpr std::size_t kGroupBytes = 256;  // also covers the group's entry in the caller's set of names
  for (const auto& [id, group] : groups) {
    call.memory.charge(kGroupBytes + 2 * id.size());
    for (const std::string& topic : group.topics) call.memory.charge(sizeof(std::string) + topic.size());
  }

  co_await resume_on(call.context.executor);
  co_return groups;
}

}  // namespace queen::kafka
