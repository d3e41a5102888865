#include "store/row_indexes.h"

#include "base/hash.h"
#include "base/invariant.h"
#include "json/reader.h"
#include "store/table/table.h"

namespace queen::store {
namespace {

std::optional<Bytes> failure_key(BytesView key, BytesView value) {
  auto name = parse_key<DlqKey>(key);
  const auto row = decode_row<DeadLetterHead>(value);
  if (!name || !row) return std::nullopt;
  return KeyCodec<FailureKey>::key(FailureKey::of(*std::move(name), *row));
}

std::optional<Bytes> window_key(BytesView key, BytesView value) {
  const auto row = decode_row<StreamsStateRow>(value);
  const auto end_ms = row ? window_end_of(row->value) : std::nullopt;
  const auto name = end_ms ? parse_key<StreamsStateKey>(key) : std::nullopt;
  if (!name) return std::nullopt;
  return KeyCodec<WindowKey>::key(name->query_id, name->pid, *end_ms, name->key);
}

void move_in(KeySet& index, const std::optional<Bytes>& old_key, const std::optional<Bytes>& new_key) {
  if (old_key == new_key) return;
  if (old_key) index.erase(*old_key);
  if (new_key) index.insert(*new_key);
}

// The tenant is the first field, and a UUID, so it has no escaped zeros.
std::string_view tenant_in(BytesView key) {
  return key.substr(0, key.find('\0'));
}

// Returns a reader of what follows the tenant and the name after it.
KeyReader after_two_names(BytesView key) {
  KeyReader reader(key);
  reader.skip_name();
  reader.skip_name();
  return reader;
}

// Decodes only the length of the value, which follows the row's version, so that a write copies nothing.
std::int64_t kv_bytes_of(BytesView key, std::optional<BytesView> row) {
  if (!row) return 0;
  ByteReader fields(*row);
  fields.le<std::uint8_t>();
  return std::ssize(after_two_names(key).raw()) + std::ssize(fields.sized32());
}

std::int64_t timer_bytes_of(BytesView key, std::optional<BytesView> row) {
  if (!row) return 0;
  std::string timer;
  after_two_names(key).read(timer);
  return std::ssize(timer) + std::ssize(*row);
}

BytesView trace_name_in(BytesView key) {
  return key.substr(0, key.size() - after_two_names(key).raw().size());
}

// Without its sequence number, the key of a trace event identifies its message.
std::uint64_t message_of_trace(BytesView trace_key) {
  return xxh3_64(trace_key.substr(0, trace_key.size() - sizeof(TraceKey::sequence)));
}

}  // namespace

void TenantBytes::add(std::string_view tenant, std::int64_t bytes) {
  if (bytes == 0) return;
  auto found = bytes_.find(tenant);
  if (found == bytes_.end()) found = bytes_.emplace(tenant, 0).first;

  found->second += bytes;
  INVARIANT(found->second >= 0, "the rows of a tenant have {} bytes", found->second);
  if (found->second == 0) bytes_.erase(found);
}

std::uint64_t TenantBytes::of(std::string_view tenant) const {
  const auto found = bytes_.find(tenant);
  return found != bytes_.end() ? static_cast<std::uint64_t>(found->second) : 0;
}

void TracedMessages::add(BytesView key, BytesView value) {
  ++names_[Bytes(trace_name_in(key))][message_of_trace(value)];
}

void TracedMessages::remove(BytesView key, BytesView value) {
  const auto name = names_.find(trace_name_in(key));
  INVARIANT(name != names_.end(), "an index lacks a trace name");
  const auto events = name->second.find(message_of_trace(value));
  INVARIANT(events != name->second.end(), "an index lacks a trace event");

  if (--events->second == 0) name->second.erase(events);
  if (name->second.empty()) names_.erase(name);
}

std::size_t TracedMessages::count(BytesView prefix) const {
  const auto name = names_.find(prefix);
  return name != names_.end() ? name->second.size() : 0;
}

FailureKey FailureKey::of(DlqKey key, const DeadLetterHead& row) {
  return {.tenant = std::move(key.tenant),
          .queue = std::move(key.queue),
          .group = std::string(row.group),
          .inverted_time = ~row.failed_at,
          .inverted_pid = ~row.pid.value,
          .inverted_offset = ~row.offset,
          .dlq_id = key.dlq_id};
}

std::optional<std::int64_t> window_end_of(BytesView json) {
  JsonScanner scanner(json);
  JsonFields fields;
  const JsonValue* end = fields.read(scanner) ? fields.find("windowEnd") : nullptr;
  return end != nullptr ? integer_of(*end) : std::nullopt;
}

KeySet::KeySet() : table_(std::make_unique<detail::Table>(detail::Table::Changes::ignored)) {}
KeySet::~KeySet() = default;

void KeySet::insert(BytesView key) {
  table_->put(key, {}, 0);
}

void KeySet::erase(BytesView key) {
  const bool has_existed = table_->erase(key);
  INVARIANT(has_existed, "an index lacks a row of its table");
}

std::size_t KeySet::count(BytesView from, BytesView end) const {
  return table_->count(from, end);
}

void KeySet::scan(BytesView prefix, BytesView from, std::size_t skipped,
                  FunctionRef<bool(BytesView)> visit) const {
  table_->scan(
      prefix, from, [&](BytesView key, const detail::Table::RowRef&) { return visit(key); }, skipped);
}

void RowIndexes::update(Keyspace keyspace, BytesView key, std::optional<BytesView> before,
                        std::optional<BytesView> after) {
  INVARIANT(cover(keyspace), "{} has no index", name_of(keyspace));

  if (keyspace == Keyspace::kv) {
    kv_bytes.add(tenant_in(key), kv_bytes_of(key, after) - kv_bytes_of(key, before));
  } else if (keyspace == Keyspace::timers) {
    timer_bytes.add(tenant_in(key), timer_bytes_of(key, after) - timer_bytes_of(key, before));
  } else if (keyspace == Keyspace::trace_names) {
    if (before) traced.remove(key, *before);
    if (after) traced.add(key, *after);
  } else if (keyspace == Keyspace::dlq) {
    const auto key_of = [key](BytesView value) { return failure_key(key, value); };
    move_in(failures, before.and_then(key_of), after.and_then(key_of));
  } else {
    const auto key_of = [key](BytesView value) { return window_key(key, value); };
    move_in(windows, before.and_then(key_of), after.and_then(key_of));
  }
}

}  // namespace queen::store
