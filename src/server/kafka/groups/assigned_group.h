// A group whose partitions the broker assigns through heartbeats: a consumer group (KIP-848) or a share group
// (KIP-932).
//
// A change of members or topics raises the group's epoch and gives each member a new target. A member reaches
// that epoch once it has revoked what is not in its target, and gets a partition once nobody else holds it.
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
  // Of the partitions plus each member's topics. It bounds the time of the assignor.
  static constexpr std::size_t kAssignmentSizeMax = 100'000;
  // librdkafka 2.16 reads the member id of a response as a C string, which the first byte of the epoch must
  // end.
  static constexpr std::int32_t kEpochMax = (1 << 24) - 1;

  // Its epochs follow `last_epoch`.
  AssignedGroup(MemberMemory memory, Clock& clock, Sharing sharing, std::int32_t last_epoch)
      : memory_(std::move(memory)), clock_(clock), sharing_(sharing), epoch_(last_epoch) {}

  struct Heartbeat {
    const ConsumerGroupHeartbeatRequest& request;  // with a member id
    FunctionRef<Reply<SubscribedTopics>(const TopicSubscription&)> find_topics;
    std::int32_t session_ms, interval_ms;
    MemberClient client{};
    bool restricted = false;  // the sender has grants, so it may not see the topics that were found before
  };
  // A member whose subscription is refused is removed.
  Reply<ConsumerGroupHeartbeatResponse> heartbeat(const Heartbeat& in);
  // Removes a member for an administrator. A static member may be named by its instance id alone.
  Code leave(const std::string& member_id, const std::optional<std::string>& instance_id);
  // Removes members whose session has ended, or which have not revoked partitions in time.
  void expire();

  // An earlier epoch is accepted if the member has held all of `partitions` since then (KIP-1251).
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
  // What a member has told, and need not repeat.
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
    PartitionSet target{}, assigned{}, revoking{};
    std::int64_t expires_at_us = 0, revoke_by_us = 0, refresh_at_us = 0;
  };
  using Members = std::map<std::string, Member>;
  using Owned = std::optional<PartitionSet>;  // as a heartbeat reports it; nullopt if it is unchanged

  Members::iterator find_member(const std::string& member_id, const std::optional<std::string>& instance_id);
  Reply<Members::iterator> admit(const ConsumerGroupHeartbeatRequest& request);
  Reply<Members::iterator> identify(const ConsumerGroupHeartbeatRequest& request, const Owned& owned);
  Reply<void> update(Member& member, const Heartbeat& in);
  Reply<void> assign();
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
  // What is assigned or being revoked, with the epoch in which its holder got it. Empty in a share group.
  std::map<TopicPartition, std::int32_t> held_;
  MemberCharge partitions_charge_{memory_};
};

}  // namespace queen::kafka
