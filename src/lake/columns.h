// Typed columns: values that a Parquet object copies out of each payload, after the five fixed columns. The
// conversion rules are in docs/formats/lake.md, "Typed columns". All functions are thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace queen::lake {

enum class ColumnType : std::uint8_t {
  boolean,
  int64,    // `long`
  float64,  // `double`
  string,
  timestamp,  // RFC 3339 text, stored as microseconds since the epoch in UTC (Iceberg's `timestamptz`)
  decimal,    // `decimal(precision,scale)`
};

struct Column {
  std::string name;
  std::string pointer;  // into the payload (RFC 6901); empty for the whole payload
  ColumnType type = ColumnType::string;
  int precision = 0;  // decimal: all digits, 1 to kDecimalDigitsMax; otherwise 0
  int scale = 0;      // decimal: digits after the point, 0 to `precision`; otherwise 0

  bool operator==(const Column&) const = default;
};
using Columns = std::vector<Column>;

inline constexpr std::size_t kColumnsMax = 64;
inline constexpr std::size_t kColumnNameBytesMax = 64;
inline constexpr std::size_t kPointerBytesMax = 256;
inline constexpr std::size_t kPointerDepthMax = 16;  // reference tokens
inline constexpr int kDecimalDigitsMax = 38;
inline constexpr std::size_t kStringValueBytesMax = 16 << 10;  // a longer string does not fit

// Parquet and Iceberg field ids.
inline constexpr int kPartitionFieldId = 1;      // `partition`, required string
inline constexpr int kOffsetFieldId = 2;         // `offset`, required long
inline constexpr int kTransactionIdFieldId = 3;  // `transaction_id`, required string
inline constexpr int kTsFieldId = 4;             // `ts`, required timestamptz
inline constexpr int kPayloadFieldId = 5;        // `payload`, optional string
// The names of the fixed columns, in the order of their ids.
inline constexpr std::string_view kFixedColumnNames[] = {"partition", "offset", "transaction_id", "ts",
                                                         "payload"};
// The id of the typed column at `index` in its list. Typed columns are optional.
constexpr int typed_field_id(std::size_t index) {
  return kPayloadFieldId + 1 + static_cast<int>(index);
}

// Whether an object has the columns for keys, binary values, producers' timestamps and headers, which follow
// the typed columns (docs/formats/lake.md, "Message columns").
enum class MessageColumns : bool { no, yes };
inline constexpr int kKeyFieldId = 70;          // `_key`, optional binary
inline constexpr int kValueFieldId = 71;        // `_value`, optional binary
inline constexpr int kTimestampFieldId = 72;    // `_timestamp`, optional timestamptz
inline constexpr int kHeadersFieldId = 73;      // `_headers`, optional list
inline constexpr int kHeaderFieldId = 74;       // its element, a required struct
inline constexpr int kHeaderNameFieldId = 75;   // `name`, required string
inline constexpr int kHeaderValueFieldId = 76;  // `value`, optional binary
inline constexpr int kFieldIdMax = kHeaderValueFieldId;
static_assert(kKeyFieldId == typed_field_id(kColumnsMax));

// `boolean`, `long`, `double`, `string`, `timestamp` or, for example, `decimal(12,2)`. These are Iceberg's
// names too, except that Iceberg calls this timestamp `timestamptz`.
std::string type_name(const Column& column);

// Checks the limits above and the pointers. A name matches [A-Za-z][A-Za-z0-9_]* and differs, ignoring case,
// from the other names, the fixed columns and the keys in object paths. No two columns have the same pointer
// and kind of type (docs/formats/lake.md). Errors: invalid (names the column).
Status validate_columns(const Columns& columns);

// Checks that `next` starts with `current`: stored objects rule out changing, moving or removing a column.
// Errors: conflict (names the column).
Status check_append_only(const Columns& current, const Columns& next);

// `[{"name":"total","pointer":"/order/total","type":"decimal(12,2)"}]`, without spaces.
std::string encode_columns(const Columns& columns);
// Parses and validates untrusted JSON of that form. Errors: invalid (names the column and the field).
Result<Columns> parse_columns(std::string_view json);

}  // namespace queen::lake
