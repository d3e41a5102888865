#include "replica/raft/peers/peer_message.h"

#include <algorithm>

#include "machine/model/effects.h"
#include "replica/raft/log/entries.h"

namespace queen::replica {
namespace {

// Lists the fields of each struct once, for both the encoder and the decoder.
template <class Codec, class T>
void visit_fields(Codec& codec, T& value) {
  using Type = std::remove_const_t<T>;
  if constexpr (std::is_same_v<Type, RaftMessage>) {
    codec(value.kind, value.term, value.index, value.log_term, value.commit, value.commit_term, value.reject,
          value.reject_hint, value.transfer, value.read_round, value.entries);
  } else if constexpr (std::is_same_v<Type, LogEntry>) {
    codec(value.term, value.now_us, value.entry, value.touched, value.messages);
  } else if constexpr (std::is_same_v<Type, qlog::MessageToWrite>) {
    codec(value.log, value.pid, value.base_offset, value.count, value.created_at, value.compressed,
          value.hashes, value.payload);
  } else if constexpr (std::is_same_v<Type, Probe>) {
    codec(value.founding, value.nonce);
  } else if constexpr (std::is_same_v<Type, NodeInfo>) {
    codec(value.directory_id, value.membership, value.responds_to);
  } else if constexpr (std::is_same_v<Type, LeaderView>) {
    codec(value.term, value.last, value.commit, value.purge_floor, value.quorum_age_us, value.progress);
  } else if constexpr (std::is_same_v<Type, MemberProgress>) {
    codec(value.id, value.matched, value.last_ack_us, value.live, value.other_directory);
  } else if constexpr (std::is_same_v<Type, SnapshotOffer>) {
    codec(value.id, value.index, value.term, value.bytes);
  } else if constexpr (std::is_same_v<Type, SnapshotFailed>) {
    codec(value.id);
  } else if constexpr (std::is_same_v<Type, ChangeRequest>) {
    codec(value.id, value.timeout_us, value.change.kind, value.change.ids, value.change.raft_address,
          value.change.http_address, value.change.force);
  } else if constexpr (std::is_same_v<Type, ChangeResponse>) {
    codec(value.id, value.result.code, value.result.error, value.membership);
  } else if constexpr (std::is_same_v<Type, SnapshotData> || std::is_same_v<Type, BrokerData>) {
    codec(value.bytes);
  } else if constexpr (std::is_same_v<Type, Trouble>) {
    codec(value.faulty, value.volume_full);
  } else if constexpr (std::is_same_v<Type, RecordRequest>) {
    codec(value.id, value.log, value.first_seq, value.last_seq);
  } else if constexpr (std::is_same_v<Type, RecordResponse>) {
    codec(value.id, value.first_seq, value.committed, value.range.intact, value.range.next_seq,
          value.range.records);
  } else {
    static_assert(std::is_same_v<Type, PeerMessage>);
    codec(value.cluster_id, value.to_directory, value.wall_us, value.data_version_max, value.phase,
          value.body);
  }
}

class PeerEncoder {
 public:
  explicit PeerEncoder(Bytes& out) : out_(out) {}
  template <class... T>
  void operator()(const T&... values) {
    (put(values), ...);
  }

 private:
  template <class T>
  void put(const T& value) {
    if constexpr (std::is_same_v<T, bool> || std::is_enum_v<T>) {
      append_le(out_, static_cast<std::uint8_t>(value));
    } else if constexpr (std::is_integral_v<T>) {
      append_le(out_, value);
    } else {
      visit_fields(*this, value);
    }
  }
  template <class Tag>
  void put(const Id<Tag>& id) {
    put(id.value);
  }
  template <class T>
  void put(const std::vector<T>& values) {
    put(static_cast<std::uint32_t>(values.size()));
    for (const T& value : values) put(value);
  }
  void put(const std::optional<std::int64_t>& duration) { put(duration.value_or(-1)); }
  void put(const BytesView& bytes) { append_sized32(out_, bytes); }
  void put(const Bytes& bytes) { append_sized32(out_, bytes); }
  void put(const EntryPtr& entry) { put(*entry); }
  void put(const Membership& value) { put(value.members.empty() ? Bytes() : encode_membership(value)); }
  void put(const PeerMessage::Body& body) {
    put(static_cast<std::uint8_t>(body.index()));
    std::visit([this](const auto& value) { put(value); }, body);
  }

