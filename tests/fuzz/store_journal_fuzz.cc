// Fuzzes the journal's decoder and merge. The input is cut into blocks that get valid checksums, two per run.
// If they are accepted, the merge must agree with a Delta of the same rows.
#include "base/hash.h"
#include "base/invariant.h"
#include "store/checkpoint/journal.h"

using namespace queen;
using namespace queen::store;

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const BytesView bytes(reinterpret_cast<const char*>(data), size);
  if (const auto list = store::detail::JournalRuns::decode(bytes))
    INVARIANT(list->encode() == bytes, "a list of runs does not round-trip");

  std::vector<Bytes> blocks;
  std::vector<store::detail::RunPosition> runs;
  for (ByteReader in(bytes); in.ok() && !in.done();) {
    const std::uint64_t number = blocks.size();
    Bytes& block = blocks.emplace_back(in.take(in.le<std::uint8_t>()));
    append_le(block, xxh3_64(block, number));
    if (number % 2 == 0) runs.push_back({number, number, 0});
    ++runs.back().end_block;
  }
  Bytes merged, expected;
  store::detail::JournalMerge merge(runs, [&](std::uint64_t number) { return BytesView(blocks[number]); });
  for (; merge.row() != nullptr; merge.next()) merge.row()->append_to(merged);
  if (!merge.status()) return 0;

  Delta delta;
  for (const BytesView block : blocks) {
    for (ByteReader in(block.substr(0, block.size() - 8)); !in.done();) {
      const DeltaRow row = DeltaRow::take(in);
      if (row.value)
        delta.put(row.keyspace, row.key, *row.value, row.checksum);
      else
        delta.erase(row.keyspace, row.key);
    }
  }
  delta.each([&](const DeltaRow& row) {
    row.append_to(expected);
    return true;
  });
  INVARIANT(merged == expected, "the merge of {} runs differs from their rows", runs.size());
  return 0;
}
