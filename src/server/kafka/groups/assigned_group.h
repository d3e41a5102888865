// A group whose partitions the broker assigns through heartbeats: a consumer group (KIP-848) or a share group
// (KIP-932).
//
// A partition of a consumer group must have one reader at a time, but a change of members should not stop
// those whose partitions stay. So there is no step in which all members take part. A change of members or
// topics raises the group's epoch and gives each member a target set of partitions. Each member then moves
// towards its target in its own heartbeats, by two rules:
//
// 1. A member reaches the group's epoch only after it has reported that it no longer owns the partitions
//    outside its target. If it takes longer than its rebalance timeout, it is removed.
// 2. A member gets a partition of its target only when no other member has it assigned or is revoking it.
//
// For example, B joins while A has the partitions 0 and 1 in epoch 1:
//
//   heartbeat        response           held afterwards
//   B joins          epoch 2, {}        0 and 1 by A; the targets are now A {1} and B {0}
//   A owns {0, 1}    epoch 1, {1}       0 and 1 by A, which is revoking 0
//   A owns {1}       epoch 2            1 by A
//   B owns {}        epoch 2, {0}       0 by B, 1 by A
//
// If B got partition 0 in the first step, it would start at the committed offset while A was still processing
// later records. A member that has been removed may still be reading, but check() refuses its commits.
//
// A share group uses only the membership. Its members read the same partitions, and leases keep them apart.
#pragma once

#include <map>

#include "base/clock.h"
#include "base/function_ref.h"
#include "kafka/groups/assignor.h"
#include "kafka/groups/member.h"

namespace queen::kafka {

// In a share group, every member gets partition 0 of its topics, which stands for all of the queue.
enum class Sharing : bool { exclusive, shared };

struct TopicSubscription {
  std::vector<std::string> names{};
  std::string regex{};  // empty = none
};

struct SubscribedTopic {
  std::string name;
  std::int32_t partitions = 0;
  bool operator==(const SubscribedTopic&) const = default;
};
using SubscribedTopics = std::map<Uuid, SubscribedTopic>;

// Not thread-safe. It does no I/O, and has no timer but expire().
class AssignedGroup {
 public:
  // Limits the number of partitions plus the number of topics of each member, and so the assignor's time.
  static constexpr std::size_t kAssignmentSizeMax = 100'000;
  // librdkafka 2.16 reads the member id of a response as a C string. The epoch follows the id, so its most
  // significant byte must be 0 to end that string. Epochs wrap around to 1 after this value.
  static constexpr std::int32_t kEpochMax = (1 << 24) - 1;

  // The group's first epoch is the one after `last_epoch`.
  AssignedGroup(MemberMemory memory, Clock& clock, Sharing sharing, std::int32_t last_epoch)
      : memory_(std::move(memory)), clock_(clock), sharing_(sharing), epoch_(last_epoch) {}

  struct Heartbeat {
    const ConsumerGroupHeartbeatRequest& request;  // with a member id
    FunctionRef<Reply<SubscribedTopics>(const TopicSubscription&)> find_topics;
    std::int32_t session_ms, interval_ms;
    MemberClient client{};
    // The sender has grants, which may hide topics that earlier heartbeats found, so they are looked up
    // again.
    bool restricted = false;
  };
  // A member whose subscription is refused is removed.
  Reply<ConsumerGroupHeartbeatResponse> heartbeat(const Heartbeat& in);
  // Removes a member for an administrator. A static member may be named by its instance id alone.
  Code leave(const std::string& member_id, const std::optional<std::string>& instance_id);
  // Removes members whose session has ended, or which have not revoked partitions in time.
  void expire();

  // Checks that a member may commit offsets. An earlier epoch is accepted if the member has held all of
  // `partitions` since then (KIP-1251).
  Code check(const MemberClaim& claim, std::span<const TopicPartition> partitions) const;
  Sharing sharing() const { return sharing_; }
  bool has_members() const { return !members_.empty(); }
  bool unused() const { return members_.empty(); }
  // Empty if there is no such member.
  std::string regex_of(const std::string& member_id) const {
    const auto found = members_.find(member_id);
    return found != members_.end() ? found->second.profile.subscription.regex : "";
  }
  bool subscribes(const Uuid& topic) const;
  std::string_view state() const;
  consumer_group_describe_response::DescribedGroup describe() const;

 private:
  // The fields that a member has sent in its heartbeats, and omits as long as they do not change.
  struct Profile {
    MemberClient client{};
    std::optional<std::string> instance_id{}, rack_id{}, assignor{};
    TopicSubscription subscription{};
    std::int32_t rebalance_timeout_ms = 0;

    std::size_t bytes() const;
  };
  struct Member {
    MemberCharge charge;
    Profile profile{};
    SubscribedTopics topics{};
    std::int32_t epoch = 0, previous_epoch = 0;
    PartitionSet target{};    // what the assignor has chosen for the group's epoch
    PartitionSet assigned{};  // what the member has been told to read
    PartitionSet revoking{};  // what the member has been told to give up, and may still be reading
    std::int64_t expires_at_us = 0, revoke_by_us = 0, refresh_at_us = 0;
  };
  using Members = std::map<std::string, Member>;
  using Owned = std::optional<PartitionSet>;  // as a heartbeat reports it; nullopt if it is unchanged

  Members::iterator find_member(const std::string& member_id, const std::optional<std::string>& instance_id);
  Reply<Members::iterator> admit(const ConsumerGroupHeartbeatRequest& request);
  Reply<Members::iterator> identify(const ConsumerGroupHeartbeatRequest& request, const Owned& owned);
  Reply<void> update(Member& member, const Heartbeat& in);
  Reply<void> assign();
  std::vector<PartitionSet> compute_targets(std::span<Member* const> members,
                                            std::span<const AssignableTopic> topics) const;
  bool reconcile(Member& member, const Owned& owned);
  bool settled(const Member& member) const;
  void release(PartitionSet& partitions);
  Members::iterator remove(Members::iterator member);
  std::string_view assignor() const;

  MemberMemory memory_;
  Clock& clock_;
  const Sharing sharing_;
  std::int32_t epoch_;
  bool outdated_ = false;  // the next heartbeat computes new targets
  Members members_;
  // Each partition that a member has in `assigned` or `revoking`, with the epoch in which the member got it.
  // Empty in a share group.
  std::map<TopicPartition, std::int32_t> held_;
  MemberCharge partitions_charge_{memory_};
};

}  // namespace queen::kafka
