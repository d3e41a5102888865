#include "lake/parquet/schema.h"

#include "lake/typed/decimal.h"

namespace queen::lake {
namespace {

struct ParquetType {
  std::shared_ptr<const parquet::LogicalType> logical;
  parquet::Type::type physical;
  int length = -1;
};

ParquetType parquet_type_of(const Column& column) {
  using parquet::LogicalType;
  using parquet::Type;
  switch (column.type) {
    case ColumnType::boolean:
      return {LogicalType::None(), Type::BOOLEAN};
    case ColumnType::int64:
      return {LogicalType::None(), Type::INT64};
    case ColumnType::float64:
      return {LogicalType::None(), Type::DOUBLE};
    case ColumnType::int32:
      return {LogicalType::None(), Type::INT32};
    case ColumnType::float32:
      return {LogicalType::None(), Type::FLOAT};
    case ColumnType::date:
      return {LogicalType::Date(), Type::INT32};
    case ColumnType::binary:
      return {LogicalType::None(), Type::BYTE_ARRAY};
    case ColumnType::string:
    case ColumnType::json:
      return {LogicalType::String(), Type::BYTE_ARRAY};
    case ColumnType::timestamp:
    case ColumnType::timestamp_ntz: {
      const bool is_adjusted_to_utc = column.type == ColumnType::timestamp;
      return {LogicalType::Timestamp(is_adjusted_to_utc, LogicalType::TimeUnit::MICROS), Type::INT64};
    }
    default:
      break;
  }

  const auto decimal = LogicalType::Decimal(column.precision, column.scale);
  if (column.precision <= kInt32DigitsMax) return {decimal, Type::INT32};
  if (column.precision <= kInt64DigitsMax) return {decimal, Type::INT64};
  return {decimal, Type::FIXED_LEN_BYTE_ARRAY, decimal_bytes(column.precision)};
}

// Lists and maps have the three levels of
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md.
parquet::schema::NodePtr node_of(const Column& column, int id, parquet::Repetition::type repetition) {
  using parquet::LogicalType;
  using parquet::Repetition;
  using parquet::schema::GroupNode;
  if (column.is_leaf()) {
    const ParquetType type = parquet_type_of(column);
    return parquet::schema::PrimitiveNode::Make(column.name, repetition, type.logical, type.physical,
                                                type.length, id);
  }

  parquet::schema::NodeVector fields;
  for (const Column& field : column.fields) {
    const bool is_key = column.type == ColumnType::map && fields.empty();
    fields.push_back(node_of(field, field.id, is_key ? Repetition::REQUIRED : Repetition::OPTIONAL));
  }
  if (column.type == ColumnType::structure)
    return GroupNode::Make(column.name, repetition, fields, parquet::ConvertedType::NONE, id);

  const bool is_list = column.type == ColumnType::list;
  const auto repeated = GroupNode::Make(is_list ? "list" : "key_value", Repetition::REPEATED, fields);
  return GroupNode::Make(column.name, repetition, {repeated},
                         is_list ? LogicalType::List() : LogicalType::Map(), id);
}

void add_message_columns(parquet::schema::NodeVector& fields, bool of_tree) {
  using parquet::LogicalType;
  using parquet::Repetition;
  using parquet::schema::GroupNode;
  const ParquetType binary{LogicalType::None(), parquet::Type::BYTE_ARRAY};
  const auto leaf = [](const char* name, const ParquetType& type, int id) {
    const auto repetition = id == kHeaderNameFieldId ? Repetition::REQUIRED : Repetition::OPTIONAL;
    return parquet::schema::PrimitiveNode::Make(name, repetition, type.logical, type.physical, type.length,
                                                id);
  };
  fields.push_back(leaf("_key", binary, kKeyFieldId));
  fields.push_back(leaf("_value", binary, kValueFieldId));
  fields.push_back(leaf("_timestamp", parquet_type_of({"", "", ColumnType::timestamp}), kTimestampFieldId));
  const auto name = leaf("name", parquet_type_of({"", "", ColumnType::string}), kHeaderNameFieldId);
  const auto element =
      GroupNode::Make("element", Repetition::REQUIRED, {name, leaf("value", binary, kHeaderValueFieldId)},
                      parquet::ConvertedType::NONE, kHeaderFieldId);
  const auto list = GroupNode::Make("list", Repetition::REPEATED, {element});
  fields.push_back(
      GroupNode::Make("_headers", Repetition::OPTIONAL, {list}, LogicalType::List(), kHeadersFieldId));
  if (of_tree)
    fields.push_back(leaf("_decoded_key", parquet_type_of({"", "", ColumnType::string}), kDecodedKeyFieldId));
}

void add_identity_columns(parquet::schema::NodeVector& fields) {
  int id = kMessageIdFieldId;
  for (const char* name : {"_message_id", "_trace_id", "_producer", "_incarnation"}) {
    const auto logical =
        id == kProducerFieldId ? parquet::LogicalType::String() : parquet::LogicalType::None();
    fields.push_back(parquet::schema::PrimitiveNode::Make(name, parquet::Repetition::OPTIONAL, logical,
                                                          parquet::Type::BYTE_ARRAY, -1, id++));
  }
}

}  // namespace

std::shared_ptr<parquet::schema::GroupNode> make_schema(const Columns& columns,
                                                        MessageColumns message_columns,
                                                        IdentityColumns identity_columns) {
  using parquet::Repetition;
  Columns all;
  for (const ColumnType type :
       {ColumnType::string, ColumnType::int64, ColumnType::string, ColumnType::timestamp, ColumnType::string})
    all.push_back({std::string(kFixedColumnNames[all.size()]), "", type});
  all.insert(all.end(), columns.begin(), columns.end());
  if (columns.is_tree()) all.push_back(misfits_column());

  parquet::schema::NodeVector fields;
  for (const Column& column : all) {
    const int id = column.id != 0 ? column.id : static_cast<int>(fields.size()) + 1;
    fields.push_back(node_of(column, id, id < kPayloadFieldId ? Repetition::REQUIRED : Repetition::OPTIONAL));
  }
  if (message_columns == MessageColumns::yes) add_message_columns(fields, columns.is_tree());
  if (identity_columns == IdentityColumns::yes) add_identity_columns(fields);
  return std::static_pointer_cast<parquet::schema::GroupNode>(
      parquet::schema::GroupNode::Make("queen_record", Repetition::REQUIRED, fields));
}

std::shared_ptr<parquet::schema::GroupNode> make_plain_schema(std::span<const Column> columns) {
  parquet::schema::NodeVector fields;
  for (const Column& column : columns)
    fields.push_back(node_of(column, column.id, parquet::Repetition::OPTIONAL));
  return std::static_pointer_cast<parquet::schema::GroupNode>(
      parquet::schema::GroupNode::Make("queen_row", parquet::Repetition::REQUIRED, fields));
}

}  // namespace queen::lake
