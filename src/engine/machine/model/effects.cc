// Encodes and decodes log entries (docs/formats/entry.md). The entry digest uses the same encoding without
// the payload lengths.
#include "machine/model/effects.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "wire/binary.h"

namespace queen::machine {

// These lists give the fields that are encoded in a log entry for each kind of effect, in order. EffectFormat
// overrides the layout of a few kinds.
BOOST_DESCRIBE_STRUCT(Noop, (), ())
BOOST_DESCRIBE_STRUCT(QueueUpsert, (), (tenant, queue, row))
BOOST_DESCRIBE_STRUCT(QueueDelete, (), (tenant, queue))
BOOST_DESCRIBE_STRUCT(GroupUpsert, (), (tenant, queue, group, row))
BOOST_DESCRIBE_STRUCT(GroupDelete, (), (tenant, queue, group))
BOOST_DESCRIBE_STRUCT(PartitionCreate, (), (pid, uuid, tenant, queue, partition, created_at))
BOOST_DESCRIBE_STRUCT(PartitionDelete, (), (pid))
BOOST_DESCRIBE_STRUCT(CursorSet, (), (pid, group, row, failed_delta))
BOOST_DESCRIBE_STRUCT(CursorDelete, (), (pid, group))
BOOST_DESCRIBE_STRUCT(DlqInsert, (), (dlq_id, tenant, queue, row))
BOOST_DESCRIBE_STRUCT(DlqDelete, (), (tenant, queue, dlq_id))
BOOST_DESCRIBE_STRUCT(RedriveSet, (), (key, row))
BOOST_DESCRIBE_STRUCT(RedrivenInsert, (), (pid, group, offset, row))
BOOST_DESCRIBE_STRUCT(RedrivenDelete, (), (pid, group, first, last))
BOOST_DESCRIBE_STRUCT(PartitionStartSet, (),
                      (pid, log_start, txns_start, rows_start, retained_bytes, oldest_live_at,
                       dead_letters_max))
BOOST_DESCRIBE_STRUCT(KvPut, (), (tenant, ns, key, row))
BOOST_DESCRIBE_STRUCT(KvDelete, (), (tenant, ns, key))
BOOST_DESCRIBE_STRUCT(GarbageAdd, (), (queue_uuid, deleted_at, pids))
BOOST_DESCRIBE_STRUCT(DeleteChunk, (), (limit, pids))
BOOST_DESCRIBE_STRUCT(TraceAppend, (), (tenant, pid, transaction_id, row))
BOOST_DESCRIBE_STRUCT(TraceExpire, (), (cutoff, limit))
BOOST_DESCRIBE_STRUCT(TraceDelete, (), (key))
BOOST_DESCRIBE_STRUCT(ErasureSet, (), (key, row))
BOOST_DESCRIBE_STRUCT(TimerUpsert, (), (tenant, queue, key, row))
BOOST_DESCRIBE_STRUCT(TimerDelete, (), (tenant, queue, key))
BOOST_DESCRIBE_STRUCT(TimerAdvance, (), (tenant, queue, key, deliver_at, message_id))
BOOST_DESCRIBE_STRUCT(TimerBackoff, (), (tenant, queue, key, visible_at, attempts, last_error, updated_at))
BOOST_DESCRIBE_STRUCT(StreamsQueryUpsert, (), (tenant, id, row))
BOOST_DESCRIBE_STRUCT(StreamsStatePut, (), (id, pid, key, row))
BOOST_DESCRIBE_STRUCT(StreamsStateDelete, (), (id, pid, key))
BOOST_DESCRIBE_STRUCT(FlagSet, (), (name, value))
BOOST_DESCRIBE_STRUCT(QuotaSet, (), (kind, tenant, row))
BOOST_DESCRIBE_STRUCT(EphemeralConfigSet, (), (tenant, queue, row))
BOOST_DESCRIBE_STRUCT(EphemeralConfigDelete, (), (tenant, queue))
BOOST_DESCRIBE_STRUCT(TopicSet, (), (tenant, queue, row))
BOOST_DESCRIBE_STRUCT(SequenceSet, (), (key, row))
BOOST_DESCRIBE_STRUCT(TransactorSet, (), (key, row))
BOOST_DESCRIBE_STRUCT(StagedInsert, (), (key, row))
BOOST_DESCRIBE_STRUCT(BaseSet, (), (pid, row, allocates))
BOOST_DESCRIBE_STRUCT(BlockAppend, (), (chain, offset, pid))
BOOST_DESCRIBE_STRUCT(TimeRangeSet, (), (pid, range))
BOOST_DESCRIBE_STRUCT(CountsAdd, (), (tenant, queue, dropped, removed_dead_letters))
BOOST_DESCRIBE_STRUCT(GroupRateSet, (), (key, empty_at))
BOOST_DESCRIBE_STRUCT(RemnantSet, (), (key, row))
BOOST_DESCRIBE_STRUCT(MembershipSet, (), (membership, data_version))
BOOST_DESCRIBE_STRUCT(TenantPurge, (), (tenant, limit))

namespace {

constexpr std::uint16_t kFormat = 1;
constexpr std::size_t kBodyBytesMax = 256ULL << 20;
constexpr std::size_t kFrameBytes = 4 + 8;
constexpr std::size_t kEncodedCommandBytes = 16 + 4 + 4 + 2 + 2 + 4;
constexpr std::size_t kEffectHeadBytes = 2 + 2 + 4;
// A guess for reserving buffers; most encoded effects are smaller.
constexpr std::size_t kEffectBytesExpected = 256;
constexpr std::size_t kCommandCountAt = kFrameBytes + 2 + 4 + 8 + 8 + 8;
constexpr std::uint16_t kOutcomeNone = 0, kOutcomeRecorded = 1;
constexpr std::uint16_t kOutcomeRecordedVersion = 1;
constexpr std::uint32_t kRecordedOutcomeDataVersion = 7;
constexpr std::uint32_t kSkippedKvVersionsDataVersion = 20;

enum class PayloadLength : bool { omitted, written };

template <class Row>
concept StoreRow = requires { Row::kRowName; };

struct EffectFormat {
  PayloadLength payload_length = PayloadLength::written;
  std::uint16_t version = 0;  // the format version of the effect that is being decoded

