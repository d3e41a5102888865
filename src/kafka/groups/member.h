// What the members of all kinds of group have in common.
#pragma once

#include <utility>

#include "base/time_units.h"
#include "kafka/protocol/messages.h"

namespace queen::kafka {

inline constexpr std::size_t kGroupMembersMax = 4096;

// The memory of one tenant's members and share sessions, which are not in the store. Not thread-safe.
struct MemberMemory {
  static constexpr std::size_t kTenantBytesMax = 64 << 20, kTotalBytesMax = 256 << 20;
  // What a member or session costs besides its lists, and an entry of a list besides its text.
  static constexpr std::size_t kMemberBytes = 2048, kEntryBytes = 256;

  std::size_t& total_bytes;  // of all tenants
  std::size_t bytes = 0;
};

// Counts bytes in a MemberMemory, which outlives it.
class MemberCharge {
 public:
  explicit MemberCharge(MemberMemory& memory) : memory_(memory) {}
  MemberCharge(MemberCharge&& other) noexcept
      : memory_(other.memory_), bytes_(std::exchange(other.bytes_, 0)) {}
  ~MemberCharge() { set(0); }

  // Returns false, and changes nothing, if that exceeds a limit.
  bool set(std::size_t bytes) {
    const std::size_t tenant = memory_.bytes - bytes_ + bytes, total = memory_.total_bytes - bytes_ + bytes;
    if (tenant > MemberMemory::kTenantBytesMax || total > MemberMemory::kTotalBytesMax) return false;
    memory_.bytes = tenant;
    memory_.total_bytes = total;
    bytes_ = bytes;
    return true;
  }

 private:
  MemberMemory& memory_;
  std::size_t bytes_ = 0;
};

// The sender of a request.
struct MemberClient {
  std::string id{}, host{};
};

// Who a request claims to be. It borrows from the request.
struct MemberClaim {
  const std::string& member_id;
  const std::optional<std::string>& instance_id;  // of a static member (KIP-345)
  std::int32_t epoch;                             // in a classic group, the generation

  // True for tools, and for consumers that assign partitions themselves.
  bool anonymous() const { return epoch < 0 && member_id.empty(); }
};

}  // namespace queen::kafka
