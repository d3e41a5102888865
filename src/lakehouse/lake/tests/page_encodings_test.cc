#include "lake/parquet/page_encodings.h"

#include <gtest/gtest.h>
#include <parquet/column_reader.h>
#include <parquet/encoding.h>

#include <limits>

#include "base/ids.h"

namespace queen::lake {
namespace {

constexpr std::size_t kCounts[] = {0, 1, 2, 7, 9, 255, 256, 257, 258, 2048, 2049, 2050, 5000};

// Stretches of one value take turns with random ones.
template <class Value>
std::vector<Value> random_values(SeededRandom& random, std::size_t count, int bits) {
  const auto next = [&] { return static_cast<Value>(bits == 0 ? 0 : random.next() >> (64 - bits)); };
  std::vector<Value> values;
  while (values.size() < count) {
    values.insert(values.end(), random.next() % 2 * (random.next() % 900), next());
    for (auto left = random.next() % 400; left > 0; --left) values.push_back(next());
  }
  values.resize(count);
  return values;
}

template <class Type>
void expect_deltas_read_back(const std::vector<typename Type::c_type>& values) {
  Bytes page;
  append_deltas(page, values);
  const auto decoder = parquet::MakeTypedDecoder<Type>(parquet::Encoding::DELTA_BINARY_PACKED);
  const auto count = static_cast<int>(values.size());
  decoder->SetData(count, reinterpret_cast<const std::uint8_t*>(page.data()), static_cast<int>(page.size()));

  std::vector<typename Type::c_type> read(values.size());
  EXPECT_EQ(decoder->Decode(read.data(), count), count);
  EXPECT_EQ(read, values);
}

template <class Type>
void check_deltas() {
  using Value = Type::c_type;
  using Limits = std::numeric_limits<Value>;
  SeededRandom random(1);
  for (int bits = 0; bits <= Limits::digits + 1; ++bits)
    for (const std::size_t count : kCounts)
      expect_deltas_read_back<Type>(random_values<Value>(random, count, bits));
  expect_deltas_read_back<Type>({Limits::max(), Limits::min(), 0, Limits::min(), Limits::max(), -1});
}

TEST(PageEncodings, LibparquetReadsDeltasOfEveryWidth) {
  check_deltas<parquet::Int32Type>();
  check_deltas<parquet::Int64Type>();
}

TEST(PageEncodings, LibparquetReadsRunsOfEveryWidth) {
  SeededRandom random(2);
  for (int bits = 1; bits <= 15; ++bits)
    for (const std::size_t count : kCounts) {
      const auto levels = random_values<std::int16_t>(random, count, bits);
      Bytes page, page_of_indexes;
      append_runs(page, levels, bits);
      append_runs(page_of_indexes, std::vector<std::int32_t>(levels.begin(), levels.end()), bits);
      EXPECT_EQ(page_of_indexes, page);

      parquet::LevelDecoder decoder;
      decoder.SetDataV2(static_cast<std::int32_t>(page.size()), static_cast<std::int16_t>((1 << bits) - 1),
                        static_cast<int>(count), reinterpret_cast<const std::uint8_t*>(page.data()));
      std::vector<std::int16_t> read(count);
      EXPECT_EQ(decoder.Decode(static_cast<int>(count), read.data()), count);
      EXPECT_EQ(read, levels);
    }
}

TEST(PageEncodings, EqualValuesAreOneRun) {
  Bytes page;
  append_runs(page, std::vector<std::int32_t>(1000, 0x10203), 17);
  EXPECT_EQ(page, "\xD0\x0F\x03\x02\x01");
}

}  // namespace
}  // namespace queen::lake
