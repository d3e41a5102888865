// Fuzzes the row and key decoders of every table. Accepted input must re-encode to the same bytes.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "store/schema/tables.h"

namespace {

using namespace queen;
using namespace queen::store;

void round_trip(std::string_view name, BytesView bytes, const auto& decoded, const auto& encode) {
  if (decoded) INVARIANT(encode(*decoded) == bytes, "{} bytes of {} do not round-trip", bytes.size(), name);
}

template <class Key, class Row>
void decode_as(const Table<Key, Row>& table, BytesView bytes) {
  const std::string_view name = name_of(table.keyspace);
  round_trip(name, bytes, table.decode(bytes), [&](const Row& row) { return table.encode(row); });
  round_trip(name, bytes, table.parse(bytes), [&](const Key& key) { return table.key(key); });
}

void decode_without_table(BytesView bytes) {
  round_trip("an integer", bytes, decode_i64_row(bytes), encode_i64_row);
  round_trip("meta", bytes, decode_meta_u64(bytes), encode_meta_u64);
  round_trip("meta", bytes, decode_meta_u32_list(bytes), encode_meta_u32_list);
  round_trip("an append's view", bytes, decode_row<AppendRowView>(bytes), [](const AppendRowView& row) {
    Bytes again;
    row.append_to(again);
    return again;
  });
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  const Keyspace keyspace = kKeyspaces[data[0] % kKeyspaces.size()];
  const BytesView bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  const bool has_table = kTables.any([&](const auto& table) {
    if (table.keyspace == keyspace) decode_as(table, bytes);
    return table.keyspace == keyspace;
  });
  if (!has_table) decode_without_table(bytes);
  return 0;
}
