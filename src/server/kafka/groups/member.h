// What the members of all kinds of group have in common.
#pragma once

#include <functional>

#include "base/time_units.h"
#include "broker/quota/held_memory.h"
#include "kafka/protocol/messages.h"

namespace queen::kafka {

inline constexpr std::size_t kGroupMembersMax = 4096;

// Where the state of a group or a share session is charged.
struct MemberMemory {
  // The fixed charge for a member or a session, and for each entry of its lists. Strings are charged on top.
  static constexpr std::size_t kMemberBytes = 2048, kEntryBytes = 256;

  broker::HeldAccount& account;
  std::size_t bytes_max = SIZE_MAX;  // one response must be able to hold all of a group
  // Logs a refusal, because JoinGroup and SyncGroup have no field for its reason. May be empty.
  std::function<void(std::string_view reason)> warn{};
  std::size_t bytes = 0;
};

// Counts bytes in a MemberMemory, which outlives it. Not thread-safe.
class MemberCharge {
 public:
  explicit MemberCharge(MemberMemory& memory) : memory_(memory), held_(memory.account) {}
  MemberCharge(MemberCharge&&) noexcept = default;
  ~MemberCharge() { memory_.bytes -= held_.bytes(); }

  // Replaces the amount. Only growth can fail, and changes nothing then. Errors: group_max_size_reached;
  // coordinator_not_available, which clients retry, if the tenant or the node has no room at present.
  Reply<void> set(std::size_t bytes);

 private:
  MemberMemory& memory_;
  broker::HeldCharge held_;
};

// The sender of a request.
struct MemberClient {
  std::string id{}, host{};
};

// The member that a request claims to come from. It borrows from the request.
struct MemberClaim {
  const std::string& member_id;
  const std::optional<std::string>& instance_id;  // of a static member (KIP-345)
  std::int32_t epoch;                             // in a classic group, the generation

  // True for tools, and for consumers that assign partitions themselves.
  bool anonymous() const { return epoch < 0 && member_id.empty(); }
};

}  // namespace queen::kafka
