// What the reader, the writer and the splice of plain files share. Every function may throw (exceptions.h).
#pragma once

#include <arrow/io/memory.h>
#include <parquet/column_reader.h>
#include <parquet/column_writer.h>
#include <parquet/exception.h>
#include <parquet/file_reader.h>
#include <parquet/file_writer.h>

#include <algorithm>
#include <map>
#include <memory>
#include <memory_resource>
#include <type_traits>
#include <vector>

#include "lake/parquet/bytes_stream.h"
#include "lake/plain_file.h"
#include "lake/typed/cell.h"

namespace queen::lake {

// How many cells of a leaf are decoded or encoded in one call of libparquet.
inline constexpr std::size_t kPlainBatchCells = 4096;

// How the files of a schema are written.
struct PlainFormat {
  explicit PlainFormat(const PlainSchema& schema, PlainUse use = PlainUse::stored);

  std::shared_ptr<parquet::schema::GroupNode> root;
  parquet::SchemaDescriptor leaves;
  std::shared_ptr<parquet::WriterProperties> properties;
};

std::unique_ptr<parquet::ParquetFileReader> open_plain_file(BytesView file);
std::map<int, int> leaves_by_id(const parquet::SchemaDescriptor& schema);

using GroupReaders = std::vector<std::shared_ptr<parquet::RowGroupReader>>;

// Returns a new Leaf<the Parquet type of `column`>.
template <template <class> class Leaf, class Base, class... Arguments>
std::unique_ptr<Base> make_leaf(const parquet::ColumnDescriptor& column, Arguments&&... arguments) {
  const auto make = [&]<class Type>(std::type_identity<Type>) -> std::unique_ptr<Base> {
    return std::make_unique<Leaf<Type>>(std::forward<Arguments>(arguments)...);
  };
  switch (column.physical_type()) {
    case parquet::Type::BOOLEAN:
      return make(std::type_identity<parquet::BooleanType>());
    case parquet::Type::INT32:
      return make(std::type_identity<parquet::Int32Type>());
    case parquet::Type::INT64:
      return make(std::type_identity<parquet::Int64Type>());
    case parquet::Type::FLOAT:
      return make(std::type_identity<parquet::FloatType>());
    case parquet::Type::DOUBLE:
      return make(std::type_identity<parquet::DoubleType>());
    case parquet::Type::FIXED_LEN_BYTE_ARRAY:
      return make(std::type_identity<parquet::FLBAType>());
    case parquet::Type::BYTE_ARRAY:
      return make(std::type_identity<parquet::ByteArrayType>());
    default:
      throw parquet::ParquetException("column ", column.name(), " has an unknown type");
  }
}

// Whether a value of this type only points to its bytes.
template <class Value>
inline constexpr bool kBorrowsBytes = std::is_class_v<Value>;

inline BytesView bytes_in(const parquet::ByteArray& value, const parquet::ColumnDescriptor& /*column*/) {
  return {reinterpret_cast<const char*>(value.ptr), value.len};
}
inline BytesView bytes_in(const parquet::FLBA& value, const parquet::ColumnDescriptor& column) {
  return {reinterpret_cast<const char*>(value.ptr), static_cast<std::size_t>(column.type_length())};
}

inline BytesView copy_into(std::pmr::memory_resource& arena, BytesView bytes) {
  char* const copy = static_cast<char*>(arena.allocate(std::max<std::size_t>(bytes.size(), 1), 1));
  return {copy, bytes.copy(copy, bytes.size())};
}

// Some cells of a leaf. Only those that are not NULL have a value. A byte stands for a bool, because
// std::vector<bool> has no array.
template <class Type>
struct LeafBatch {
  using Value = Type::c_type;
  using Stored = std::conditional_t<std::is_same_v<Value, bool>, std::uint8_t, Value>;

  Value* data() { return reinterpret_cast<Value*>(values.data()); }

  // Writes the cells, and forgets them.
  void write_to(parquet::ColumnWriter& writer) {
    if (definitions.empty()) return;
    static_cast<parquet::TypedColumnWriter<Type>&>(writer).WriteBatch(
        std::ssize(definitions), definitions.data(), repetitions.empty() ? nullptr : repetitions.data(),
        data());
    definitions.clear();
    repetitions.clear();
    values.clear();
  }

  // Replaces the cells with the next ones of one page, whose bytes they borrow until the next call. Returns
  // false at the end.
  bool read_from(parquet::ColumnReader& reader, std::size_t cells_max) {
    const bool is_repeated = reader.descr()->max_repetition_level() > 0;
    definitions.resize(cells_max);
    repetitions.resize(is_repeated ? cells_max : 0);
    values.resize(cells_max);

    std::int64_t present = 0;
    const auto cells =
        static_cast<std::size_t>(static_cast<parquet::TypedColumnReader<Type>&>(reader).ReadBatch(
            std::ssize(definitions), definitions.data(), is_repeated ? repetitions.data() : nullptr, data(),
            &present));

    definitions.resize(cells);
    repetitions.resize(is_repeated ? cells : 0);
    values.resize(static_cast<std::size_t>(present));
    return cells > 0;
  }

  std::vector<std::int16_t> definitions, repetitions;  // the latter only in a list or a map
  std::vector<Stored> values;
};

}  // namespace queen::lake
