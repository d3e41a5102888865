#include "replica/raft/peers/peer_message.h"

#include <algorithm>

#include "replica/raft/log/entries.h"
#include "wire/binary.h"

namespace queen::replica {
namespace {

struct PeerFormat {
  // Set only for decoding: the input bytes, and the message that is being filled from them.
  const std::shared_ptr<const Bytes>* input = nullptr;
  const PeerMessage* decoded = nullptr;

  static void layout(auto& io, wire::Is<LogEntry> auto& entry) {
    io(entry.term, entry.now_us, entry.entry, entry.touched, entry.messages);
  }
  static void layout(auto& io, wire::Is<qlog::MessageToWrite> auto& message) {
    io(message.log, message.pid, message.base_offset, message.count, message.created_at, message.compressed,
       message.hashes, message.payload);
  }
  static void layout(auto& io, wire::Is<qlog::RecordRange> auto& range) {
    io(range.intact, range.next_seq, range.records);
  }

  static void write(auto& out, const EntryPtr& entry) { out(*entry); }
  void read(auto& in, EntryPtr& last_entry) const {
    const auto& append = std::get<RaftMessage>(decoded->body);
    auto entry = std::make_shared<LogEntry>();
    in(*entry);
    entry->index = EntryIndex{append.index + append.entries.size()};
    entry->owned.push_back(*input);
    in.require(in.ok() && is_writable(*entry) && describe(*entry));
    last_entry = std::move(entry);
  }

  // Encodes an optional duration, with -1 for nullopt.
  static void write(auto& out, const std::optional<std::int64_t>& duration) { out(duration.value_or(-1)); }
  static void read(auto& in, std::optional<std::int64_t>& duration) {
    in(duration.emplace());
    if (*duration < 0) duration.reset();
  }

  static void write(auto& out, const Membership& membership) {
    out(membership.members.empty() ? Bytes() : encode_membership(membership));
  }
  static void read(auto& in, Membership& membership) {
    const BytesView bytes = in.bytes().sized32();
    if (bytes.empty()) return;
    auto valid = decode_membership(bytes);
    in.require(valid.has_value());
    if (valid) membership = *std::move(valid);
  }
};

// The largest time that is accepted from another node. Such times are added to clock readings, so they must
// be far from overflow.
constexpr std::int64_t kPeerTimeMaxUs = INT64_MAX / 4;
bool is_time(std::int64_t us) {
  return us >= 0 && us <= kPeerTimeMaxUs;
}

struct PeerBodyCheck {
  bool operator()(const RaftMessage& message) const {
    return message.term > 0 && (message.kind == RaftMessage::Kind::append || message.entries.empty());
  }
  bool operator()(const LeaderView& view) const {
    return is_time(view.quorum_age_us) && view.progress.size() <= kMembersMax &&
           std::ranges::all_of(view.progress,
                               [](const auto& member) { return is_time(member.last_ack_us.value_or(0)); });
  }
  bool operator()(const ChangeRequest& request) const { return is_time(request.timeout_us); }
  bool operator()(const auto&) const { return true; }
};

std::size_t payload_bytes_of(const PeerMessage::Body& body) {
  std::size_t bytes = 0;
  if (const auto* raft = std::get_if<RaftMessage>(&body))
    for (const auto& entry : raft->entries)
      bytes += 64 + entry->bytes + 8 * entry->touched.size() + 48 * entry->messages.size();
  return bytes;
}

}  // namespace

Bytes encode_peer_message(const PeerMessage& message) {
  Bytes out;
  out.reserve(128 + payload_bytes_of(message.body));
  wire::append_binary<PeerFormat>(out, message);
  return out;
}

Result<PeerMessage> decode_peer_message(const std::shared_ptr<const Bytes>& bytes) {
  PeerMessage message;
  if (!wire::read_binary(*bytes, message, PeerFormat{&bytes, &message}) || !is_time(message.wall_us) ||
      !std::visit(PeerBodyCheck{}, message.body))
    return Error{Errc::invalid, "the message is malformed or needs a newer build"};
  return message;
}

}  // namespace queen::replica