  void layout(auto& io, wire::Is<Append> auto& append) const {
    io(append.pid, append.bucket, append.base_offset, append.count, append.created_at);
    io.raw(append.hashes, version == 2 ? AppendIds::kBatchBytes : append.count * kHashBytes);
    if (payload_length == PayloadLength::written) io(append.payload_bytes);
  }
  void layout(auto& io, wire::Is<SequenceSet> auto& effect) const {
    auto& key = effect.key;
    io(key.tenant, key.producer_id, key.topic, key.partition, effect.row);
    if (version >= 3 || !key.sender.empty()) io(key.sender);
  }
  template <class T>
    requires wire::Is<T, GarbageAdd> || wire::Is<T, DeleteChunk>
  static void layout(auto& io, T& effect) {
    // The on-disk format has a byte for the kind of object that is being deleted. It is always 0, which means
    // a queue.
    io.constant(std::uint8_t{0});
    io.fields(effect);
  }

  // Writes a store row inside an effect, as a byte string in the store's own encoding.
  static void write(auto& out, const StoreRow auto& row) { out(store::encode_row(row)); }
  // Cursor, sequence and time range rows are encoded directly into the output, without a temporary buffer,
  // because they are frequent: every pop and ack writes a cursor, and every Kafka batch the other two.
  static void write(auto& out, const store::CursorRow& row) { write_in_place(out, row); }
  static void write(auto& out, const store::SequenceRow& row) { write_in_place(out, row); }
  static void write(auto& out, const store::TimeRange& row) { write_in_place(out, row); }
  static void write_in_place(auto& out, const auto& row) {
    out(std::uint32_t{0});
    Bytes& bytes = out.bytes();
    const std::size_t row_at = bytes.size();
    row.append_to(bytes);
    store_le(bytes.data() + row_at - 4, static_cast<std::uint32_t>(bytes.size() - row_at));
  }
  template <StoreRow Row>
  static void read(auto& in, Row& row) {
    auto decoded = store::decode_row<Row>(in.bytes().sized32());
    in.require(decoded.has_value());
    if (decoded) row = std::move(*decoded);
  }
  // Inside an effect, KV, dead-letter and redriven rows are written as bare fields, without the length and
  // version byte that other rows have.
  static void layout(auto& io, wire::Is<store::KvRow> auto& row) { io.fields(row); }
  static void layout(auto& io, wire::Is<store::DeadLetterRow> auto& row) {
    io(row.pid, row.group, row.offset);
    if (row.in_log)
      io(row.transaction_id);
    else
      io(row.message_id, row.transaction_id, row.payload);
    io(row.error, row.retry_count, row.failed_at);
  }
  static void layout(auto& io, wire::Is<store::RedrivenRow> auto& row) {
    io(row.transaction_id);
    if (row.has_copy) io(row.message_id, row.payload, row.failed_at);
  }
};
using EntryWriter = wire::BinaryWriter<EffectFormat>;
using EntryReader = wire::BinaryReader<EffectFormat>;

template <class... Effects>
constexpr auto kinds_of(std::type_identity<std::variant<Effects...>>) {
  return std::array{Effects::kKind...};
}
// The id and versions of each effect type, by its index in the variant `Effect`.
constexpr auto kKinds = kinds_of(std::type_identity<Effect::Variant>());
static_assert(std::ranges::all_of(kKinds,
                                  [](const EffectKind& kind) {
                                    return std::ranges::count(kKinds, kind.id, &EffectKind::id) == 1;
                                  }),
              "two effects have the same id");

// Returns the lowest format version of the effect's type that can represent its values.
std::uint16_t version_of(const Effect& effect) {
  if (const auto* append = std::get_if<Append>(&effect)) return AppendIds{append->hashes}.is_batch() ? 2 : 1;
  if (const auto* cursor = std::get_if<CursorSet>(&effect)) return cursor->row.version();
  if (const auto* staged = std::get_if<StagedInsert>(&effect)) return staged->row.version();
  if (const auto* queue = std::get_if<QueueUpsert>(&effect)) return queue->row.version();
  if (const auto* group = std::get_if<GroupUpsert>(&effect)) return group->row.version();
  if (const auto* timer = std::get_if<TimerUpsert>(&effect)) return timer->row.recurrence ? 2 : 1;
  if (const auto* dead_letter = std::get_if<DlqInsert>(&effect)) return dead_letter->row.version();
  if (const auto* redriven = std::get_if<RedrivenInsert>(&effect)) return redriven->row.version();
  if (const auto* sequence = std::get_if<SequenceSet>(&effect)) {
    if (sequence->row && !sequence->row->digests.empty()) return 4;
    if (!sequence->key.sender.empty()) return 3;
    return sequence->row ? sequence->row->version() : 1;
  }
  if (const auto* erasure = std::get_if<ErasureSet>(&effect))
    return erasure->row ? erasure->row->version() : 1;
  return std::holds_alternative<PartitionStartSet>(effect) ? 2 : 1;
}

Error corrupt_entry(std::string_view what) {
  return {Errc::corrupt, fmt::format("entry: {}", what)};
}

Error unsupported_entry(std::string_view what) {
  return {Errc::invalid, fmt::format("entry: {} is not supported by this build", what)};
}

bool skips_kv_versions(const Entry& entry) {
  for (const Effect& effect : entry.effects)
    if (const auto* put = std::get_if<KvPut>(&effect)) return put->row.version > entry.kv_version_base;
  return false;
}

// Returns the lowest data version (format version of the cluster) that can represent every effect and outcome
// of the log entry.
std::uint32_t lowest_data_version(const Entry& entry) {
  std::uint32_t version = skips_kv_versions(entry) ? kSkippedKvVersionsDataVersion : 1;
  for (const Effect& effect : entry.effects) version = std::max(version, data_version_of(effect));
  for (const EntryCommand& command : entry.commands)
    if (command.recorded) version = std::max(version, kRecordedOutcomeDataVersion);
  return version;
}

std::size_t expected_bytes(const Entry& entry) {
  std::size_t bytes =
      64 + entry.commands.size() * kEncodedCommandBytes + entry.effects.size() * kEffectBytesExpected;
  for (const Effect& effect : entry.effects)
    if (const auto* append = std::get_if<Append>(&effect)) bytes += append->hashes.size();
  for (const EntryCommand& command : entry.commands)
    if (command.recorded) bytes += command.recorded->bytes();
  return bytes;
}

void write_command(EntryWriter& out, const EntryCommand& command) {
  out(command.request_id, command.first_effect, command.effect_count);
  if (!command.recorded) return out(kOutcomeNone, std::uint16_t{0}, BytesView());
  const RecordedOutcome& recorded = *command.recorded;
  out(kOutcomeRecorded, kOutcomeRecordedVersion, static_cast<std::uint32_t>(recorded.bytes()),
      recorded.session, recorded.sequence);
  out.rest(recorded.outcome);
}

void write_effect(EntryWriter& out, const auto& effect, std::uint16_t version) {
  out(effect.kKind.id, version, std::uint32_t{0});
  Bytes& bytes = out.bytes();
  const std::size_t body_at = bytes.size();
  out(effect);
  store_le(bytes.data() + body_at - 4, static_cast<std::uint32_t>(bytes.size() - body_at));
}

// Encodes an effect with all calls inlined, so that writing a field is one store instead of two calls. Used
// for Append and CursorSet, which are written for every message.
[[gnu::flatten]] void write_inlined(EntryWriter& out, const auto& effect, std::uint16_t version) {
  write_effect(out, effect, version);
}

void write_effect(EntryWriter& out, const Effect& effect) {
  const std::uint16_t version = version_of(effect);
  if (const auto* append = std::get_if<Append>(&effect)) return write_inlined(out, *append, version);
  if (const auto* cursor = std::get_if<CursorSet>(&effect)) return write_inlined(out, *cursor, version);
  std::visit([&](const auto& other) { write_effect(out, other, version); }, effect);
}

void append_body(Bytes& bytes, const Entry& entry, PayloadLength length) {
  EntryWriter out(bytes, {length});
  out(kFormat, lowest_data_version(entry), entry.now_us, entry.pid_base, entry.kv_version_base);
  out(static_cast<std::uint32_t>(entry.commands.size()));
  for (const EntryCommand& command : entry.commands) write_command(out, command);
  out(static_cast<std::uint32_t>(entry.effects.size()));
  for (const Effect& effect : entry.effects) write_effect(out, effect);
}

// Verifies the length and checksum of an encoded log entry, and returns its body.
Result<BytesView> body_of(BytesView bytes) {
  ByteReader reader(bytes);
  const auto length = reader.le<std::uint32_t>();
  const auto check = reader.le<std::uint64_t>();
  const BytesView body = reader.take(length);
  if (!reader.done() || length > kBodyBytesMax) return corrupt_entry("invalid frame length");
  if (xxh3_64(body) != check) return corrupt_entry("the checksum does not match");
  return body;
}

enum class Commands : bool { skipped, kept };

Status read_command(EntryReader& in, std::uint32_t data_version, Commands commands, Entry& entry) {
  EntryCommand command;
  std::uint16_t tag = 0, version = 0;
  BytesView outcome;
  in(command.request_id, command.first_effect, command.effect_count, tag, version, outcome);
  if (!in.ok()) return corrupt_entry("a command is truncated");

  if (tag == kOutcomeNone) {
    if (version != 0 || !outcome.empty())
      return corrupt_entry("an empty outcome has a nonzero version or length");
  } else {
    if (tag != kOutcomeRecorded || version != kOutcomeRecordedVersion)
      return unsupported_entry(fmt::format("outcome tag {} version {}", tag, version));
    if (data_version < kRecordedOutcomeDataVersion)
      return corrupt_entry("the data version is too low for a recorded outcome");
    RecordedOutcome& recorded = command.recorded.emplace();
    EntryReader fields(outcome);
    fields(recorded.session, recorded.sequence);
    if (!fields.ok()) return corrupt_entry("a recorded outcome is truncated");
    if (commands == Commands::kept) fields.rest(recorded.outcome);
  }
  if (commands == Commands::kept) entry.commands.push_back(std::move(command));
  return {};
}

// One state change (effect) of a log entry. Its kind and version are known to be supported, but its body is
// not decoded yet.
struct EffectBytes {
  std::uint16_t kind = 0, version = 0;
  BytesView body;
  std::size_t index = 0;  // the index of the effect's type in the variant `Effect`
};

Result<EffectBytes> read_effect_bytes(EntryReader& in, std::uint32_t data_version) {
  EffectBytes effect;
  in(effect.kind, effect.version, effect.body);
  if (!in.ok()) return corrupt_entry("an effect is truncated");

  const auto kind = std::ranges::find(kKinds, effect.kind, &EffectKind::id);
  const bool listed = kind != kKinds.end() && effect.version >= 1 && effect.version <= kind->added_in.size();
  const std::uint32_t needed = listed ? kind->added_in[effect.version - 1] : 0;
  if (needed == 0)
    return unsupported_entry(fmt::format("effect kind {} version {}", effect.kind, effect.version));
  if (needed > data_version) return corrupt_entry("the data version is too low for the effects");
  effect.index = static_cast<std::size_t>(kind - kKinds.begin());
  return effect;
}

bool decode_effect(const EffectBytes& bytes, const std::shared_ptr<const void>& owner, Effect& effect) {
  boost::mp11::mp_with_index<kKinds.size()>(bytes.index, [&effect](auto index) { effect.emplace<index>(); });
  if (auto* dead_letter = std::get_if<DlqInsert>(&effect)) dead_letter->row.in_log = bytes.version == 2;
  if (auto* redriven = std::get_if<RedrivenInsert>(&effect)) redriven->row.has_copy = bytes.version == 2;
  EntryReader in(bytes.body, {.version = bytes.version});
  in.share_input(owner);
  std::visit(in, effect);
  return in.done() && version_of(effect) == bytes.version;
}

// Decodes a log entry's header and commands into `entry`, and passes each encoded effect to `decode`, which
// returns false if the effect is malformed. Errors: corrupt, invalid (a format that this build does not
// support).
Status read_entry(BytesView bytes, Commands commands, Entry& entry, const auto& decode) {
  const auto body = body_of(bytes);
  if (!body) return body.error();

  EntryReader in(*body);
  const auto format = in.next<std::uint16_t>();
  if (in.ok() && format != kFormat) return unsupported_entry(fmt::format("format {}", format));
  const auto data_version = in.next<std::uint32_t>();
  if (data_version > kDataVersion)
    return unsupported_entry(fmt::format("data version {}, which is above {},", data_version, kDataVersion));
  if (data_version == 0) return corrupt_entry("the data version is too low for the effects");
  in(entry.now_us, entry.pid_base, entry.kv_version_base);

  const auto command_count = in.next<std::uint32_t>();
  if (command_count > in.bytes().left() / kEncodedCommandBytes)
    return corrupt_entry("the command count exceeds the entry size");
  if (commands == Commands::kept) entry.commands.reserve(command_count);
  for (std::uint32_t i = 0; i < command_count; ++i)
    if (Status status = read_command(in, data_version, commands, entry); !status) return status;

  const auto effect_count = in.next<std::uint32_t>();
  if (!in.ok() || effect_count > in.bytes().left() / kEffectHeadBytes)
    return corrupt_entry("the effect count exceeds the entry size");
  for (std::uint32_t i = 0; i < effect_count; ++i) {
    const auto effect = read_effect_bytes(in, data_version);
    if (!effect) return effect.error();
    if (!decode(*effect))
      return corrupt_entry(fmt::format("effect {} of kind {} does not decode", i, effect->kind));
  }
  if (!in.done()) return corrupt_entry("unexpected trailing bytes");
  return {};
}

}  // namespace

std::uint16_t kind_of(const Effect& effect) {
  return kKinds[effect.index()].id;
}

std::uint32_t data_version_of(const Effect& effect) {
  // The data version that first allowed a lease that covers no messages. The format version of the CursorSet
  // effect does not reflect this, so it is checked separately.
  constexpr std::uint32_t kEmptyLeaseDataVersion = 6;
  const auto* cursor = std::get_if<CursorSet>(&effect);
  const bool empty_lease = cursor != nullptr && cursor->row.batch_end == cursor->row.committed;
  return std::max(kKinds[effect.index()].added_in.at(version_of(effect) - 1),
                  empty_lease ? kEmptyLeaseDataVersion : 1);
}

std::size_t encoded_bytes(std::span<const Effect> effects, Bytes& scratch) {
  std::size_t bytes = 0;
  scratch.reserve(kEffectBytesExpected);
  EntryWriter out(scratch);
  for (const Effect& effect : effects) {
    if (const auto* append = std::get_if<Append>(&effect)) {
      static const std::size_t kFixedBytes =
          kEffectHeadBytes + wire::to_binary(Append{}, EffectFormat{}).size();
      bytes += kFixedBytes + append->hashes.size();
      continue;
    }
    scratch.clear();
    write_effect(out, effect);
    bytes += scratch.size();
  }
  return bytes;
}

bool declares_commands(BytesView entry) {
  ByteReader reader(entry);
  reader.take(kCommandCountAt);
  return reader.le<std::uint32_t>() != 0;
}

Bytes encode_entry(const Entry& entry) {
  Bytes out;
  out.reserve(expected_bytes(entry));
  out.resize(kFrameBytes);
  append_body(out, entry, PayloadLength::written);
  const BytesView body = BytesView(out).substr(kFrameBytes);
  store_le(out.data(), static_cast<std::uint32_t>(body.size()));
  store_le(out.data() + 4, xxh3_64(body));
  return out;
}

Result<Entry> decode_entry(BytesView bytes) {
  const auto copy = std::make_shared<const Bytes>(bytes);
  const std::shared_ptr<const void> owner = copy;
  Entry entry;
  // `entry.effects` is not reserved from the count in the input, which is untrusted: an effect is far larger
  // in memory than its smallest encoding.
  const Status status = read_entry(*copy, Commands::kept, entry, [&](const EffectBytes& effect) {
    return decode_effect(effect, owner, entry.effects.emplace_back());
  });
  if (!status) return status.error();
  return entry;
}

Result<std::vector<AppendRef>> appends_of(BytesView bytes) {
  Entry head;
  std::vector<AppendRef> appends;
  const Status status = read_entry(bytes, Commands::skipped, head, [&appends](const EffectBytes& effect) {
    if (effect.kind != Append::kKind.id && effect.kind != BlockAppend::kKind.id) return true;
    AppendRef& append = appends.emplace_back();
    std::uint16_t bucket = 0;
    EntryReader in(effect.body);
    in(append.pid);
    if (effect.kind == Append::kKind.id) in(bucket);
    in(append.base_offset);
    return in.ok();
  });
  if (!status) return status.error();
  return appends;
}

std::string entry_digest(const Entry& entry) {
  Bytes body;
  body.reserve(expected_bytes(entry));
  append_body(body, entry, PayloadLength::omitted);
  return fmt::format("{:016x}", xxh3_64(body));
}

}  // namespace queen::machine
