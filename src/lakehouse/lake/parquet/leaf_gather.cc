#include "lake/parquet/leaf_gather.h"

#include <arrow/array.h>
#include <arrow/array/builder_binary.h>
#include <arrow/array/builder_primitive.h>
#include <arrow/memory_pool.h>

#include <algorithm>
#include <boost/unordered/unordered_flat_map.hpp>
#include <functional>
#include <numeric>
#include <ranges>

#include "base/async/give_way.h"
#include "lake/typed/pointer_set.h"

namespace queen::lake {
namespace {

// One cell for each row. The value of a NULL means nothing.
template <class Value>
struct FlatCells {
  explicit FlatCells(std::size_t capacity) {
    definitions.reserve(capacity);
    values.reserve(capacity);
  }

  // `read(count, definitions, values, present)` works like libparquet's ReadBatch().
  template <class Read>
  void append(std::size_t rows, std::int16_t defined, const Read& read) {
    std::size_t first = values.size();
    definitions.resize(first + rows);
    values.resize(first + rows);

    while (first < values.size()) {
      std::int64_t present = 0;
      const auto wanted = static_cast<std::int64_t>(std::min(values.size() - first, kPlainBatchCells));
      const auto cells =
          static_cast<std::size_t>(read(wanted, &definitions[first], &values[first], &present));
      if (cells == 0) throw parquet::ParquetException("a column ends early");

      // The values move back to their rows, until no NULL is left before them.
      std::size_t from = first + static_cast<std::size_t>(present);
      for (std::size_t row = first + cells; from > first && from < row;)
        if (definitions[--row] == defined) values[row] = values[--from];
      first += cells;
      give_way();
    }
  }

  std::vector<std::int16_t> definitions;
  std::vector<Value> values;
};

// Numbers strings in the order of their first use.
class NewDictionary {
 public:
  // Adds an old dictionary, which must outlive this one. Returns the old index of its first string.
  std::size_t add_old(std::span<const parquet::ByteArray> strings) {
    old_strings_.append_range(strings);
    new_indexes_.resize(old_strings_.size(), kUnused);
    return old_strings_.size() - strings.size();
  }

  std::int32_t use(std::size_t old_index) {
    std::int32_t& index = new_indexes_.at(old_index);
    if (index != kUnused) return index;

    const BytesView string(old_strings_[old_index]);
    const auto [known, is_new] = index_by_string_.try_emplace(string, strings_.length());
    if (is_new) PARQUET_THROW_NOT_OK(strings_.Append(string));
    return index = known->second;
  }

  // As Parquet stores it, with the length of each string.
  std::int64_t bytes() const { return strings_.value_data_length() + 4 * strings_.length(); }
  std::shared_ptr<arrow::Array> finish() { return value_or_throw(strings_.Finish()); }

 private:
  static constexpr std::int32_t kUnused = -1;

