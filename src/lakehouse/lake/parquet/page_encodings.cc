#include "lake/parquet/page_encodings.h"

#include <algorithm>
#include <array>
#include <bit>
#include <limits>
#include <type_traits>

#include "base/invariant.h"
#include "base/varint.h"

namespace queen::lake {
namespace {

void append_zigzag(Bytes& page, std::int64_t number) {
  append_varint(page, (static_cast<std::uint64_t>(number) << 1) ^ static_cast<std::uint64_t>(number >> 63));
}

// Appends `values` and then zeros, `count` in all, from the lowest bit of each byte on.
template <class Value>
void append_packed(Bytes& page, std::span<const Value> values, std::size_t count, int bits) {
  INVARIANT(values.size() <= count && count % 8 == 0, "{} values do not fill {}", values.size(), count);
  if (bits == 0) return;
  const std::size_t start = page.size(), end = start + count / 8 * static_cast<std::size_t>(bits);
  page.resize(end + sizeof(std::uint64_t));

  char* next = &page[start];
  std::uint64_t word = 0;
  int used = 0;
  for (const Value value : values) {
    const auto wide = static_cast<std::uint64_t>(value);
    word |= wide << used;
    used += bits;
    if (used < 64) continue;

    store_le(next, word);
    next += sizeof word;
    used -= 64;
    word = used == 0 ? 0 : wide >> (bits - used);
  }
  store_le(next, word);
  page.resize(end);
}

template <class Value>
bool are_all(std::span<const Value> values, Value wanted) {
  Value differences = 0;
  for (const Value value : values) differences |= static_cast<Value>(value ^ wanted);
  return differences == 0;
}

// Runs begin at multiples of kRunValues. The page's compression removes the repetitions within those.
template <class Value>
void append_runs_of(Bytes& page, std::span<const Value> values, int bits) {
  static constexpr std::size_t kRunValues = 256;
  const auto block_at = [&values](std::size_t first) {
    return values.subspan(first, std::min(kRunValues, values.size() - first));
  };

  while (!values.empty()) {
    std::size_t taken = 0;
    while (taken < values.size() && are_all(block_at(taken), values.front())) taken += block_at(taken).size();

    if (taken > 0) {
      append_varint(page, taken << 1);
      for (int bit = 0; bit < bits; bit += 8) page += static_cast<char>(values.front() >> bit);
    } else {
      taken = block_at(0).size();
      const std::size_t groups = (taken + 7) / 8;
      append_varint(page, (groups << 1) | 1);
      append_packed(page, block_at(0), 8 * groups, bits);
    }
    values = values.subspan(taken);
  }
}

// The blocks are those that DuckDB writes. Differences wrap around, as the format prescribes.
template <class Value>
void append_deltas_of(Bytes& page, std::span<const Value> values) {
  using Unsigned = std::make_unsigned_t<Value>;
  constexpr std::size_t kMiniblocks = 8, kMiniblockValues = 256,
                        kBlockValues = kMiniblocks * kMiniblockValues;
  for (const std::size_t number : {kBlockValues, kMiniblocks, values.size()}) append_varint(page, number);
  append_zigzag(page, values.empty() ? 0 : values.front());

  std::array<Unsigned, kBlockValues> block{};
  for (std::size_t first = 1; first < values.size(); first += kBlockValues) {
    const auto deltas = std::span(block).first(std::min(kBlockValues, values.size() - first));
    Value lowest = std::numeric_limits<Value>::max();
    for (std::size_t i = 0; i < deltas.size(); ++i) {
      deltas[i] = static_cast<Unsigned>(values[first + i]) - static_cast<Unsigned>(values[first + i - 1]);
      lowest = std::min(lowest, static_cast<Value>(deltas[i]));
    }
    append_zigzag(page, lowest);

    const std::size_t widths = page.size();
    page.append(kMiniblocks, '\0');
    for (std::size_t start = 0; start < deltas.size(); start += kMiniblockValues) {
      const auto miniblock = deltas.subspan(start, std::min(kMiniblockValues, deltas.size() - start));
      Unsigned all_bits = 0;
      for (Unsigned& delta : miniblock) all_bits |= delta -= static_cast<Unsigned>(lowest);

      page[widths + start / kMiniblockValues] = static_cast<char>(std::bit_width(all_bits));
      append_packed<Unsigned>(page, miniblock, kMiniblockValues, std::bit_width(all_bits));
    }
  }
}

}  // namespace

void append_runs(Bytes& page, std::span<const std::int16_t> values, int bits) {
  append_runs_of(page, values, bits);
}

void append_runs(Bytes& page, std::span<const std::int32_t> values, int bits) {
  append_runs_of(page, values, bits);
}

void append_deltas(Bytes& page, std::span<const std::int32_t> values) {
  append_deltas_of(page, values);
}

void append_deltas(Bytes& page, std::span<const std::int64_t> values) {
  append_deltas_of(page, values);
}

}  // namespace queen::lake
