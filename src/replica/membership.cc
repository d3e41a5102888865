#include "replica/membership.h"

#include <algorithm>

namespace queen::replica {
namespace {

constexpr std::uint8_t kMembershipVersion = 1;

bool is_valid(const Membership& membership) {
  NodeId previous;
  for (const Member& member : membership.members) {
    if (member.id <= previous || member.directory_id == 0) return false;
    if (std::max(member.raft_address.size(), member.http_address.size()) > kAddressBytesMax) return false;
    previous = member.id;
  }
  return membership.index.value > 0 && membership.voters() > 0 && membership.members.size() <= kMembersMax;
}

}  // namespace

const Member* Membership::find(NodeId id) const {
  const auto found = std::ranges::find(members, id, &Member::id);
  return found == members.end() ? nullptr : &*found;
}

bool Membership::is_voter(NodeId id) const {
  const Member* member = find(id);
  return member != nullptr && member->voter;
}

std::size_t Membership::voters() const {
  return static_cast<std::size_t>(std::ranges::count(members, true, &Member::voter));
}

Bytes encode_membership(const Membership& membership) {
  Bytes out;
  append_le(out, kMembershipVersion);
  append_le(out, membership.index.value);
  append_le(out, membership.cluster_id);
  append_le(out, membership.data_version);
  append_le(out, static_cast<std::uint8_t>(membership.members.size()));
  for (const Member& member : membership.members) {
    append_le(out, member.id.value);
    append_le(out, static_cast<std::uint8_t>(member.voter));
    append_le(out, member.directory_id);
    append_sized16(out, member.raft_address);
    append_sized16(out, member.http_address);
  }
  return out;
}

Result<Membership> decode_membership(BytesView bytes) {
  ByteReader reader(bytes);
  if (reader.le<std::uint8_t>() != kMembershipVersion) reader.fail();
  Membership out;
  out.index.value = reader.le<std::uint64_t>();
  out.cluster_id = reader.le<std::uint64_t>();
  out.data_version = reader.le<std::uint32_t>();
  out.members.resize(reader.le<std::uint8_t>());
  for (Member& member : out.members) {
    member.id.value = reader.le<std::uint64_t>();
    member.voter = reader.boolean();
    member.directory_id = reader.le<std::uint64_t>();
    member.raft_address = reader.sized16();
    member.http_address = reader.sized16();
  }
  if (!reader.done() || !is_valid(out)) return Error{Errc::corrupt, "the membership is malformed"};
  return out;
}

}  // namespace queen::replica
