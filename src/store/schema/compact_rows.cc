// Compact encodings for the partition, append and timer rows, which dominate memory use.
#include <fmt/format.h>

#include "base/invariant.h"
#include "store/schema/row_codec.h"
#include "store/schema/rows.h"
#include "store/table/varint.h"

namespace queen::store {
namespace {

using namespace detail;

constexpr char kVersion = '\2';

// Encoding of a partition's tenant.
enum class TenantEncoding : std::uint8_t {
  omitted = 0,
  uuid = 1,
  text = 2
};  // the default tenant is omitted
constexpr std::uint8_t kTenantMask = 3;
constexpr std::uint8_t kOldestLiveBit = 4;
constexpr std::uint8_t kFlagsMax = kTenantMask | kOldestLiveBit;

// Timer flags mark non-default fields. kTimerUuid means that the transaction id is stored as a binary UUID.
constexpr std::uint8_t kTimerNamed = 1, kTimerVisible = 2, kTimerRaw = 4, kTimerEncrypted = 8;
constexpr std::uint8_t kTimerFailed = 16, kTimerSubject = 32, kTimerUuid = 64;
constexpr std::uint8_t kTimerFlags = 127;
constexpr std::string_view kDefaultPartitionName = "Default";

bool take_version(ByteReader& reader) {
  return reader.le<std::uint8_t>() == static_cast<std::uint8_t>(kVersion);
}

// Parses `text` only if it is a UUID in canonical form.
std::optional<Uuid> uuid_of(std::string_view text) {
  auto uuid = Uuid::parse(text);
  if (uuid && uuid->str() != text) uuid.reset();
  return uuid;
}

struct Tenant {
  TenantEncoding encoding = TenantEncoding::text;
  Uuid uuid;
};

// The tenant that this thread converted last. A push codes its partition's row several times, and converting
// the tenant each time took 2% of the broker's CPU.
struct TenantUuid {
  Uuid uuid;
  std::string text = uuid.str();
};
thread_local TenantUuid last_tenant;

Tenant tenant_of(std::string_view text) {
  if (text == kDefaultTenant) return {TenantEncoding::omitted, {}};
  if (text != last_tenant.text) {
    const auto uuid = uuid_of(text);
    if (!uuid) return {};
    last_tenant.uuid = *uuid;
    last_tenant.text = text;
  }
  return {TenantEncoding::uuid, last_tenant.uuid};
}

const std::string& tenant_text(const Uuid& uuid) {
  if (uuid != last_tenant.uuid) last_tenant = {uuid};
  return last_tenant.text;
}

std::string take_tenant(ByteReader& reader, std::uint8_t encoding) {
  switch (static_cast<TenantEncoding>(encoding)) {
    case TenantEncoding::omitted:
      return std::string(kDefaultTenant);
    case TenantEncoding::uuid:
      return tenant_text(Uuid{reader.array<16>()});
    case TenantEncoding::text:
      return std::string(read_length_prefixed(reader));
  }
  reader.fail();
  return {};
}

}  // namespace

Bytes PartitionRow::encode() const {
  const Tenant owner = tenant_of(tenant);
  Bytes out;
  out.reserve(64 + tenant.size() + queue.size() + partition.size());
  out.push_back(kVersion);
  out.push_back(
      static_cast<char>(static_cast<std::uint8_t>(owner.encoding) | (oldest_live_at ? kOldestLiveBit : 0)));
  out.append(uuid.view());
  if (owner.encoding == TenantEncoding::uuid) out.append(owner.uuid.view());
  if (owner.encoding == TenantEncoding::text) append_length_prefixed(out, tenant);
  append_length_prefixed(out, queue);
  append_length_prefixed(out, partition);
  append_delta(out, last_offset, -1);
  append_delta(out, log_start, 0);
  append_delta(out, txns_start, log_start);
  append_delta(out, rows_start, txns_start);
  append_le(out, created_at);
  append_delta(out, last_write_at, created_at);
  append_delta(out, last_created_at, last_write_at);
  if (oldest_live_at) append_delta(out, *oldest_live_at, last_write_at);
  return out;
}

Result<PartitionRow> PartitionRow::decode(BytesView bytes) {
  ByteReader reader(bytes);
  if (!take_version(reader)) return detail::undecodable_row("partition");
  const auto flags = reader.le<std::uint8_t>();
  if (flags > kFlagsMax) return detail::undecodable_row("partition");
  const auto encoding = static_cast<std::uint8_t>(flags & kTenantMask);
  PartitionRow row;
  row.uuid.bytes = reader.array<16>();
  row.tenant = take_tenant(reader, encoding);
  row.queue.assign(read_length_prefixed(reader));
  row.partition.assign(read_length_prefixed(reader));
  row.last_offset = read_delta(reader, -1);
  row.log_start = read_delta(reader, 0);
  row.txns_start = read_delta(reader, row.log_start);
  row.rows_start = read_delta(reader, row.txns_start);
  row.created_at = reader.le<std::int64_t>();
  row.last_write_at = read_delta(reader, row.created_at);
  row.last_created_at = read_delta(reader, row.last_write_at);
  if ((flags & kOldestLiveBit) != 0) row.oldest_live_at = read_delta(reader, row.last_write_at);
  // Reject non-canonical encodings: a UUID stored as text, or the default tenant stored explicitly.
  if (!reader.done() || tenant_of(row.tenant).encoding != static_cast<TenantEncoding>(encoding))
    return detail::undecodable_row("partition");
  return row;
}

Bytes encode_append_row(std::int64_t end, std::int64_t created_at, BytesView hashes,
                        std::optional<std::uint32_t> retained_bytes) {
  INVARIANT(hashes.size() % 16 == 0, "hashes of {} bytes", hashes.size());
  Bytes out;
  out.reserve(28 + hashes.size());
  out.push_back(kVersion);
  append_varint(out, static_cast<std::uint64_t>(end));
  append_le(out, created_at);
  append_varint(out, hashes.size() / 16);
  out.append(hashes);
  append_varint(out, retained_bytes ? std::uint64_t{*retained_bytes} + 1 : 0);
  return out;
}
Bytes AppendRow::encode() const {
  static_assert(sizeof(Hash128) == 16);
  const BytesView raw(reinterpret_cast<const char*>(hashes.data()), hashes.size() * sizeof(Hash128));
  return encode_append_row(end, created_at, raw, retained_bytes);
}
Result<AppendRow> AppendRow::decode(BytesView bytes) {
  const auto view = AppendRowView::decode(bytes);
  if (!view) return view.error();
  AppendRow row{view->end, view->created_at, {}, view->retained_bytes};
  row.hashes.reserve(view->count());
  for (std::size_t i = 0; i < view->count(); ++i) row.hashes.push_back(view->hash(i));
  return row;
}

Hash128 AppendRowView::hash(std::size_t index) const {
  INVARIANT(index < count(), "hash {} of {}", index, count());
  Hash128 out;
  std::memcpy(out.canonical.data(), hashes.data() + index * 16, 16);
  return out;
}
std::optional<std::size_t> AppendRowView::find(const Hash128& wanted) const {
  for (std::size_t at = 0; at < hashes.size(); at += 16)
    if (std::memcmp(hashes.data() + at, wanted.canonical.data(), 16) == 0) return at / 16;
  return std::nullopt;
}
Result<AppendRowView> AppendRowView::decode(BytesView bytes) {
  ByteReader reader(bytes);
  const bool known = take_version(reader);
  AppendRowView row;
  row.end = static_cast<std::int64_t>(take_varint(reader));
  row.created_at = reader.le<std::int64_t>();
  const std::uint64_t count = take_varint(reader);
  if (count > reader.left() / 16) reader.fail();
  row.hashes = reader.take(count * 16);
  const std::uint64_t retained = take_varint(reader);
  if (retained != 0) row.retained_bytes = static_cast<std::uint32_t>(retained - 1);
  if (!known || !reader.done() || row.end < 0 || retained > std::uint64_t{1} << 32)
    return detail::undecodable_row("append row");
  return row;
}

Bytes TimerRow::encode() const {
  const auto uuid = uuid_of(transaction_id);
  const bool failed = attempts != 0 || last_error.has_value();
  const auto flag = [](bool is, std::uint8_t bit) { return is ? int{bit} : 0; };
  const int flags = flag(partition != kDefaultPartitionName, kTimerNamed) |
                    flag(visible_at.has_value(), kTimerVisible) | flag(raw, kTimerRaw) |
                    flag(encrypted, kTimerEncrypted) | flag(failed, kTimerFailed) |
                    flag(producer_sub.has_value(), kTimerSubject) | flag(uuid.has_value(), kTimerUuid);
  Bytes out;
  out.reserve(96 + partition.size() + transaction_id.size() + payload.size());
  out.push_back(kVersion);
  out.push_back(static_cast<char>(flags));
  append_le(out, deliver_at);
  append_delta(out, created, deliver_at);
  append_delta(out, updated, created);
  out.append(message_id.view());
  if (uuid) out.append(uuid->view());
  if (!uuid) append_length_prefixed(out, transaction_id);
  if (partition != kDefaultPartitionName) append_length_prefixed(out, partition);
  if (visible_at) append_delta(out, *visible_at, deliver_at);
  if (failed) {
    append_varint(out, attempts);
    append_varint(out, last_error ? last_error->size() + 1 : 0);
    out.append(last_error.value_or(std::string()));
  }
  if (producer_sub) append_length_prefixed(out, *producer_sub);
  append_length_prefixed(out, payload);
  return out;
}

Result<TimerRow> TimerRow::decode(BytesView bytes) {
  ByteReader reader(bytes);
  const bool known = take_version(reader);
  const auto flags = reader.le<std::uint8_t>();
  TimerRow row;
  row.deliver_at = reader.le<std::int64_t>();
  row.created = read_delta(reader, row.deliver_at);
  row.updated = read_delta(reader, row.created);
  row.message_id.bytes = reader.array<16>();
  if ((flags & kTimerUuid) != 0) row.transaction_id = Uuid{reader.array<16>()}.str();
  if ((flags & kTimerUuid) == 0) row.transaction_id.assign(read_length_prefixed(reader));
  row.partition.assign((flags & kTimerNamed) != 0 ? read_length_prefixed(reader) : kDefaultPartitionName);
  if ((flags & kTimerVisible) != 0) row.visible_at = read_delta(reader, row.deliver_at);
  std::uint64_t attempts = 0, error = 0;
  if ((flags & kTimerFailed) != 0) {
    attempts = take_varint(reader);
    error = take_varint(reader);
    if (error != 0) row.last_error = std::string(reader.take(error - 1));
  }
  if ((flags & kTimerSubject) != 0) row.producer_sub = std::string(read_length_prefixed(reader));
  row.attempts = static_cast<std::uint32_t>(attempts);
  row.raw = (flags & kTimerRaw) != 0;
  row.encrypted = (flags & kTimerEncrypted) != 0;
  row.payload.assign(read_length_prefixed(reader));
  // Reject non-canonical encodings.
  const bool canonical = ((flags & kTimerNamed) != 0) == (row.partition != kDefaultPartitionName) &&
                         ((flags & kTimerUuid) != 0) == uuid_of(row.transaction_id).has_value() &&
                         ((flags & kTimerFailed) != 0) == (attempts != 0 || error != 0) &&
                         attempts <= UINT32_MAX;
  if (!known || !reader.done() || flags > kTimerFlags || !canonical) return detail::undecodable_row("timer");
  return row;
}

Bytes encode_i64_row(std::int64_t value) {
  Bytes out(1, kVersion);
  append_varint(out, zigzag_encode(value));
  return out;
}
Result<std::int64_t> decode_i64_row(BytesView bytes) {
  ByteReader reader(bytes);
  const bool known = take_version(reader);
  const std::int64_t value = zigzag_decode(take_varint(reader));
  if (!known || !reader.done()) return detail::undecodable_row("a number");
  return value;
}
Bytes encode_pid_row(Pid pid) {
  Bytes out(1, kVersion);
  append_varint(out, pid.value);
  return out;
}
Result<Pid> decode_pid_row(BytesView bytes) {
  ByteReader reader(bytes);
  const bool known = take_version(reader);
  const Pid pid{take_varint(reader)};
  if (!known || !reader.done()) return detail::undecodable_row("a pid");
  return pid;
}

}  // namespace queen::store
