// A group of Kafka's classic protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup, with static members
// (KIP-345, KIP-814) and the two-step join (KIP-394).
//
// The members must agree on who reads which partition, although they come and go. The broker does not decide
// that. In a rebalance it collects the members, makes one of them the group's leader, and passes on the
// assignment that the leader computes. The members of one completed join form a generation.
//
//          a member joins             all have joined,                the leader's
//                                     or the deadline passes          SyncGroup
//   empty ---------------> preparing -----------------------> completing --------> stable
//                              ^                                  |                  |
//                              +----------------------------------+------------------+
//                               a member is added or removed, or changes its protocols;
//                               or the leader of a stable group joins again
//
// Any state leads back to `empty` when the last member is removed. A JoinGroup waits during `preparing`, and
// a SyncGroup during `completing`. Members learn of a rebalance from the error code of their next heartbeat.
//
// The generation number rises on each entry to `completing`, and SyncGroup, Heartbeat and OffsetCommit must
// name the current one. Suppose that A reads partition 0 in generation 4, stalls, and is removed, and that
// generation 5 gives the partition to B. A may wake up and go on reading, but its commit is refused, so it
// cannot overwrite the offset of B. During `preparing` the number has not risen yet, so members can still
// commit the partitions that they are about to give up.
//
// A static member has an instance id that outlasts its process. When it restarts with the same topics, it
// gets a new member id and its old assignment without a rebalance, and the old member id is fenced.
#pragma once

#include <map>
#include <span>
#include <stop_token>

#include "base/clock.h"
#include "base/unique_function.h"
#include "kafka/groups/member.h"

namespace queen::kafka {

// Returns the sorted topics that a consumer subscribes to, or none for another protocol type, such as
// Connect's.
std::vector<std::string> subscribed_topics(const JoinGroupRequest& request);

// A request that may wait for other members. `respond` must not call the group.
template <class Response>
struct Waiter {
  UniqueFunction<void(Response)> respond{};
  std::stop_token closed{};

  explicit operator bool() const { return static_cast<bool>(respond); }
  // Both do nothing if no request waits.
  void send(Response response) {
    if (respond) std::exchange(respond, {})(std::move(response));
  }
  void fail(Code code) { send({.error_code = code}); }
};

// Not thread-safe. It does no I/O, and has no timer but expire().
class ClassicGroup {
 public:
  static constexpr std::int32_t kSessionMsMin = 1000, kSessionMsMax = 1'800'000;
  static constexpr std::size_t kProtocolsMax = 16, kProtocolNameBytesMax = 255;

  // The first rebalance waits until no member has joined for `initial_delay_us` (KIP-134).
  ClassicGroup(MemberMemory memory, Clock& clock, std::int64_t initial_delay_us)
      : memory_(std::move(memory)), clock_(clock), initial_delay_us_(initial_delay_us) {}
  // Tells waiting requests to find the coordinator again.
  ~ClassicGroup();

  struct Join {
    const JoinGroupRequest& request;
    std::int16_t version;
    std::string new_id;  // for a member that has none
    MemberClient client{};
    std::vector<std::string> topics = subscribed_topics(request);
  };
  void join(Join in, Waiter<JoinGroupResponse> waiter);
  void sync(const SyncGroupRequest& request, Waiter<SyncGroupResponse> waiter);
  Code heartbeat(const MemberClaim& claim);
  // A static member may be named by its instance id alone.
  Code leave(const std::string& member_id, const std::optional<std::string>& instance_id);
  // Removes members that have timed out, and ends a rebalance that is due.
  void expire();

  // Checks that `claim` names a member of the current generation.
  Code check(const MemberClaim& claim) const;
  bool awaits_assignment() const { return state_ == State::completing; }
  bool has_members() const { return !members_.empty(); }
  bool unused() const { return members_.empty() && invited_.empty(); }
  bool subscribes(const std::string& topic) const;
  // The member must exist.
  std::span<const std::string> topics_of(const std::string& member_id) const {
    return members_.at(member_id).topics;
  }
  std::string_view state() const;
  const std::string& protocol_type() const { return protocol_type_; }
  describe_groups_response::DescribedGroup describe() const;

 private:
  enum class State : std::uint8_t { empty, preparing, completing, stable };
  struct Member {
    MemberCharge charge, assignment_charge;
    JoinGroupRequest request{};  // the member's latest
    MemberClient client{};
    std::vector<std::string> topics{};
    Bytes assignment{};
    std::int64_t heard_at_us = 0;
    Waiter<JoinGroupResponse> joining{};
    Waiter<SyncGroupResponse> syncing{};
  };
  using Members = std::map<std::string, Member>;  // by member id
  // Who has sent a JoinGroup.
  enum class Joiner : std::uint8_t {
    new_member,
    known_member,
    restarted_member,  // a static member with a new member id
  };
  // A client that has been given a member id, and has yet to join with it.
  struct Invited {
    MemberCharge charge;
    std::int64_t expires_at_us;
  };

  // Returns the member that holds the instance id if there is one, and otherwise `member_id`.
  std::string resolve(const std::string& member_id, const std::optional<std::string>& instance_id) const;
  Code check_identity(const std::string& member_id, const std::optional<std::string>& instance_id) const;
  Code check_join(const JoinGroupRequest& request, const std::string& known_id) const;
  bool all_support(const std::string& protocol, const std::string& except = {}) const;
  std::string elect_protocol() const;
  JoinGroupResponse invite(const Join& in);
  Reply<Joiner> admit(const Join& in, const std::string& known_id, const std::string& id);
  void replace(const std::string& old_id, const std::string& new_id);
  void record_join(Member& member, Join& in);
  std::optional<JoinGroupResponse> rejoin_generation(const std::string& id, Joiner joiner,
                                                     std::int16_t version,
                                                     const std::string& old_leader) const;
  void enter(State next);
  template <class Predicate>
  void remove_if(Predicate predicate);
  void begin_rebalance();
  void try_complete_join();
  std::int64_t rebalance_deadline_us() const;
  JoinGroupResponse joined(const std::string& member_id, const std::string& leader) const;
  const Bytes& metadata_of(const Member& member) const;
  void send_assignment(Member& member);

  MemberMemory memory_;
  Clock& clock_;
  const std::int64_t initial_delay_us_;
  Members members_;
  std::map<std::string, Invited> invited_;
  State state_ = State::empty;
  std::int32_t generation_ = 0;
  std::string protocol_type_, protocol_, leader_;
  std::int64_t delayed_until_us_ = 0;  // the first rebalance waits for more members until then
  std::int64_t deadline_us_ = 0;       // when `preparing` or `completing` stops waiting for members
};

}  // namespace queen::kafka
