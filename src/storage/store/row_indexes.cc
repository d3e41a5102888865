#include "store/row_indexes.h"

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

}  // namespace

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
  const bool is_failure = keyspace == Keyspace::dlq;
  const auto key_of = [&](BytesView value) {
    return is_failure ? failure_key(key, value) : window_key(key, value);
  };
  const std::optional<Bytes> old_key = before.and_then(key_of), new_key = after.and_then(key_of);
  if (old_key == new_key) return;

  KeySet& index = is_failure ? failures : windows;
  if (old_key) index.erase(*old_key);
  if (new_key) index.insert(*new_key);
}

}  // namespace queen::store
