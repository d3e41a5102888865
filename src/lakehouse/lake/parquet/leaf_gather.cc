#include "lake/parquet/leaf_gather.h"

#include <parquet/column_page.h>
#include <parquet/statistics.h>

#include <algorithm>
#include <bit>
#include <boost/unordered/unordered_flat_map.hpp>
#include <functional>

#include "base/async/give_way.h"
#include "lake/parquet/page_encodings.h"
#include "lake/typed/pointer_set.h"

namespace queen::lake {
namespace {

// A definition level for each row, and the values of those that are not NULL.
template <class Value>
struct FlatCells {
  std::vector<std::int16_t> definitions;
  std::vector<Value> values;

  // `read(count, definitions, repetitions, values, present)` works like libparquet's ReadBatch().
  template <class Read>
  static FlatCells read_from(std::size_t rows, const Read& read) {
    FlatCells cells{.definitions = std::vector<std::int16_t>(rows), .values = std::vector<Value>(rows)};
    std::vector<std::int16_t> repetitions(kPlainBatchCells);
    std::size_t values = 0;

    for (std::size_t row = 0; row < rows; give_way()) {
      std::int64_t present = 0;
      const auto wanted = static_cast<std::int64_t>(std::min(rows - row, kPlainBatchCells));
      const std::int64_t count =
          read(wanted, &cells.definitions[row], repetitions.data(), &cells.values[values], &present);
      if (count == 0) throw parquet::ParquetException("a column ends early");
      row += static_cast<std::size_t>(count);
      values += static_cast<std::size_t>(present);
    }
    cells.values.resize(values);
    return cells;
  }

  bool has_nulls() const { return values.size() < definitions.size(); }

  std::size_t count_values(std::size_t first, std::size_t rows, std::int16_t defined) const {
    if (!has_nulls()) return rows;
    if (values.empty()) return 0;
    return static_cast<std::size_t>(std::ranges::count(std::span(definitions).subspan(first, rows), defined));
  }
};

template <class Value>
FlatCells<Value> pick(const std::vector<FlatCells<Value>>& inputs, std::span<const RowRun> runs,
                      std::int16_t defined) {
  std::size_t rows = 0;
  for (const RowRun& run : runs) rows += run.rows;
  FlatCells<Value> picked;
  picked.values.reserve(rows);

  // Most leaves are NULL in every row or in none.
  const std::int16_t first_level = inputs.front().definitions.front();
  const bool are_levels_equal = std::ranges::all_of(inputs, [first_level](const FlatCells<Value>& input) {
    return std::ranges::count(input.definitions, first_level) == std::ssize(input.definitions);
  });
  picked.definitions.assign(rows, first_level);
  if (are_levels_equal && first_level != defined) return picked;

  struct Position {
    std::size_t row = 0, value = 0;
  };
  std::vector<Position> positions(inputs.size());
  auto level = picked.definitions.begin();
  for (const RowRun& run : runs) {
    const FlatCells<Value>& input = inputs[run.input];
    Position& at = positions[run.input];
    const std::size_t first = at.value + input.count_values(at.row, run.first - at.row, defined);
    const std::size_t count = input.count_values(run.first, run.rows, defined);
    at = {.row = run.first + run.rows, .value = first + count};

    picked.values.append_range(std::span(input.values).subspan(first, count));
    if (!are_levels_equal)
      level = std::ranges::copy(std::span(input.definitions).subspan(run.first, run.rows), level).out;
  }
  return picked;
}

// Numbers values in the order of their first use.
template <class Value>
class NewDictionary {
 public:
  explicit NewDictionary(const parquet::ColumnDescriptor& column) : column_(column) {}

  // Adds an old dictionary, which must outlive this one. Returns the old index of its first value.
  std::int32_t add_old(std::span<const Value> values) {
    const auto first = static_cast<std::int32_t>(old_values_.size());
    old_values_.append_range(values);
    new_indexes_.resize(old_values_.size(), kUnused);
    return first;
  }

  // No dictionary may be added afterwards.
  void renumber(std::span<std::int32_t> indexes) {
    for (std::int32_t& index : indexes) {
      const auto old_index = static_cast<std::size_t>(index);
      std::int32_t& new_index = new_indexes_.at(old_index);
      if (new_index == kUnused) new_index = index_of(old_values_[old_index]);
      index = new_index;
    }
  }

  std::span<const Value> values() const { return values_; }
  BytesView page() const { return page_; }

 private:
  static constexpr std::int32_t kUnused = -1;

  std::int32_t index_of(const Value& value) {
    BytesView bytes(reinterpret_cast<const char*>(&value), sizeof value);
    if constexpr (kBorrowsBytes<Value>) bytes = bytes_in(value, column_);
    const auto [known, is_new] = index_by_bytes_.try_emplace(bytes, values_.size());
    if (!is_new) return known->second;

    values_.push_back(value);
    if constexpr (std::is_same_v<Value, parquet::ByteArray>) append_le(page_, value.len);
    page_ += bytes;
    return known->second;
  }

