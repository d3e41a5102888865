// Fuzzes the store's row and key decoders. Accepted input must re-encode to the same bytes.
#include <array>
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "store/schema/tables.h"

namespace {

using namespace queen;
using namespace queen::store;

template <class Row>
void round_trip(BytesView bytes) {
  const auto row = decode_row<Row>(bytes);
  if (row) INVARIANT(encode_row(*row) == bytes, "a row of {} bytes does not round-trip", bytes.size());
}

template <class Decode, class Encode>
void decode_small(BytesView bytes, Decode decode, Encode encode) {
  const auto value = decode(bytes);
  if (value) INVARIANT(encode(*value) == bytes, "a value of {} bytes does not round-trip", bytes.size());
}

void decode_small_rows(BytesView bytes) {
  round_trip<ErasureRow>(bytes);
  round_trip<RedriveRow>(bytes);
  decode_small(bytes, decode_i64_row, encode_i64_row);
  round_trip<std::vector<Uuid>>(bytes);
  round_trip<Bytes>(bytes);
  decode_small(bytes, decode_meta_u64, encode_meta_u64);
  decode_small(bytes, decode_meta_u32_list, encode_meta_u32_list);
  const auto append = decode_row<AppendRowView>(bytes);
  if (!append) return;
  Bytes again;
  append->append_to(again);
  INVARIANT(again == bytes, "an append row of {} bytes does not round-trip", bytes.size());
}

void parse_keys(BytesView bytes) {
  if (const auto key = kTxns.parse(bytes))
    INVARIANT(kTxns.key(key->pid, key->base_offset) == bytes, "a txns key of {} bytes", bytes.size());
  if (const auto key = kQueues.parse(bytes))
    INVARIANT(kQueues.key(key->tenant, key->queue) == bytes, "a queue key of {} bytes", bytes.size());
  if (const auto key = kGroups.parse(bytes))
    INVARIANT(kGroups.key(key->tenant, key->queue, key->group) == bytes, "a group key of {} bytes",
              bytes.size());
  if (const auto key = kCursors.parse(bytes))
    INVARIANT(kCursors.key(key->pid, key->group) == bytes, "a cursor key of {} bytes", bytes.size());
  if (const auto key = kCounters.parse(bytes))
    INVARIANT(kCounters.key(key->scope, key->id, key->counter) == bytes, "a counter key of {} bytes",
              bytes.size());
}

using Decoder = void (*)(BytesView);
constexpr std::array<Decoder, 13> kDecoders = {
    round_trip<QueueRow>,        round_trip<GroupRow>, round_trip<PartitionRow>,  round_trip<CursorRow>,
    round_trip<AppendRow>,       round_trip<KvRow>,    round_trip<DeadLetterRow>, round_trip<TimerRow>,
    round_trip<StreamsQueryRow>, round_trip<QuotaRow>, round_trip<GarbageRow>,    decode_small_rows,
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  const BytesView bytes(reinterpret_cast<const char*>(data) + 1, size - 1);
  kDecoders[data[0] % kDecoders.size()](bytes);
  parse_keys(bytes);
  return 0;
}
