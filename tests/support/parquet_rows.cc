#include "support/parquet_rows.h"

#include <arrow/array.h>
#include <arrow/buffer.h>
#include <arrow/io/memory.h>
#include <arrow/record_batch.h>
#include <arrow/table.h>
#include <arrow/util/key_value_metadata.h>
#include <parquet/arrow/reader.h>

#include <span>

namespace queen::test {
namespace {

using StoredType = StoredValue::Type;
using StoredValues = std::vector<StoredValue>;

StoredValues values_in(const arrow::Array& array);

// Gives each of `structs` the value at its position as a field.
void add_field(std::span<StoredValue> structs, const arrow::Field& field, const arrow::Array& array) {
  const int id = std::stoi(field.metadata()->Get("PARQUET:field_id").ValueOrDie());
  StoredValues values = values_in(array);
  for (std::size_t i = 0; i < values.size(); ++i) structs[i].fields[id] = std::move(values[i]);
}

StoredValues empty_structs(std::int64_t count) {
  return StoredValues(static_cast<std::size_t>(count), {.type = StoredType::structure});
}

StoredValues structs_in(const arrow::StructArray& array) {
  StoredValues structs = empty_structs(array.length());
  for (int i = 0; i < array.num_fields(); ++i) add_field(structs, *array.type()->field(i), *array.field(i));
  return structs;
}

// For Arrow, a map is a list of structs.
StoredValues lists_in(const arrow::ListArray& array) {
  const bool is_map = array.type_id() == arrow::Type::MAP;
  StoredValues entries = is_map ? values_in(*array.values()) : empty_structs(array.values()->length());
  if (!is_map) add_field(entries, *array.type()->field(0), *array.values());

  StoredValues lists;
  for (std::int64_t i = 0; i < array.length(); ++i) {
    const auto first = std::make_move_iterator(entries.begin()) + array.value_offset(i);
    lists.push_back({.type = is_map ? StoredType::map : StoredType::list,
                     .entries = StoredValues(first, first + array.value_length(i))});
  }
  return lists;
}

StoredValue scalar_in(const arrow::Array& array, std::int64_t i) {
  switch (array.type_id()) {
    case arrow::Type::BOOL:
      return {StoredType::boolean,
              static_cast<const arrow::BooleanArray&>(array).Value(i) ? "true" : "false"};
    case arrow::Type::INT64:
      return {StoredType::int64, std::to_string(static_cast<const arrow::Int64Array&>(array).Value(i))};
    case arrow::Type::DOUBLE:
      return {.type = StoredType::float64, .real = static_cast<const arrow::DoubleArray&>(array).Value(i)};
    case arrow::Type::DECIMAL128:
      return {StoredType::decimal, static_cast<const arrow::Decimal128Array&>(array).FormatValue(i)};
    case arrow::Type::TIMESTAMP:
      return {.type = StoredType::timestamp,
              .time_us = static_cast<const arrow::TimestampArray&>(array).Value(i)};
    case arrow::Type::DATE32:
      return {
          .type = StoredType::date,
          .time_us = static_cast<const arrow::Date32Array&>(array).Value(i) * std::int64_t{86'400'000'000}};
    case arrow::Type::STRING:
      return {StoredType::string, static_cast<const arrow::StringArray&>(array).GetString(i)};
    case arrow::Type::BINARY:
      return {StoredType::binary, static_cast<const arrow::BinaryArray&>(array).GetString(i)};
    default:
      return {StoredType::other};
  }
}

StoredValues values_in(const arrow::Array& array) {
  StoredValues values;
  if (array.type_id() == arrow::Type::STRUCT) {
    values = structs_in(static_cast<const arrow::StructArray&>(array));
  } else if (array.type_id() == arrow::Type::LIST || array.type_id() == arrow::Type::MAP) {
    values = lists_in(static_cast<const arrow::ListArray&>(array));
  } else {
    for (std::int64_t i = 0; i < array.length(); ++i) values.push_back(scalar_in(array, i));
  }

  for (std::int64_t i = 0; i < array.length(); ++i)
    if (array.IsNull(i)) values[static_cast<std::size_t>(i)] = {};
  return values;
}

arrow::Result<std::shared_ptr<arrow::Table>> read_table(std::string_view file) {
  // With either of these, Arrow starts threads.
  parquet::ArrowReaderProperties properties;
  properties.set_use_threads(false);
  properties.set_pre_buffer(false);

  parquet::arrow::FileReaderBuilder builder;
  const auto bytes = std::make_shared<arrow::Buffer>(file);
  ARROW_RETURN_NOT_OK(builder.Open(std::make_shared<arrow::io::BufferReader>(bytes)));
  ARROW_ASSIGN_OR_RAISE(const auto reader, builder.properties(properties)->Build());

  // ReadTable() has no signature that the Arrow versions of both architectures accept.
  ARROW_ASSIGN_OR_RAISE(const auto batches, reader->GetRecordBatchReader());
  ARROW_ASSIGN_OR_RAISE(auto table, batches->ToTable());
  ARROW_RETURN_NOT_OK(table->ValidateFull());
  return table;
}

}  // namespace

Result<std::vector<StoredValue>> read_parquet_rows(std::string_view file) {
  const auto read = read_table(file);
  if (!read.ok()) return Error{Errc::corrupt, read.status().ToString()};
  const arrow::Table& table = **read;

  StoredValues rows = empty_structs(table.num_rows());
  for (int column = 0; column < table.num_columns(); ++column) {
    std::span<StoredValue> rest = rows;
    for (const auto& chunk : table.column(column)->chunks()) {
      add_field(rest, *table.field(column), *chunk);
      rest = rest.subspan(static_cast<std::size_t>(chunk->length()));
    }
  }
  return rows;
}

}  // namespace queen::test