  const parquet::ColumnDescriptor& column_;
  std::vector<Value> old_values_, values_;
  std::vector<std::int32_t> new_indexes_;
  boost::unordered_flat_map<BytesView, std::int32_t, KeyHash> index_by_bytes_;
  Bytes page_;  // `values_` in the encoding PLAIN
};

void append_levels(Bytes& page, std::span<const std::int16_t> levels, std::int16_t highest) {
  if (highest == 0) return;
  const std::size_t length_at = page.size();
  append_le(page, std::uint32_t{0});
  append_runs(page, levels, std::bit_width(static_cast<unsigned>(highest)));
  store_le(&page[length_at], static_cast<std::uint32_t>(page.size() - length_at - sizeof(std::uint32_t)));
}

// Returns the size of the pages before compression. `append_values(page, values)` encodes those of one page.
template <class Value, class Append>
std::int64_t write_data_pages(const FlatCells<Value>& cells, parquet::Encoding::type encoding,
                              const Append& append_values, const ChunkOutput& output) {
  const parquet::ColumnDescriptor& column = *output.entry.descr();
  const auto page_rows = static_cast<std::size_t>(
      std::min<std::int64_t>(output.properties.max_rows_per_page(),
                             output.properties.data_pagesize() / std::int64_t{sizeof(Value)}));
  const std::vector<std::int16_t> repetitions(column.max_repetition_level() > 0 ? page_rows : 0);
  const auto compressed = parquet::AllocateBuffer(output.properties.memory_pool());

  Bytes page;
  std::int64_t bytes = 0;
  for (std::size_t row = 0, value = 0; row < cells.definitions.size(); give_way()) {
    const std::size_t rows = std::min(page_rows, cells.definitions.size() - row);
    const std::size_t values = cells.count_values(row, rows, column.max_definition_level());
    page.clear();
    append_levels(page, std::span(repetitions).first(std::min(rows, repetitions.size())),
                  column.max_repetition_level());
    append_levels(page, std::span(cells.definitions).subspan(row, rows), column.max_definition_level());
    append_values(page, std::span(cells.values).subspan(value, values));

    output.pages.Compress(arrow::Buffer(BytesView(page)), compressed.get());
    bytes += output.pages.WriteDataPage(parquet::DataPageV1(compressed, static_cast<std::int32_t>(rows),
                                                            encoding, parquet::Encoding::RLE,
                                                            parquet::Encoding::RLE, std::ssize(page)));
    row += rows;
    value += values;
  }
  return bytes;
}

// `values` has each value of the chunk at least once.
template <class Type>
void close_chunk(std::span<const typename Type::c_type> values, std::size_t nulls, bool has_dictionary,
                 const ChunkOutput& output) {
  const parquet::ColumnDescriptor& column = *output.entry.descr();
  if (output.properties.statistics_enabled(column.path()) &&
      column.sort_order() != parquet::SortOrder::UNKNOWN) {
    const auto statistics = parquet::MakeStatistics<Type>(&column, output.properties.memory_pool());
    statistics->Update(values.data(), std::ssize(values), static_cast<std::int64_t>(nulls));

    parquet::EncodedStatistics encoded = statistics->Encode();
    encoded.ApplyStatSizeLimits(output.properties.max_statistics_size(column.path()));
    encoded.set_is_signed(column.sort_order() == parquet::SortOrder::SIGNED);
    output.entry.SetStatistics(encoded);
  }
  output.pages.Close(has_dictionary, /*fallback=*/false);
}

}  // namespace

LeafGather::LeafGather(const GroupReaders& inputs, std::span<const RowRun> runs)
    : inputs_(inputs), runs_(runs), decoded_rows_(inputs.size()) {
  for (const RowRun& run : runs) decoded_rows_[run.input] = run.first + run.rows;
}

std::optional<std::int64_t> LeafGather::write(int leaf, const ChunkOutput& output) const {
  const auto has_cell_per_row = [leaf](const auto& input) {
    return input->metadata()->ColumnChunk(leaf)->num_values() == input->metadata()->num_rows();
  };
  if (!std::ranges::all_of(inputs_, has_cell_per_row)) return std::nullopt;

  const parquet::ColumnDescriptor& column = *output.entry.descr();
  const bool has_deltas = output.properties.encoding(column.path()) == parquet::Encoding::DELTA_BINARY_PACKED;
  switch (column.physical_type()) {
    case parquet::Type::INT32:
      if (has_deltas) return write_deltas<parquet::Int32Type>(leaf, output);
      return std::nullopt;
    case parquet::Type::INT64:
      if (has_deltas) return write_deltas<parquet::Int64Type>(leaf, output);
      return write_indexes<parquet::Int64Type>(leaf, output);
    case parquet::Type::FLOAT:
      return write_indexes<parquet::FloatType>(leaf, output);
    case parquet::Type::DOUBLE:
      return write_indexes<parquet::DoubleType>(leaf, output);
    case parquet::Type::BYTE_ARRAY:
      return write_indexes<parquet::ByteArrayType>(leaf, output);
    default:
      return std::nullopt;
  }
}

template <class Type>
std::int64_t LeafGather::write_deltas(int leaf, const ChunkOutput& output) const {
  using Value = Type::c_type;
  std::vector<FlatCells<Value>> cells;
  for (std::size_t i = 0; i < inputs_.size(); ++i) {
    const auto reader = std::static_pointer_cast<parquet::TypedColumnReader<Type>>(inputs_[i]->Column(leaf));
    const auto read = [&reader](auto... arguments) { return reader->ReadBatch(arguments...); };
    cells.push_back(FlatCells<Value>::read_from(decoded_rows_[i], read));
  }

  const FlatCells<Value> picked = pick(cells, runs_, output.entry.descr()->max_definition_level());
  const auto append = [](Bytes& page, std::span<const Value> values) { append_deltas(page, values); };
  const std::int64_t bytes = write_data_pages(picked, parquet::Encoding::DELTA_BINARY_PACKED, append, output);
  close_chunk<Type>(picked.values, picked.definitions.size() - picked.values.size(), false, output);
  return bytes;
}

template <class Type>
std::optional<std::int64_t> LeafGather::write_indexes(int leaf, const ChunkOutput& output) const {
  using Value = Type::c_type;
  constexpr auto kDictionary = parquet::ExposedEncoding::DICTIONARY;
  constexpr std::int64_t kNullChunkBytesMax = 1024;

  // A chunk of NULLs has no dictionary, and needs none.
  std::vector<std::shared_ptr<parquet::TypedColumnReader<Type>>> readers;
  for (const auto& input : inputs_) {
    readers.push_back(std::static_pointer_cast<parquet::TypedColumnReader<Type>>(
        input->ColumnWithExposeEncoding(leaf, kDictionary)));
    if (readers.back()->GetExposedEncoding() != kDictionary &&
        input->metadata()->ColumnChunk(leaf)->total_uncompressed_size() > kNullChunkBytesMax)
      return std::nullopt;
  }

  std::vector<FlatCells<std::int32_t>> cells;
  NewDictionary<Value> dictionary(*output.entry.descr());
  for (std::size_t i = 0; i < readers.size(); ++i) {
    const bool has_dictionary = readers[i]->GetExposedEncoding() == kDictionary;
    std::vector<Value> ignored(has_dictionary ? 0 : kPlainBatchCells);
    const Value* values = nullptr;
    std::int32_t value_count = 0;
    const auto read = [&](auto count, auto* definitions, auto* repetitions, auto* indexes, auto* present) {
      return has_dictionary ? readers[i]->ReadBatchWithDictionary(count, definitions, repetitions, indexes,
                                                                  present, &values, &value_count)
                            : readers[i]->ReadBatch(count, definitions, repetitions, ignored.data(), present);
    };
    cells.push_back(FlatCells<std::int32_t>::read_from(decoded_rows_[i], read));
    if (!has_dictionary && !cells.back().values.empty()) return std::nullopt;

    if (const std::int32_t first = dictionary.add_old({values, static_cast<std::size_t>(value_count)}))
      for (std::int32_t& index : cells.back().values) index += first;
  }

  FlatCells<std::int32_t> picked = pick(cells, runs_, output.entry.descr()->max_definition_level());
  dictionary.renumber(picked.values);
  if (std::ssize(dictionary.page()) >= output.properties.dictionary_pagesize_limit()) return std::nullopt;

  const std::size_t distinct = dictionary.values().size();
  std::int64_t bytes = 0;
  if (distinct > 0)
    bytes = output.pages.WriteDictionaryPage({std::make_shared<arrow::Buffer>(dictionary.page()),
                                              static_cast<std::int32_t>(distinct), parquet::Encoding::PLAIN});

  const auto append = [distinct](Bytes& page, std::span<const std::int32_t> indexes) {
    if (distinct == 0) return;
    const int bits = std::max(1, std::bit_width(distinct - 1));
    page += static_cast<char>(bits);
    append_runs(page, indexes, bits);
  };
  const auto encoding = distinct > 0 ? parquet::Encoding::RLE_DICTIONARY : parquet::Encoding::PLAIN;
  bytes += write_data_pages(picked, encoding, append, output);
  close_chunk<Type>(dictionary.values(), picked.definitions.size() - picked.values.size(), distinct > 0,
                    output);
  return bytes;
}

}  // namespace queen::lake
