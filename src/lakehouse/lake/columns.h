// Typed columns: values that a Parquet object copies out of each payload, after the five fixed columns. The
// conversion rules are in docs/formats/lake.md, "Typed columns". All functions are thread-safe.
#pragma once

#include <cstdint>
#include <optional>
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
  timestamp,  // stored as microseconds since the epoch in UTC (Iceberg's `timestamptz`)
  decimal,    // `decimal(precision,scale)`
};

// What a number in a timestamp column counts since the epoch. With `none`, numbers do not fit.
enum class EpochUnit : std::uint8_t { none, d, s, ms, us, ns };

struct Column {
  std::string name;
  std::string pointer;  // into the payload (RFC 6901); empty for the whole payload
  ColumnType type = ColumnType::string;
  int precision = 0;  // decimal: all digits, 1 to kDecimalDigitsMax; otherwise 0
  int scale = 0;      // decimal: digits after the point, 0 to `precision`; otherwise 0

  EpochUnit unit = EpochUnit::none;
  int id = 0;  // the field id; 0 in revision 0, where it follows from the position
  bool operator==(const Column&) const = default;
};

// The typed columns of a queue at one time.
struct Columns : std::vector<Column> {
  using vector::vector;
  // 0 while columns have only been appended. The first other change and every one after it add 1.
  int revision = 0;

  int field_id(std::size_t index) const;
  // Returns the position of the column with this field id.
  std::optional<std::size_t> index_of(int id) const;
  // No column of this list or of an earlier one has a higher field id.
  int last_field_id() const;
  bool operator==(const Columns&) const = default;
};

inline constexpr std::size_t kColumnsMax = 64;
inline constexpr int kRevisionsMax = 1000;  // table metadata may hold a schema for each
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
// The id of a typed column that `revision` adds at `index`. Each revision has its own ids, so that of a
// dropped column is never used again. Typed columns are optional.
constexpr int typed_field_id(std::size_t index, int revision = 0) {
  return (revision == 0 ? kPayloadFieldId + 1 : 10'000 + 100 * revision) + static_cast<int>(index);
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

// Whether an object ends with the columns of Identity (docs/formats/lake.md, "Identity columns").
enum class IdentityColumns : bool { no, yes };
inline constexpr int kMessageIdFieldId = 77;    // `_message_id`, optional binary
inline constexpr int kTraceIdFieldId = 78;      // `_trace_id`, optional binary
inline constexpr int kProducerFieldId = 79;     // `_producer`, optional string
inline constexpr int kIncarnationFieldId = 80;  // `_incarnation`, optional binary
inline constexpr int kFieldIdMax = typed_field_id(kColumnsMax - 1, kRevisionsMax);
static_assert(kKeyFieldId == typed_field_id(kColumnsMax));

constexpr bool is_typed_field_id(int id) {
  return (id > kPayloadFieldId && id < kKeyFieldId) || id >= typed_field_id(0, 1);
}

// `boolean`, `long`, `double`, `string`, `timestamp` or, for example, `decimal(12,2)`. These are Iceberg's
// names too, except that Iceberg calls this timestamp `timestamptz`.
std::string type_name(const Column& column);
// Sets the type, precision and scale from such a name. Returns false if it is none.
bool parse_type(std::string_view text, Column& column);

// Checks the limits above and the pointers. A name matches [A-Za-z][A-Za-z0-9_]* and differs, ignoring case,
// from the other names, the fixed columns and the keys in object paths. No two columns have the same pointer
// and kind of type (docs/formats/lake.md). Errors: invalid (names the column).
Status validate_columns(const Columns& columns);

// Checks that a table with the columns `next` can read objects that were written with `current`, by the rules
// of https://iceberg.apache.org/spec/#schema-evolution. Errors: conflict (names the column).
Status check_evolution(const Columns& current, const Columns& next);

// Gives `wanted` the revision and the field ids that make it the successor of `current`. A column keeps the
// id of the one with its pointer and a type that it can read, or else of the one with its name. Both lists
// must be valid. Errors: conflict (a type cannot change that way, or there would be too many revisions).
Result<Columns> evolve_columns(const Columns& current, Columns wanted);

// `[{"name":"total","pointer":"/order/total","type":"decimal(12,2)"}]`, without spaces. After revision 0 it
// is `{"revision":1,"columns":[…]}`, and each column has an `id`.
std::string encode_columns(const Columns& columns);
// Parses and validates untrusted JSON of either form. Errors: invalid (names the column and the field).
Result<Columns> parse_columns(std::string_view json);

}  // namespace queen::lake
