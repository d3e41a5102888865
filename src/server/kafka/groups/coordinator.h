// Keeps the members of groups, and the sessions of share consumers. None of it is replicated: a new leader
// starts without members, and clients join again. Committed offsets and leases are in the store.
#pragma once

#include <fmt/format.h>

#include <variant>

#include "kafka/call.h"
#include "kafka/groups/assigned_group.h"
#include "kafka/groups/classic_group.h"
#include "kafka/share/share_session.h"
#include "query/state/offset_reads.h"

namespace queen::kafka {

// Use it only on Context::executor. What it returns is valid until the caller next waits.
class Coordinator {
 public:
  using Group = std::variant<ClassicGroup, AssignedGroup>;
  struct Tenant {
    std::shared_ptr<broker::HeldAccount> account;
    std::uint64_t purges;  // of the account, when this was created
    // Numbers the deliveries to share consumers. It starts at the time in microseconds, so that an
    // acknowledgement for another node or an earlier process does not match a delivery of this one.
    std::int64_t next_delivery;
    std::map<std::string, Group> groups{};
    // By group, member and sender, because others in the group can learn a member id.
    std::map<std::array<std::string, 3>, ShareSession> sessions{};
  };

  explicit Coordinator(Context& context) : context_(context) {}
  // The job that expires members and sessions.
  Task<void> run(Job& job);

  Tenant& tenant(const Call& call);
  // Both return null unless the group has members, and the second unless it is of that type.
  Group* find(const Call& call, const std::string& group);
  template <class Type>
  Type* find(const Call& call, const std::string& group) {
    return std::get_if<Type>(find(call, group));
  }

  // Return the group that a member wants to join, or null if it has members of another protocol.
  ClassicGroup* open_classic(const Call& call, const std::string& group);
  AssignedGroup* open_assigned(const Call& call, const std::string& group, Sharing sharing);
  // Call it after a join, so that a refused one leaves nothing that is not charged.
  void drop_if_unused(const Call& call, const std::string& group);
  // Returns where to charge a new group or session.
  MemberMemory memory_for(const Tenant& owner, const std::string& group) const;

 private:
  void drop_members();
  void sweep();

  Context& context_;
  std::uint64_t term_ = 0;  // in which the members have joined
  std::map<std::string, Tenant> tenants_;
};

// Errors: invalid_group_id.
Reply<void> check_group_id(std::string_view group);
// Checks the range of an offset to commit, and the size of its metadata.
Code check_offset(std::int64_t offset, std::string_view metadata);
// All other writes wait while the offsets of a request are planned. A topic without any counts as one.
bool has_too_many_offsets(const Call& call, const auto& request) {
  constexpr std::size_t kOffsetsMax = machine::kTopicPartitionsMax;
  std::size_t count = 0;
  for (const auto& topic : request.topics) count += std::max<std::size_t>(topic.partitions.size(), 1);
  if (count > kOffsetsMax)
    call.warn(fmt::format("the request has {} offsets and the limit is {}; split it", count, kOffsetsMax));
  return count > kOffsetsMax;
}
// Fails the response to a commit. As in Kafka, the refusal of a topic takes precedence.
auto failed_commit(Call& call, auto response, Code code) {
  for (auto& topic : response.topics)
    for (auto& partition : topic.partitions)
      if (partition.error_code != Code::topic_authorization_failed) partition.error_code = code;
  call.report.error = code;
  return response;
}
// Checks that the sender may commit for the group (KIP-447). Call it on Context::executor, and submit the
// command before waiting for anything, with Command::leader_term set, so that no rebalance comes between.
Code check_transactional_commit(Call& call, const TxnOffsetCommitRequest& request);

// Returns how operators see the sender. It borrows from the call.
broker::ConsumerView consumer_of(const Call& call);
// Reads the tenant's stored groups on an admin thread, charges them, and continues on Context::executor.
Task<query::OffsetReads::Groups> stored_groups(const Call& call);

}  // namespace queen::kafka