  std::vector<parquet::ByteArray> old_strings_;
  std::vector<std::int32_t> new_indexes_;
  arrow::BinaryBuilder strings_{arrow::system_memory_pool()};
  boost::unordered_flat_map<BytesView, std::int32_t, KeyHash> index_by_string_;
};

void write_indexes(const FlatCells<std::int32_t>& cells, NewDictionary& dictionary,
                   parquet::ColumnWriter& writer) {
  const auto is_defined = std::bind_front(std::equal_to(), writer.descr()->max_definition_level());
  std::vector<std::uint8_t> is_present;
  if (!std::ranges::all_of(cells.definitions, is_defined))
    is_present.append_range(cells.definitions | std::views::transform(is_defined));

  arrow::Int32Builder indexes(arrow::system_memory_pool());
  PARQUET_THROW_NOT_OK(indexes.AppendValues(cells.values.data(), std::ssize(cells.values),
                                            is_present.empty() ? nullptr : is_present.data()));
  const arrow::DictionaryArray leaf(arrow::dictionary(arrow::int32(), arrow::binary()),
                                    value_or_throw(indexes.Finish()), dictionary.finish());

  const auto properties = parquet::default_arrow_writer_properties();
  parquet::ArrowWriteContext context(arrow::system_memory_pool(), properties.get());
  PARQUET_THROW_NOT_OK(writer.WriteArrow(cells.definitions.data(), nullptr, leaf.length(), leaf, &context,
                                         writer.descr()->schema_node()->is_optional()));
}

}  // namespace

LeafGather::LeafGather(const GroupReaders& inputs, std::span<const RowRun> runs)
    : inputs_(inputs), decoded_rows_(inputs.size()) {
  for (const RowRun& run : runs) decoded_rows_[run.input] = run.first + run.rows;
  std::vector<std::size_t> starts(inputs.size());
  std::exclusive_scan(decoded_rows_.begin(), decoded_rows_.end(), starts.begin(), std::size_t{0});

  picked_.reserve(all_decoded_rows());
  for (const RowRun& run : runs)
    for (std::uint64_t row = run.first; row < run.first + run.rows; ++row)
      picked_.push_back(static_cast<std::uint32_t>(starts[run.input] + row));
  repetitions_.resize(std::max(picked_.size(), kPlainBatchCells));
}

std::size_t LeafGather::all_decoded_rows() const {
  return std::ranges::fold_left(decoded_rows_, std::size_t{0}, std::plus());
}

// Most rows have no misfit, and use only one of the columns for their key.
bool LeafGather::write_nulls(int leaf, parquet::ColumnWriter& writer) {
  constexpr std::int64_t kNullChunkBytesMax = 1024;
  const auto is_small = [leaf](const auto& input) {
    return input->metadata()->ColumnChunk(leaf)->total_uncompressed_size() <= kNullChunkBytesMax;
  };
  if (!std::ranges::all_of(inputs_, is_small)) return false;

  LeafBatch<parquet::ByteArrayType> batch;
  for (const auto& input : inputs_)
    for (const auto reader = input->Column(leaf); batch.read_from(*reader, kPlainBatchCells);)
      if (!std::ranges::equal(batch.definitions, std::span(repetitions_).first(batch.definitions.size())))
        return false;

  static_cast<parquet::ByteArrayWriter&>(writer).WriteBatch(std::ssize(picked_), repetitions_.data(),
                                                            repetitions_.data(), nullptr);
  return true;
}

bool LeafGather::write(int leaf, parquet::ColumnWriter& writer) {
  const auto has_cell_per_row = [leaf](const auto& input) {
    return input->metadata()->ColumnChunk(leaf)->num_values() == input->metadata()->num_rows();
  };
  if (!std::ranges::all_of(inputs_, has_cell_per_row)) return false;

  switch (writer.type()) {
    case parquet::Type::BOOLEAN:
      write_numbers<parquet::BooleanType>(leaf, writer);
      return true;
    case parquet::Type::INT32:
      write_numbers<parquet::Int32Type>(leaf, writer);
      return true;
    case parquet::Type::INT64:
      write_numbers<parquet::Int64Type>(leaf, writer);
      return true;
    case parquet::Type::FLOAT:
      write_numbers<parquet::FloatType>(leaf, writer);
      return true;
    case parquet::Type::DOUBLE:
      write_numbers<parquet::DoubleType>(leaf, writer);
      return true;
    case parquet::Type::BYTE_ARRAY:
      return write_nulls(leaf, writer) || write_strings(leaf, writer);
    default:
      return false;
  }
}

template <class Type>
void LeafGather::write_numbers(int leaf, parquet::ColumnWriter& writer) {
  using Stored = LeafBatch<Type>::Stored;
  const std::int16_t defined = writer.descr()->max_definition_level();
  FlatCells<Stored> cells(all_decoded_rows());
  for (std::size_t i = 0; i < inputs_.size(); ++i) {
    const auto reader = std::static_pointer_cast<parquet::TypedColumnReader<Type>>(inputs_[i]->Column(leaf));
    cells.append(decoded_rows_[i], defined,
                 [&](auto count, auto* definitions, Stored* values, auto* present) {
                   return reader->ReadBatch(count, definitions, repetitions_.data(),
                                            reinterpret_cast<Type::c_type*>(values), present);
                 });
  }

  LeafBatch<Type> batch;
  for (const auto positions : picked_ | std::views::chunk(kPlainBatchCells)) {
    batch.definitions.resize(positions.size());
    batch.repetitions.resize(writer.descr()->max_repetition_level() > 0 ? positions.size() : 0);
    batch.values.resize(positions.size());

    std::size_t row = 0, present = 0;
    for (const std::uint32_t position : positions) {
      batch.definitions[row++] = cells.definitions[position];
      batch.values[present] = cells.values[position];
      present += cells.definitions[position] == defined ? 1 : 0;
    }
    batch.write_to(writer);
    give_way();
  }
}

bool LeafGather::write_strings(int leaf, parquet::ColumnWriter& writer) {
  constexpr auto kDictionary = parquet::ExposedEncoding::DICTIONARY;
  std::vector<std::shared_ptr<parquet::ByteArrayReader>> readers;
  for (const auto& input : inputs_) {
    readers.push_back(std::static_pointer_cast<parquet::ByteArrayReader>(
        input->ColumnWithExposeEncoding(leaf, kDictionary)));
    if (readers.back()->GetExposedEncoding() != kDictionary) return false;
  }

  const std::int16_t defined = writer.descr()->max_definition_level();
  FlatCells<std::int32_t> cells(all_decoded_rows());
  NewDictionary dictionary;
  for (std::size_t i = 0; i < readers.size(); ++i) {
    const parquet::ByteArray* strings = nullptr;
    std::int32_t string_count = 0;
    cells.append(decoded_rows_[i], defined, [&](auto count, auto* definitions, auto* indexes, auto* present) {
      return readers[i]->ReadBatchWithDictionary(count, definitions, repetitions_.data(), indexes, present,
                                                 &strings, &string_count);
    });

    const std::size_t first = dictionary.add_old({strings, static_cast<std::size_t>(string_count)});
    for (std::int32_t& index : std::span(cells.values).last(decoded_rows_[i]))
      index += static_cast<std::int32_t>(first);
  }

  FlatCells<std::int32_t> picked(picked_.size());
  picked.definitions.resize(picked_.size());
  picked.values.resize(picked_.size());
  for (std::size_t row = 0; row < picked_.size(); ++row) {
    picked.definitions[row] = cells.definitions[picked_[row]];
    if (picked.definitions[row] == defined)
      picked.values[row] = dictionary.use(static_cast<std::size_t>(cells.values[picked_[row]]));
  }

  if (dictionary.bytes() == 0) {
    static_cast<parquet::ByteArrayWriter&>(writer).WriteBatch(std::ssize(picked_), picked.definitions.data(),
                                                              repetitions_.data(), nullptr);
    return true;
  }
  if (writer.descr()->max_repetition_level() > 0 ||
      dictionary.bytes() >= writer.properties()->dictionary_pagesize_limit())
    return false;
  write_indexes(picked, dictionary, writer);
  return true;
}

}  // namespace queen::lake
