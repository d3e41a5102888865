// Merges the statistics of an object's row groups. Parquet's PLAIN encoding of a bound equals Iceberg's,
// except for decimals.
#include "lake/statistics.h"

#include <parquet/statistics.h>

#include <algorithm>
#include <bit>
#include <cmath>
#include <deque>
#include <set>
#include <variant>

#include "base/text.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/footer.h"
#include "lake/parquet/statistics.h"
#include "lake/typed/decimal.h"

namespace queen::lake {
namespace {

// A bound in a form that compares like the values of its column.
struct DecodedBound {
  std::variant<Int128, double, Bytes> order;
  Bytes iceberg;
};

// Returns nullopt if `plain` is not usable as a bound.
std::optional<DecodedBound> decode_bound(const parquet::ColumnDescriptor& column, const Bytes& plain) {
  const auto integer = [&](Int128 value) {
    return DecodedBound{value, column.logical_type()->is_decimal() ? to_shortest_big_endian(value) : plain};
  };
  switch (column.physical_type()) {
    case parquet::Type::BOOLEAN:
      if (plain.size() == 1) return integer(plain.front() != 0 ? 1 : 0);
      break;
    case parquet::Type::INT32:
      if (plain.size() == sizeof(std::int32_t)) return integer(load_le<std::int32_t>(plain.data()));
      break;
    case parquet::Type::INT64:
      if (plain.size() == sizeof(std::int64_t)) return integer(load_le<std::int64_t>(plain.data()));
      break;
    case parquet::Type::FIXED_LEN_BYTE_ARRAY:
      if (std::ssize(plain) == column.type_length()) return integer(from_big_endian(plain));
      break;
    case parquet::Type::FLOAT: {
      if (plain.size() != sizeof(float)) break;
      const auto value = std::bit_cast<float>(load_le<std::uint32_t>(plain.data()));
      if (!std::isnan(value)) return DecodedBound{double{value}, plain};
      break;
    }
    case parquet::Type::DOUBLE: {
      if (plain.size() != sizeof(double)) break;
      const auto value = std::bit_cast<double>(load_le<std::uint64_t>(plain.data()));
      if (!std::isnan(value)) return DecodedBound{value, plain};
      break;
    }
    default:
      if (plain.size() <= kBoundBytesMax && is_utf8(plain)) return DecodedBound{plain, plain};
  }
  return std::nullopt;
}

// Returns the first bound in `order`, or nothing if a row group with values has no usable bound.
template <class Order>
std::optional<Bytes> outermost(const std::vector<std::optional<DecodedBound>>& bounds, Order order) {
  if (bounds.empty() || !std::ranges::all_of(bounds, [](const auto& bound) { return bound.has_value(); }))
    return std::nullopt;
  return (*std::ranges::min_element(bounds, order, [](const auto& bound) { return bound->order; }))->iceberg;
}

}  // namespace

Result<ColumnStatistics> column_statistics(const parquet::FileMetaData& metadata, int index) {
  const parquet::ColumnDescriptor& column = *metadata.schema()->Column(index);
  ColumnStatistics out;
  out.field_id = column.schema_node()->field_id();
  out.value_count = metadata.num_rows();
  std::vector<std::optional<DecodedBound>> lower, upper;
  for (int g = 0; g < metadata.num_row_groups(); ++g) {
    const auto group = metadata.RowGroup(g);
    const auto chunk = group->ColumnChunk(index);
    const auto stored = chunk->encoded_statistics();
    if (!stored || !stored->has_null_count || stored->null_count < 0 ||
        stored->null_count > group->num_rows())
      return Error{Errc::corrupt, fmt::format("Parquet footer: column {} of row group {} has no null count",
                                              column.name(), g)};
    out.stored_bytes += chunk->total_compressed_size();
    out.null_count += stored->null_count;
    if (stored->null_count == group->num_rows()) continue;
    lower.push_back(stored->has_min ? decode_bound(column, stored->min()) : std::nullopt);
    upper.push_back(stored->has_max ? decode_bound(column, stored->max()) : std::nullopt);
  }
  out.lower_bound = outermost(lower, std::less());
  out.upper_bound = outermost(upper, std::greater());
  const bool bounded = out.value_count == 0 || (out.lower_bound && out.upper_bound);
  if (!bounded && (out.field_id == kOffsetFieldId || out.field_id == kTsFieldId))
    return Error{Errc::corrupt, fmt::format("Parquet footer: column {} has no bounds", column.name())};
  return out;
}

namespace {

// Returns the ids of the leaves whose statistics a manifest does not get, because a wide tree would
// make it large: all inferred ones but the shallowest, and JSON text, whose bounds help no query.
std::set<int> ids_without_statistics(const Columns& columns) {
  std::set<int> ids{kDecodedKeyFieldId};
  std::size_t inferred = 0;
  std::deque<const Column*> by_depth;
  for (const Column& column : columns) by_depth.push_back(&column);
  for (; !by_depth.empty(); by_depth.pop_front()) {
    const Column& column = *by_depth.front();
    if (column.type == ColumnType::structure)
      for (const Column& field : column.fields) by_depth.push_back(&field);
    if (!column.is_leaf()) continue;
    if (column.type == ColumnType::json || (column.inferred && ++inferred > kInferredStatisticsMax))
      ids.insert(column.id);
  }
  return ids;
}

Result<ObjectStatistics> object_statistics(const Footer& footer) {
  const parquet::FileMetaData& metadata = *footer.metadata;
  ObjectStatistics out{metadata.num_rows(), {}, footer.typed_columns};
  const std::set<int> left_out = ids_without_statistics(footer.typed_columns);
  for (int i = 0; i < metadata.num_columns(); ++i) {
    const parquet::ColumnDescriptor& leaf = *metadata.schema()->Column(i);
    if (leaf.max_repetition_level() > 0 || left_out.contains(leaf.schema_node()->field_id())) continue;
    auto column = column_statistics(metadata, i);
    if (!column) return std::move(column).error();
    out.columns.push_back(*std::move(column));
  }
  std::ranges::sort(out.columns, {}, &ColumnStatistics::field_id);
  return out;
}

}  // namespace

Result<ObjectStatistics> read_statistics(BytesView tail) {
  const auto footer = read_footer(tail);
  if (!footer) return footer.error();
  return catch_parquet(Errc::corrupt, [&] { return object_statistics(*footer); });
}

}  // namespace queen::lake
