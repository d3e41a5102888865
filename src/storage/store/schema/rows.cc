#include "store/schema/rows.h"

#include "base/varint.h"
#include "store/schema/base_rows.h"
#include "store/schema/erasure_rows.h"
#include "store/schema/remnant_rows.h"
#include "store/schema/topic_rows.h"
#include "wire/binary.h"

namespace queen::store {
namespace {

struct RowFormat {
  static constexpr std::uint32_t kUuidTextBytes = 36;

  static void write(auto& out, const LeaseId& lease) {
    out(kUuidTextBytes);
    lease.uuid.append_to(out.bytes());
  }
  static void read(auto& in, LeaseId& lease) {
    const auto parsed = LeaseId::parse(in.bytes().sized32());
    in.require(parsed.has_value());
    if (parsed) lease = *parsed;
  }

  using Batches = decltype(SequenceRow::batches);
  static void write(auto& out, const Batches& batches) {
    out(static_cast<std::uint32_t>(batches.size()));
    for (const SequencedBatch& batch : batches) out(batch);
  }
  static void read(auto& in, Batches& batches) {
    for (auto left = in.template next<std::uint32_t>(); left > 0 && in.ok(); --left)
      in(batches.emplace_back());
  }
};
using RowWriter = wire::BinaryWriter<RowFormat>;
using RowReader = wire::BinaryReader<RowFormat>;
using wire::Is;

Error undecodable_row(std::string_view row) {
  return {Errc::corrupt, "cannot decode store row as " + std::string(row)};
}

// Returns the value of an optional field for encoding or decoding, when the row's version or flags already
// say that it is present. The overload for decoding creates the value.
template <class T>
const T& present(const std::optional<T>& written) {
  return *written;
}
template <class T>
T& present(std::optional<T>& read) {
  return read.emplace();
}

template <class Row>
void first_fields(auto& io, Row& row, std::size_t count) {
  boost::mp11::mp_for_each<boost::mp11::mp_iota_c<wire::detail::kFieldCount<Row>>>([&](auto index) {
    if (index < count) io(row.*wire::detail::kFieldAt<Row, index>);
  });
}

// Each row_layout() lists a row's stored fields once, for both encoding and decoding. A layout with several
// versions accepts only the lowest version that can represent the row, so that a row has exactly one
// encoding.
void row_layout(auto& io, auto& row) {
  io.constant(std::uint8_t{1});
  io(row);
}

// Encodes or decodes a row whose versions only add fields. `counts` has the number of fields in each version,
// starting with version 1. The newest version is not listed, and has all fields.
void versioned_fields(auto& io, auto& row, std::initializer_list<std::size_t> counts) {
  std::uint8_t version = row.version();
  io(version);
  const bool is_older = version >= 1 && version <= counts.size();
  first_fields(io, row, is_older ? std::data(counts)[version - 1] : SIZE_MAX);
  io.require(version == row.version());
}

void row_layout(auto& io, Is<QueueRow> auto& row) {
  versioned_fields(io, row, {23, 24, 25, 29, 32, 34});
}

void row_layout(auto& io, Is<StagedRow> auto& row) {
  versioned_fields(io, row, {StagedRow::kOriginalFields, StagedRow::kOriginalFields});
}

void row_layout(auto& io, Is<GroupRow> auto& row) {
  versioned_fields(io, row, {11, 12});
}

void row_layout(auto& io, Is<SequenceRow> auto& row) {
  versioned_fields(io, row, {4, 7});
}

void row_layout(auto& io, Is<ErasureRow> auto& row) {
  versioned_fields(io, row, {ErasureRow::kOriginalFields});
}

void row_layout(auto& io, Is<CursorRow> auto& row) {
  constexpr std::size_t kFieldsOfVersion1 = 12;
  std::uint8_t version = row.version();
  io(version);
  first_fields(io, row, kFieldsOfVersion1);
  if (version >= 2) io(row.metadata);
  if (version == 3) io(present(row.released));
  if (version == 4) io(row.released, present(row.batch_start));
  if (version >= 5) io(row.released, row.batch_start, row.retry_at, row.set_to_start, row.expiries);
  if (version >= 6) io(row.failure, row.redrive);
  if (version >= 7) io(row.rate_empty_at);
  if (version >= 8) io(present(row.matches));
  io.require(version == row.version());
}

template <class Io, class Row>
  requires Is<Row, DeadLetterRow> || Is<Row, DeadLetterHead>
void row_layout(Io& io, Row& row) {
  std::uint8_t version = row.in_log ? 2 : 1;
  io(version, row.pid, row.group, row.offset);
  io.require(version == 1 || version == 2);
  if constexpr (!std::is_const_v<Row>) row.in_log = version == 2;
  if (row.in_log)
    io(row.transaction_id);
  else
    io(row.message_id, row.transaction_id, row.payload);
  io(row.error, row.retry_count, row.failed_at);
}

template <class Io, class Row>
  requires Is<Row, RedrivenRow> || Is<Row, RedrivenHead>
void row_layout(Io& io, Row& row) {
  std::uint8_t version = row.has_copy ? 2 : 1;
  io(version, row.transaction_id);
  io.require(version == 1 || version == 2);
  if constexpr (!std::is_const_v<Row>) row.has_copy = version == 2;
  if (row.has_copy) io(row.message_id, row.payload, row.failed_at);
}

// The version byte of partition, append, timer and integer rows. They are the most numerous, so their
// encoding uses varints and flags to save space.
constexpr std::uint8_t kCompactVersion = 2;

// Encodes `value - from` as a zigzag varint: 0, -1, 1, -2 and so on. The subtraction wraps, so any pair
// round-trips.
void as_delta(RowWriter& out, std::int64_t value, std::int64_t from) {
  const std::uint64_t delta = static_cast<std::uint64_t>(value) - static_cast<std::uint64_t>(from);
  append_varint(out.bytes(), (delta << 1) ^ -(delta >> 63));
}
void as_delta(RowReader& in, std::int64_t& value, std::int64_t from) {
  const std::uint64_t zigzag = take_varint(in.bytes());
  value = static_cast<std::int64_t>(static_cast<std::uint64_t>(from) + ((zigzag >> 1) ^ -(zigzag & 1)));
}
void as_varint(RowWriter& out, std::integral auto value) {
  append_varint(out.bytes(), static_cast<std::uint64_t>(value));
}
template <std::integral T>
void as_varint(RowReader& in, T& value) {
  const std::uint64_t number = take_varint(in.bytes());
  in.require(std::in_range<T>(number));
  value = static_cast<T>(number);
}
void as_text(auto& io, auto& text) {
  std::size_t size = text.size();
  as_varint(io, size);
  io.raw(text, size);
}

// A UUID in canonical text form is stored as 16 bytes. Each thread caches its last conversion, because
// consecutive partitions of a checkpoint mostly have the same tenant.
struct ConvertedUuid {
  Uuid uuid;
  std::string text = uuid.str();
};
thread_local ConvertedUuid last_uuid;

std::optional<Uuid> canonical_uuid(std::string_view text) {
  if (text == last_uuid.text) return last_uuid.uuid;
  const auto uuid = Uuid::parse(text);
  if (!uuid) return std::nullopt;
  last_uuid = {*uuid};
  return text == last_uuid.text ? uuid : std::nullopt;
}
void as_uuid(RowWriter& out, const std::string& text) {
  out(*canonical_uuid(text));
}
void as_uuid(RowReader& in, std::string& text) {
  if (const auto uuid = in.next<Uuid>(); uuid != last_uuid.uuid) last_uuid = {uuid};
  text = last_uuid.text;
}

// Encodes or decodes a field that is not stored, because the row's flags determine its value. Encoding writes
// nothing, and decoding assigns `value`.
void implied(RowWriter&, const auto&, const auto&) {}
void implied(RowReader&, auto& field, const auto& value) {
  field = value;
}

// The flags of an encoded partition row: whether its tenant is stored as a binary UUID or as text (with
// neither, it is the default tenant), and whether it has `oldest_live_at`.
constexpr int kTenantUuid = 1, kTenantText = 2, kOldestLive = 4;

int flags_of(const PartitionRow& row) {
  const int oldest = row.oldest_live_at ? kOldestLive : 0;
  if (row.tenant == kDefaultTenant) return oldest;
  return oldest | (canonical_uuid(row.tenant) ? kTenantUuid : kTenantText);
}

void flagged_layout(auto& io, Is<PartitionRow> auto& row, int flags) {
  io(row.uuid);
  if (flags & kTenantUuid)
    as_uuid(io, row.tenant);
  else if (flags & kTenantText)
    as_text(io, row.tenant);
  else
    implied(io, row.tenant, kDefaultTenant);
  as_text(io, row.queue);
  as_text(io, row.partition);

  as_delta(io, row.last_offset, -1);
  as_delta(io, row.log_start, 0);
  as_delta(io, row.txns_start, row.log_start);
  as_delta(io, row.rows_start, row.txns_start);

  io(row.created_at);
  as_delta(io, row.last_write_at, row.created_at);
  as_delta(io, row.last_created_at, row.last_write_at);
  if (flags & kOldestLive) as_delta(io, present(row.oldest_live_at), row.last_write_at);
}

// The flags of an encoded timer row mark the fields that differ from their defaults. kTimerUuid means that
// the transaction id is stored as a binary UUID.
constexpr int kTimerNamed = 1, kTimerVisible = 2, kTimerRaw = 4, kTimerEncrypted = 8;
constexpr int kTimerFailed = 16, kTimerSubject = 32, kTimerUuid = 64, kTimerRecurs = 128;
constexpr std::string_view kDefaultPartitionName = "Default";

int flags_of(const TimerRow& row) {
  return (row.partition != kDefaultPartitionName ? kTimerNamed : 0) | (row.visible_at ? kTimerVisible : 0) |
         (row.raw ? kTimerRaw : 0) | (row.encrypted ? kTimerEncrypted : 0) |
         (row.attempts != 0 || row.last_error ? kTimerFailed : 0) | (row.producer_sub ? kTimerSubject : 0) |
         (canonical_uuid(row.transaction_id) ? kTimerUuid : 0) | (row.recurrence ? kTimerRecurs : 0);
}

void flagged_layout(auto& io, Is<TimerRow> auto& row, int flags) {
  implied(io, row.raw, (flags & kTimerRaw) != 0);
  implied(io, row.encrypted, (flags & kTimerEncrypted) != 0);

  io(row.deliver_at);
  as_delta(io, row.created, row.deliver_at);
  as_delta(io, row.updated, row.created);
  io(row.message_id);
  (flags & kTimerUuid) ? as_uuid(io, row.transaction_id) : as_text(io, row.transaction_id);
  (flags & kTimerNamed) ? as_text(io, row.partition) : implied(io, row.partition, kDefaultPartitionName);

  if (flags & kTimerVisible) as_delta(io, present(row.visible_at), row.deliver_at);
  if (flags & kTimerFailed) {
    as_varint(io, row.attempts);
    std::size_t size_plus_one = row.last_error ? row.last_error->size() + 1 : 0;
    as_varint(io, size_plus_one);
    if (size_plus_one != 0) io.raw(present(row.last_error), size_plus_one - 1);
  }
  if (flags & kTimerSubject) as_text(io, present(row.producer_sub));
  if (flags & kTimerRecurs) {
    auto& recurrence = present(row.recurrence);
    as_varint(io, recurrence.interval_us);
    as_text(io, recurrence.cron);
    as_text(io, recurrence.zone);
  }

  as_text(io, row.payload);
}

// Encodes or decodes a partition or timer row, which starts with a version and a byte of flags. Decoding
// accepts only the flags that encoding would choose, so that a row has one encoding.
template <class Io, class Row>
  requires Is<Row, PartitionRow> || Is<Row, TimerRow>
void row_layout(Io& io, Row& row) {
  constexpr bool kWrites = std::is_const_v<Row>;
  auto flags = static_cast<std::uint8_t>(kWrites ? flags_of(row) : 0);
  io.constant(kCompactVersion);
  io(flags);
  flagged_layout(io, row, flags);
  io.require(kWrites || flags == flags_of(row));
}

void row_layout(auto& io, Is<AppendRowView> auto& row) {
  constexpr std::uint8_t kBatchVersion = 3;
  std::uint8_t version = AppendIds{row.hashes}.is_batch() ? kBatchVersion : kCompactVersion;
  io(version);
  io.require(version == kCompactVersion || version == kBatchVersion);

  as_varint(io, row.end);
  io(row.created_at);
  auto count = static_cast<std::uint32_t>(row.count());
  if (version != kBatchVersion) as_varint(io, count);
  io.raw(row.hashes, version == kBatchVersion ? AppendIds::kBatchBytes : count * sizeof(Hash128));

  std::uint64_t bytes_plus_one = row.retained_bytes ? std::uint64_t{*row.retained_bytes} + 1 : 0;
  as_varint(io, bytes_plus_one);
  io.require(bytes_plus_one <= std::uint64_t{UINT32_MAX} + 1);
  if (bytes_plus_one != 0) implied(io, row.retained_bytes, static_cast<std::uint32_t>(bytes_plus_one - 1));
}

void row_layout(RowWriter& out, const AppendRow& row) {
  static_assert(sizeof(Hash128) == 16);
  const BytesView raw(reinterpret_cast<const char*>(row.hashes.data()), row.hashes.size() * sizeof(Hash128));
  const AppendRowView view{row.end, row.created_at, row.batch_ids.empty() ? raw : BytesView(row.batch_ids),
                           row.retained_bytes};
  row_layout(out, view);
}
void row_layout(RowReader& in, AppendRow& row) {
  AppendRowView view;
  row_layout(in, view);
  row = {view.end, view.created_at, {}, view.retained_bytes};
  if (AppendIds{view.hashes}.is_batch()) {
    row.batch_ids = view.hashes;
    return;
  }
  row.hashes.reserve(view.count());
  for (std::size_t i = 0; i < view.count(); ++i) row.hashes.push_back(view.hash(i));
}

void row_layout(auto& io, Is<std::int64_t> auto& number) {
  io.constant(kCompactVersion);
  as_delta(io, number, 0);
}

constexpr std::size_t kUsualRowBytes = 190;  // bytes reserved for an encoded row; fits a leased cursor

void append_row(Bytes& bytes, const auto& row) {
  RowWriter out(bytes);
  row_layout(out, row);
}

template <class Row>
constexpr std::string_view name_of_row() {
  if constexpr (requires { Row::kRowName; }) return Row::kRowName;
  if (Is<Row, std::int64_t>) return "a number";
  return Is<Row, Bytes> ? "bytes" : "a list of ids";
}

// Decodes a value of the table `meta`, such as the applied index. Unlike other rows, it has no version byte.
template <class T>
Result<T> decode_meta(BytesView bytes, std::string_view name) {
  T value{};
  if (!wire::read_binary(bytes, value)) return undecodable_row(name);
  return value;
}

}  // namespace

template <class Row>
Bytes RowCodec<Row>::encode(const Row& row) {
  Bytes bytes;
  if constexpr (Is<Row, TimerRow>)
    bytes.reserve(96 + row.partition.size() + row.transaction_id.size() + row.payload.size());
  else
    bytes.reserve(Is<Row, std::int64_t> ? 0 : kUsualRowBytes);
  append_row(bytes, row);
  return bytes;
}

template <class Row>
Result<Row> RowCodec<Row>::decode(BytesView bytes) {
  RowReader in(bytes);
  Row row{};
  row_layout(in, row);
  if constexpr (requires { row.valid(); }) in.require(row.valid());
  if (!in.done()) return undecodable_row(name_of_row<Row>());
  return row;
}

template struct RowCodec<QueueRow>;
template struct RowCodec<GroupRow>;
template struct RowCodec<PartitionRow>;
template struct RowCodec<CursorRow>;
template struct RowCodec<AppendRow>;
template struct RowCodec<AppendRowView>;
template struct RowCodec<DeadLetterRow>;
template struct RowCodec<DeadLetterHead>;
template struct RowCodec<RedrivenRow>;
template struct RowCodec<RedrivenHead>;
template struct RowCodec<RedriveRow>;
template struct RowCodec<KvRow>;
template struct RowCodec<TimerRow>;
template struct RowCodec<StreamsQueryRow>;
template struct RowCodec<StreamsStateRow>;
template struct RowCodec<EphemeralRow>;
template struct RowCodec<TraceRow>;
template struct RowCodec<QuotaRow>;
template struct RowCodec<GarbageRow>;
template struct RowCodec<TopicRow>;
template struct RowCodec<TimeRange>;
template struct RowCodec<SequenceRow>;
template struct RowCodec<TransactorRow>;
template struct RowCodec<StagedRow>;
template struct RowCodec<ErasureRow>;
template struct RowCodec<BaseRow>;
template struct RowCodec<RemnantRow>;
template struct RowCodec<RemnantTotals>;
template struct RowCodec<std::int64_t>;
template struct RowCodec<Bytes>;
template struct RowCodec<std::vector<Uuid>>;

std::optional<std::int64_t> Pauses::of_group(std::string_view group) const {
  const auto found = std::ranges::lower_bound(groups, group, {}, &GroupPause::group);
  return found != groups.end() && found->group == group ? std::optional(found->at) : std::nullopt;
}

std::optional<std::int64_t> Pauses::of_partition(Pid pid) const {
  const auto found = std::ranges::lower_bound(partitions, pid, {}, &PartitionPause::pid);
  return found != partitions.end() && found->pid == pid ? std::optional(found->at) : std::nullopt;
}

QueueRow QueueRow::configure_defaults() {
  QueueRow row;
  row.namespace_name = "";
  row.task = "";
  row.lease_time = 300;
  row.retention_sink_hold_max_seconds = 604'800;
  return row;
}

bool RateLimit::valid() const {
  const auto within = [](std::int32_t value, std::int32_t max) { return value >= 1 && value <= max; };
  return *this == RateLimit{} ||
         (within(messages, kMessagesMax) && within(period_ms, kPeriodMsMax) && within(burst, kBurstMax));
}

const GroupLimits* QueueRow::own_limits_of(std::string_view group) const {
  const auto found = std::ranges::lower_bound(group_limits, group, {}, &GroupLimits::group);
  return found != group_limits.end() && found->group == group ? &*found : nullptr;
}

bool QueueRow::valid() const {
  return rate_limit.valid() && partition_rate_limit.valid() &&
         std::ranges::all_of(group_limits, [](const GroupLimits& own) {
           return own.rate_limit.value_or(RateLimit{}).valid() &&
                  own.partition_rate_limit.value_or(RateLimit{}).valid();
         });
}

namespace {

// Each of these returns whether a queue's options use any field that the named version of the encoding has
// added.
bool uses_version_7(const QueueRow& row) {
  const bool paces = row.max_concurrency != 0 || row.rate_limit != RateLimit{} ||
                     row.partition_rate_limit != RateLimit{} || !row.group_limits.empty();
  const bool bounds_dead_letters = row.dead_letter_retention_seconds != 0 || row.max_dead_letters != 0;
  return row.priority != 0 || row.max_size != 0 || paces || row.on_exhausted != OnExhausted::advance ||
         bounds_dead_letters;
}

bool uses_version_4(const QueueRow& row) {
  const bool backs_off = row.retry_multiplier_permille != QueueRow::kPermille || row.retry_delay_max != 0 ||
                         row.retry_jitter_permille != 0;
  return backs_off || row.pauses != Pauses{};
}

}  // namespace

std::uint8_t QueueRow::version() const {
  if (uses_version_7(*this)) return 7;
  if (retention_messages != 0 || retention_bytes != 0) return 6;
  if (read_beyond_retention || purged_before != 0 || removed_before != 0) return 5;
  if (uses_version_4(*this)) return 4;
  if (max_deliveries != 0) return 3;
  return window_buffer_max_seconds == 0 ? 1 : 2;
}

[[gnu::flatten]] void PartitionRow::append_to(Bytes& out) const {
  append_row(out, *this);
}

std::optional<LeaseId> LeaseId::parse(std::string_view text) {
  const auto uuid = Uuid::parse(text);
  if (!uuid || std::ranges::any_of(text, [](char c) { return c >= 'A' && c <= 'F'; })) return std::nullopt;
  return LeaseId{*uuid};
}

std::uint8_t CursorRow::version() const {
  if (matches) return 8;
  if (rate_empty_at != 0) return 7;
  if (failure || redrive) return 6;
  if (retry_at || expiries || set_to_start) return 5;
  if (batch_start) return 4;
  if (released) return 3;
  return metadata.empty() ? 1 : 2;
}
// Every checkpoint encodes many cursors. The attribute `flatten` inlines the whole encoder, so that writing a
// field is one store instruction instead of two calls.
[[gnu::flatten]] void CursorRow::append_to(Bytes& out) const {
  append_row(out, *this);
}

[[gnu::flatten]] void AppendRowView::append_to(Bytes& out) const {
  append_row(out, *this);
}

void TimeRange::append_to(Bytes& out) const {
  append_row(out, *this);
}

void SequenceRow::append_to(Bytes& out) const {
  append_row(out, *this);
}

std::string_view staged_topic(BytesView row) {
  if (row.size() < kBytesRowHeadBytes) return {};
  return row.substr(kBytesRowHeadBytes, load_le<std::uint32_t>(row.data() + 1));
}

std::uint8_t StagedRow::version() const {
  if (times) return 3;
  const auto is_batch = [](const StagedAppend& append) { return AppendIds{append.hashes}.is_batch(); };
  return std::ranges::any_of(appends, is_batch) ? 2 : 1;
}

std::optional<std::string_view> TopicRow::config(std::string_view name) const {
  const auto found = std::ranges::find(configs, name, &TopicConfig::name);
  if (found == configs.end()) return std::nullopt;
  return found->value;
}

Bytes encode_i64_row(std::int64_t value) {
  return encode_row(value);
}
Result<std::int64_t> decode_i64_row(BytesView bytes) {
  return decode_row<std::int64_t>(bytes);
}

Bytes encode_meta_i64(std::int64_t value) {
  return wire::to_binary(value);
}
Bytes encode_meta_u64(std::uint64_t value) {
  return wire::to_binary(value);
}
Result<std::uint64_t> decode_meta_u64(BytesView bytes) {
  return decode_meta<std::uint64_t>(bytes, "a meta number");
}
Bytes encode_meta_u32_list(const std::vector<std::uint32_t>& values) {
  return wire::to_binary(values);
}
Result<std::vector<std::uint32_t>> decode_meta_u32_list(BytesView bytes) {
  return decode_meta<std::vector<std::uint32_t>>(bytes, "a list of file ids");
}
Bytes encode_meta_u64_list(const std::vector<std::uint64_t>& values) {
  return wire::to_binary(values);
}
Result<std::vector<std::uint64_t>> decode_meta_u64_list(BytesView bytes) {
  return decode_meta<std::vector<std::uint64_t>>(bytes, "a list of numbers");
}

}  // namespace queen::store