  Bytes& out_;
};

// Checks what the logs and recovery rely on.
bool is_writable(const LogEntry& entry) {
  const auto& touched = entry.touched;
  if (touched.empty() || std::ranges::adjacent_find(touched, std::greater_equal<>()) != touched.end())
    return false;
  const auto appends = machine::appends_of(entry.entry);
  const auto matches = [&](const machine::AppendRef& append, const qlog::MessageToWrite& message) {
    return append.pid == message.pid && append.base_offset == message.base_offset && message.count > 0 &&
           message.base_offset <= std::uint64_t{INT64_MAX} - message.count &&
           message.hashes.size() == message.count * machine::kHashBytes &&
           std::ranges::binary_search(touched, message.log);
  };
  return appends && std::ranges::equal(*appends, entry.messages, matches);
}

class PeerDecoder {
 public:
  explicit PeerDecoder(const std::shared_ptr<const Bytes>& bytes) : bytes_(bytes), reader_(*bytes) {}
  template <class... T>
  void operator()(T&... values) {
    (take(values), ...);
  }
  bool done() const { return reader_.done(); }

 private:
  template <class T>
  void take(T& value) {
    if constexpr (std::is_same_v<T, bool>) {
      value = reader_.boolean();
    } else if constexpr (std::is_enum_v<T>) {
      value = static_cast<T>(reader_.le<std::uint8_t>());
    } else if constexpr (std::is_integral_v<T>) {
      value = reader_.le<T>();
    } else {
      visit_fields(*this, value);
    }
  }
  template <class Tag>
  void take(Id<Tag>& id) {
    take(id.value);
  }
  // Does not reserve from the untrusted count.
  template <class T>
  void take(std::vector<T>& values) {
    for (auto count = reader_.le<std::uint32_t>(); count > 0 && reader_.ok(); --count)
      take(values.emplace_back());
  }
  void take(std::optional<std::int64_t>& duration) {
    if (const auto value = reader_.le<std::int64_t>(); value >= 0) duration = value;
  }
  void take(BytesView& bytes) { bytes = reader_.sized32(); }
  void take(Bytes& bytes) { bytes = reader_.sized32(); }
  void take(RaftMessage& message) {
    previous_index_ = &message.index;
    visit_fields(*this, message);
  }
  void take(EntryPtr& out) {
    auto entry = std::make_shared<LogEntry>();
    take(*entry);
    entry->index = EntryIndex{*previous_index_ + ++entries_};
    entry->owned.push_back(bytes_);
    if (!reader_.ok() || !is_writable(*entry) || !describe(*entry)) reader_.fail();
    out = std::move(entry);
  }
  void take(Membership& out) {
    const BytesView bytes = reader_.sized32();
    if (bytes.empty()) return;
    auto decoded = decode_membership(bytes);
    if (!decoded) return reader_.fail();
    out = std::move(*decoded);
  }
  void take(PeerMessage::Body& body) { take_alternative<0>(body, reader_.le<std::uint8_t>()); }
  template <std::size_t Index>
  void take_alternative(PeerMessage::Body& body, std::size_t index) {
    if constexpr (Index == std::variant_size_v<PeerMessage::Body>) {
      reader_.fail();
    } else if (index == Index) {
      take(body.emplace<Index>());
    } else {
      take_alternative<Index + 1>(body, index);
    }
  }

  const std::shared_ptr<const Bytes>& bytes_;
  ByteReader reader_;
  const std::uint64_t* previous_index_ = nullptr;  // RaftMessage::index, which precedes the entries
  std::uint64_t entries_ = 0;
};

// Times are added to clock readings, so they must be far from overflow.
constexpr std::int64_t kPeerTimeMaxUs = INT64_MAX / 4;
bool is_time(std::int64_t us) {
  return us >= 0 && us <= kPeerTimeMaxUs;
}

struct PeerBodyCheck {
  bool operator()(const RaftMessage& message) const {
    using enum RaftMessage::Kind;
    constexpr std::array kKinds = {append,        append_response, vote,
                                   vote_response, heartbeat,       heartbeat_response,
                                   timeout_now,   pre_vote,        pre_vote_response};
    return std::ranges::count(kKinds, message.kind) > 0 && message.term > 0 &&
           (message.kind == append || message.entries.empty());
  }
  bool operator()(const LeaderView& view) const {
    return is_time(view.quorum_age_us) && view.progress.size() <= kMembersMax &&
           std::ranges::all_of(view.progress,
                               [](const auto& member) { return is_time(member.last_ack_us.value_or(0)); });
  }
  bool operator()(const ChangeRequest& request) const {
    return is_time(request.timeout_us) && request.change.kind <= MemberChange::Kind::remove;
  }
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
  PeerEncoder{out}(message);
  return out;
}

Result<PeerMessage> decode_peer_message(const std::shared_ptr<const Bytes>& bytes) {
  PeerDecoder decoder(bytes);
  PeerMessage message;
  decoder(message);
  if (!decoder.done() || !is_time(message.wall_us) || message.phase > Phase::drained ||
      !std::visit(PeerBodyCheck{}, message.body))
    return Error{Errc::invalid, "the message is malformed or needs a newer build"};
  return message;
}

}  // namespace queen::replica
