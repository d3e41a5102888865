#include "postgres/source/row_types.h"

#include <fmt/format.h>

#include <algorithm>

#include "json/writer.h"
#include "machine/model/announced_types.h"
#include "postgres/model/keys.h"
#include "postgres/source/type_oids.h"

namespace queen::postgres {
namespace {

// Enough for the 1,000 columns that a table in the lake can have, with names of 63 bytes.
constexpr std::size_t kRowTypesBytesMax = 96 << 10;

// A string keeps every digit of the numerics that no decimal of the lake can hold.
std::string lake_type_of_numeric(std::int32_t modifier, OpenDecimals open_decimals) {
  constexpr int kLakeDigitsMax = 38, kModifierOffset = 4;
  if (modifier < kModifierOffset) return open_decimals == OpenDecimals::yes ? "decimal" : "string";

  // The precision is in the upper 16 bits, and the scale is a signed number in the lowest 11.
  const int precision = (modifier - kModifierOffset) >> 16;
  const int scale = (((modifier - kModifierOffset) & 0x7FF) ^ 0x400) - 0x400;

  // PostgreSQL also allows numeric(2,-3) for 99000, and numeric(2,5) for 0.00099.
  const int fraction_digits = std::max(scale, 0);
  const int digits = std::max(precision - scale, 0) + fraction_digits;
  if (digits < 1 || digits > kLakeDigitsMax) return "string";
  return fmt::format("decimal({},{})", digits, fraction_digits);
}

}  // namespace

std::string lake_type_of(const ValueType& type, OpenDecimals open_decimals) {
  switch (type.oid) {
    case type_oid::kBool:
      return "boolean";
    case type_oid::kInt2:
    case type_oid::kInt4:
      return "int";
    case type_oid::kInt8:
      return "long";
    case type_oid::kFloat4:
      return "float";
    case type_oid::kFloat8:
      return "double";
    case type_oid::kNumeric:
      return lake_type_of_numeric(type.modifier, open_decimals);
    case type_oid::kDate:
      return "date";
    case type_oid::kTimestamp:
      return "timestamp_ntz";
    case type_oid::kTimestampTz:
      return "timestamp";
    case type_oid::kJson:
    case type_oid::kJsonb:
      return "json";
    default:
      return "string";
  }
}

namespace {

// For example `{"id":"long","tags":["string"]}`.
std::string lake_types_of(std::span<const Column> columns, OpenDecimals open_decimals) {
  std::string types;
  JsonWriter json(types);
  json.open('{');
  for (const Column& column : columns) {
    if (types.size() > kRowTypesBytesMax) break;
    json.key(column.name);
    if (column.type.is_array) json.open('[');
    json.text(lake_type_of(column.type, open_decimals));
    if (column.type.is_array) json.close(']');
  }
  json.close('}');
  return types;
}

machine::KvOp types_row(machine::KvKind kind, std::string_view connector, std::string_view queue,
                        std::string_view table) {
  return connector_op(kind, machine::announced_types_key(queue, fmt::format("{}:{}", connector, table)));
}

}  // namespace

machine::KvOp announce_types(std::string_view connector, const SourceTable& table,
                             std::span<const Column> columns, std::span<const std::string> key,
                             OpenDecimals open_decimals) {
  std::vector<Column> key_columns;
  for (const std::string& name : key)
    if (const auto column = std::ranges::find(columns, name, &Column::name); column != columns.end())
      key_columns.push_back(*column);
  const std::string row = lake_types_of(columns, open_decimals);

  machine::KvOp op = types_row(machine::KvKind::put, connector, table.queue, table.table.text());
  JsonWriter json(op.value);
  json.open('{');

  // The lake takes fields in this order until its table is full, so `before`, which is mostly null, is last.
  json.name("payload").open('{');
  json.name("op").text("string").name("table").text("string").name("lsn").text("string");
  json.name("xid").text("long").name("ts").text("timestamp").name("seq").text("long");
  json.name("unchanged").raw(R"(["string"])").name("jsonNull").raw(R"(["string"])");
  // The bounds of a range are integers, dates or times, which only text has in common.
  json.name("gen").text("long");
  json.name("sweep").raw(R"({"below":"long","range":{"column":"string","from":"string","to":"string"}})");
  json.name("key").raw(lake_types_of(key_columns, open_decimals));
  json.name("after").raw(row).name("before").raw(row);
  json.close('}');

  // The lake's own column `ts` has the time at which the broker stored the message.
  json.name("names").raw(R"({"ts":"commit_ts"})");
  json.name("keyInPayload").boolean(true);
  json.close('}');
  return op;
}

machine::KvOp withdraw_types(std::string_view connector, std::string_view queue, std::string_view table) {
  return types_row(machine::KvKind::del, connector, queue, table);
}

}  // namespace queen::postgres
