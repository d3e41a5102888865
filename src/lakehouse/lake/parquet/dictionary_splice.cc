#include "lake/parquet/dictionary_splice.h"

#include <arrow/array.h>
#include <arrow/array/builder_binary.h>
#include <arrow/array/builder_primitive.h>
#include <arrow/memory_pool.h>
#include <parquet/exception.h>

#include <algorithm>
#include <boost/unordered/unordered_flat_map.hpp>
#include <utility>

#include "lake/parquet/plain_leaves.h"
#include "lake/typed/pointer_set.h"

namespace queen::lake {
namespace {

constexpr std::int32_t kNoIndex = -1;

// The cells of a leaf, one for each row. A NULL has kNoIndex.
struct IndexedCells {
  std::vector<std::int16_t> definitions;
  std::vector<std::int32_t> indexes;
};

struct IndexedInput {
  IndexedCells cells;
  std::span<const parquet::ByteArray> dictionary;  // borrowed from the reader
  std::vector<std::int32_t> new_indexes;           // kNoIndex until a row with the string is copied
};

IndexedInput read_indexes(parquet::ColumnReader& reader) {
  IndexedInput input;
  auto& [definitions, indexes] = input.cells;
  const std::int16_t defined = reader.descr()->max_definition_level();

  while (reader.HasNext()) {
    const std::size_t first = indexes.size();
    definitions.resize(first + kPlainBatchCells);
    indexes.resize(first + kPlainBatchCells);

    std::int64_t present = 0;
    const parquet::ByteArray* strings = nullptr;
    std::int32_t string_count = 0;
    const std::int64_t cells = static_cast<parquet::ByteArrayReader&>(reader).ReadBatchWithDictionary(
        kPlainBatchCells, &definitions[first], nullptr, &indexes[first], &present, &strings, &string_count);
    input.dictionary = {strings, static_cast<std::size_t>(string_count)};
    definitions.resize(first + static_cast<std::size_t>(cells));
    indexes.resize(definitions.size());

    // The indexes move back to their rows, until no NULL is left before them.
    for (std::size_t row = indexes.size(), from = first + static_cast<std::size_t>(present); from < row;) {
      --row;
      indexes[row] = definitions[row] == defined && from > first ? indexes[--from] : kNoIndex;
    }
  }

  input.new_indexes.assign(input.dictionary.size(), kNoIndex);
  return input;
}

class DictionarySplice {
 public:
  void copy(IndexedInput& input, const RowRun& run) {
    if (run.first + run.rows > input.cells.indexes.size()) throw parquet::ParquetException("it ends early");
    cells_.definitions.append_range(std::span(input.cells.definitions).subspan(run.first, run.rows));
    cells_.indexes.append_range(std::span(input.cells.indexes).subspan(run.first, run.rows));

    for (std::int32_t& index : std::span(cells_.indexes).last(run.rows)) {
      has_nulls_ = has_nulls_ || index == kNoIndex;
      if (index == kNoIndex) continue;
      const auto old_index = static_cast<std::size_t>(index);
      std::int32_t& new_index = input.new_indexes.at(old_index);
      if (new_index == kNoIndex) new_index = index_of(BytesView(input.dictionary[old_index]));
      index = new_index;
    }
  }

  // As Parquet stores it, with the length of each string.
  std::int64_t dictionary_bytes() const { return strings_.value_data_length() + 4 * strings_.length(); }

  void write_to(parquet::ColumnWriter& writer) {
    std::vector<std::uint8_t> is_present(has_nulls_ ? cells_.indexes.size() : 0);
    for (std::size_t row = 0; row < is_present.size(); ++row)
      is_present[row] = cells_.indexes[row] != kNoIndex ? 1 : 0;

    arrow::Int32Builder indexes(arrow::system_memory_pool());
    PARQUET_THROW_NOT_OK(indexes.AppendValues(cells_.indexes.data(), std::ssize(cells_.indexes),
                                              has_nulls_ ? is_present.data() : nullptr));
    const arrow::DictionaryArray leaf(arrow::dictionary(arrow::int32(), arrow::binary()),
                                      value_or_throw(indexes.Finish()), value_or_throw(strings_.Finish()));

    const auto properties = parquet::default_arrow_writer_properties();
    parquet::ArrowWriteContext context(arrow::system_memory_pool(), properties.get());
    PARQUET_THROW_NOT_OK(writer.WriteArrow(cells_.definitions.data(), nullptr, leaf.length(), leaf, &context,
                                           writer.descr()->schema_node()->is_optional()));
  }

 private:
  std::int32_t index_of(BytesView string) {
    const auto [known, is_new] = index_by_string_.try_emplace(string, strings_.length());
    if (is_new) PARQUET_THROW_NOT_OK(strings_.Append(string));
    return known->second;
  }

  IndexedCells cells_;
  bool has_nulls_ = false;
  arrow::BinaryBuilder strings_{arrow::system_memory_pool()};
  boost::unordered_flat_map<BytesView, std::int32_t, KeyHash> index_by_string_;
};

}  // namespace

bool splice_by_dictionary(std::span<const std::shared_ptr<parquet::ColumnReader>> inputs,
                          std::span<const RowRun> runs, parquet::ColumnWriter& writer) {
  const auto has_dictionary = [](const auto& reader) {
    return reader->GetExposedEncoding() == parquet::ExposedEncoding::DICTIONARY;
  };
  if (writer.type() != parquet::Type::BYTE_ARRAY || writer.descr()->max_repetition_level() > 0 ||
      !std::ranges::all_of(inputs, has_dictionary))
    return false;

  std::vector<IndexedInput> indexed;
  indexed.reserve(inputs.size());
  for (const auto& reader : inputs) indexed.push_back(read_indexes(*reader));
  if (std::ranges::all_of(indexed, [](const IndexedInput& input) { return input.dictionary.empty(); }))
    return false;

  DictionarySplice splice;
  for (const RowRun& run : runs) splice.copy(indexed[run.input], run);
  const std::int64_t bytes = splice.dictionary_bytes();
  if (bytes == 0 || bytes >= writer.properties()->dictionary_pagesize_limit()) return false;

  splice.write_to(writer);
  return true;
}

}  // namespace queen::lake
