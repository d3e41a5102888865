// Typed columns: values that a Parquet object copies out of each payload, after the five fixed columns. The
// conversion rules are in docs/formats/lake.md, "Typed columns". All functions are thread-safe.
//
// The columns of a queue are a *tree*. Each of its nodes is a Column again, whose pointer starts at its
// parent's value:
//
//   address  /address  struct
//     city   /city     string
//   items    /items    list
//     element          struct
//       sku  /sku      string
//
// A queue that has never had a typed column has `Columns()`, and its objects have no `_misfits`. Stored
// objects and documents can also have a *flat list* of up to 64 scalars. Such a list is read, and an
// unfinished window is redone with it, but it is never edited: as_tree() converts it before the next commit
// is planned.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "lake/value_kinds.h"

namespace queen::lake {

enum class ColumnType : std::uint8_t {
  boolean,
  int64,    // `long`
  float64,  // `double`
  string,
  timestamp,  // stored as microseconds since the epoch in UTC (Iceberg's `timestamptz`)
  decimal,    // `decimal(precision,scale)`

  // Only a tree has the types from here on.
  int32,          // `int`
  float32,        // `float`
  date,           // days since the epoch
  timestamp_ntz,  // a date and time without a zone, in microseconds (Iceberg's `timestamp`)
  binary,         // from base64
  json,           // any value, as its JSON text; a string for readers
  structure,      // `struct`
  list,
  map,  // from an object whose keys are data
};

// What a number in a column of dates or timestamps counts since the epoch. With `none`, numbers do not fit.
enum class EpochUnit : std::uint8_t { none, d, s, ms, us, ns };

// Where the type of an automatic column comes from.
enum class TypeSource : std::uint8_t {
  values,       // inferred from JSON values (inference.h)
  schema,       // a writer's schema (writer_schema.h)
  declaration,  // an operator (declarations.h)
};

// Which keys of an object have had a value and no column. If one gets a column later, older rows lack it.
enum class OmittedKeys : std::uint8_t {
  none,
  of_data,  // only keys that look like data (survey.h)
  any,
};

// A writer's schema has renamed a field, and a later one has given its former key to a new field. Both
// columns keep a copy, so that each reads the right rows even if the other is dropped.
struct Handover {
  std::string pointer;     // of that key
  std::string renamed_to;  // a row that has this pointer too means the new field
  int first_schema = 0;    // and so does one whose schema has at least this id, unless that is 0
  bool is_taker = false;   // this is the copy of the new field

  bool is_done(bool has_renamed_key, std::int64_t schema) const {
    return has_renamed_key || (first_schema > 0 && schema >= first_schema);
  }
  bool operator==(const Handover&) const = default;
};

// What the broker remembers about an *automatic* column: one that it has made for a key of the payloads.
struct Inferred {
  TypeSource source = TypeSource::values;
  ValueKinds held = {};  // the kinds of the values that have fitted; a successor must accept them all
  // Only release 0.3 uses it. Without it, such a node could make a map of a wide struct during an upgrade.
  int widest = 0;
  std::vector<std::string> aliases = {};  // the pointers of the field in other versions of its schema
  std::string tag = {};                   // identifies the field in those versions, as a Protobuf number does
  // Marks a *text sibling*: a string with the values of its field that the field's column cannot hold.
  bool is_text_sibling = false;
  // Of a field: 8, 16 or 32 if an object with no more keys than that has had it, and otherwise 0.
  int narrowest = 0;
  // Of a binary column: only a value that a schema has encoded is base64.
  bool needs_schema = false;
  OmittedKeys omitted_keys = OmittedKeys::none;  // of a struct
  bool operator==(const Inferred&) const = default;
};

// The pointer of the automatic column that holds a message's key instead of a part of its payload.
inline constexpr std::string_view kKeyPointer = "#key";

struct Column {
  std::string name;
  std::string pointer;  // into the parent's value or the payload (RFC 6901); empty for all of it
  ColumnType type = ColumnType::string;
  int precision = 0;  // decimal: all digits, 1 to kDecimalDigitsMax; otherwise 0
  int scale = 0;      // decimal: digits after the point, 0 to `precision`; otherwise 0

  EpochUnit unit = EpochUnit::none;
  int id = 0;  // the field id; 0 in revision 0, where it follows from the position

  // Only a tree has the members from here on.
  // Those of a struct; the `element` of a list; or the `key`, a string, and the `value` of a map.
  std::vector<Column> fields = {};
  // If set, a struct expects a field for each key, and a value fits only if the type holds it exactly, unless
  // an operator has chosen that type.
  std::optional<Inferred> inferred = {};
  int since = 0;  // the first revision whose objects have this column
  // Set in a *successor*, which has another type for the values of its sibling with this id. It takes that
  // sibling's place once older objects have it too.
  int replaces = 0;
  // Of a declared column: the pointers that writers' schemas have given its field since.
  std::vector<std::string> renamed_to = {};
  std::vector<Handover> handovers = {};
  // Some row has a value that only the last successor of this column holds, or older objects have yet to be
  // filled with it. A table then hides its name.
  bool lacks_values = false;

  bool is_text_sibling() const { return inferred && inferred->is_text_sibling; }
  bool is_leaf() const { return type < ColumnType::structure; }
  bool has_type_from(TypeSource source) const { return inferred && inferred->source == source; }
  bool operator==(const Column&) const = default;
};

// What an operator has decided about automatic columns. A *path* is a JSON pointer from the payload on, with
// `*` for the positions in a list and the keys of a map.
struct Overrides {
  std::vector<std::string> ignored = {};  // the paths that get no column
  std::vector<Column> types = {};         // leaves without a name, whose `pointer` is a path
  bool operator==(const Overrides&) const = default;
};

// The typed columns of a queue at one time.
struct Columns : std::vector<Column> {
  using vector::vector;
  // Higher after each change. Those of a tree begin above kRevisionsMax.
  int revision = 0;

  // Only a tree has these members.
  int last_id = 0;         // the last field id that has been given out
  bool automatic = false;  // each key of a payload is expected to have a column
  // Objects of an earlier revision than this may lack values that the columns take from their payloads.
  int fill_before = 0;
  // The misfits in objects of an earlier revision than this may fit by now.
  int refill_before = 0;
  // Objects of an earlier revision than this may have, in their footers, names that an erasure has dropped.
  int purge_before = 0;
  // Likewise for guessed names that have left the tree in any other way. No one can tell whose they were, so
  // the next erasure has those objects purged.
  int former_names_before = 0;
  OmittedKeys omitted_keys = OmittedKeys::none;  // of the payload itself
  TreeRules rules = TreeRules::v1;
  // Paths that older payloads may have, and that are free for an automatic column again. Its arrival raises
  // `fill_before`.
  std::vector<std::string> released = {};
  bool logical_types = false;  // binary values are decoded in schema::Form::logical
  Overrides overrides = {};

  bool is_tree() const;
  int field_id(std::size_t index) const;
  // Returns the position of the top-level column with this field id.
  std::optional<std::size_t> index_of(int id) const;
  // No column of this list or of an earlier one has a higher field id.
  int last_field_id() const;
  bool operator==(const Columns&) const = default;
};

// Calls `visit(column)` for each of `columns` and all that are nested in them, each before its fields.
template <class Visit>
void each_column(std::span<const Column> columns, const Visit& visit) {
  for (const Column& column : columns) {
    visit(column);
    each_column(column.fields, visit);
  }
}

// A column and its place in a tree.
struct ColumnPath {
  const Column* column = nullptr;
  std::string pointer;  // the path of its values, such as `/items/*/sku`
  std::string name;     // with those of the columns around it, such as `items.element.sku`
  int depth = 0;        // 0 at the top
};
// Returns the paths in the order of each_column(). They borrow from `columns`.
std::vector<ColumnPath> paths_of(std::span<const Column> columns);

// Returns how many Parquet columns `columns` take.
std::size_t count_leaves(std::span<const Column> columns);

inline constexpr std::size_t kColumnsMax = 64;  // of a flat list
inline constexpr int kRevisionsMax = 1000;      // of a flat list
inline constexpr std::size_t kColumnNameBytesMax = 64;
inline constexpr std::size_t kPointerBytesMax = 256;
inline constexpr std::size_t kPointerDepthMax = 16;  // reference tokens
inline constexpr int kDecimalDigitsMax = 38;
inline constexpr std::size_t kStringValueBytesMax = 16 << 10;  // a longer string fits only an inferred column

// The limits of a tree.
inline constexpr int kTreeRevisionMax = 2'000'000;  // so that its schema id is a 32-bit integer
inline constexpr std::size_t kLeavesMax = 1'000;    // without those of successors
inline constexpr int kNestingDepthMax = 12;         // of structs, lists and maps, counting the row
inline constexpr std::size_t kSuccessorsMax = 16;
inline constexpr std::size_t kAliasesMax = 8;
inline constexpr std::size_t kHandoversMax = 2 * (kAliasesMax + 1);  // each key can be taken and given
// Iceberg reserves the highest 32-bit ids. The margin also keeps the ids of a refused revision from
// overflowing.
inline constexpr int kTreeFieldIdMax = 2'000'000'000;
// A reader accepts a limited number of Parquet schema elements. A list or a map takes two, and any other
// column one.
inline constexpr std::size_t kSchemaElementsMax = 4'000;
inline constexpr std::size_t kTreeBytesMax = 512 << 10;  // of its JSON, which every Parquet footer holds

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

// With a tree, the typed columns are followed by one that names the values which did not fit.
inline constexpr int kMisfitsFieldId = 81;  // `_misfits`, optional list
inline constexpr int kMisfitFieldId = 82;   // its element, an optional string
const Column& misfits_column();
// With a tree, the message columns end with the JSON of a key that has a schema. The table does not show it.
inline constexpr int kDecodedKeyFieldId = 83;  // `_decoded_key`, optional string

// The highest id of a flat list. A tree gives out the ids after it.
inline constexpr int kFieldIdMax = typed_field_id(kColumnsMax - 1, kRevisionsMax);
static_assert(kKeyFieldId == typed_field_id(kColumnsMax));

constexpr bool is_typed_field_id(int id) {
  return (id > kPayloadFieldId && id < kKeyFieldId) || id >= typed_field_id(0, 1);
}

// For example `long`, `timestamp`, `decimal(12,2)` or `struct`. These are Iceberg's names too, except for the
// two timestamps and `json`.
std::string type_name(const Column& column);
std::string_view name_of(TypeSource source);
// Sets the type, precision and scale from such a name. Returns false if it is none.
bool parse_type(std::string_view text, Column& column);

// Returns whether a top-level column may not have this name, in any case.
bool is_reserved_name(std::string_view name);

// Returns `columns` with the names that its table shows. A column that lacks values has its type as a suffix,
// like its successors, so that a query for the plain name fails instead of leaving those values out.
Columns with_table_names(Columns columns);

// Checks the limits above and the pointers. A name matches [A-Za-z][A-Za-z0-9_]*, and that of an automatic
// column may have letters of any script. It differs, ignoring case, from its siblings and, at the top, from
// the fixed columns and the keys in object paths. No two siblings have the same pointer and kind of type
// (docs/formats/lake.md). Errors: invalid (names the column).
Status validate_columns(const Columns& columns);

// Checks that a table with the columns `next` can read objects that were written with `current`, by the rules
// of https://iceberg.apache.org/spec/#schema-evolution. Errors: conflict (names the column).
Status check_evolution(const Columns& current, const Columns& next);

// Returns whether Iceberg reads the values of a column `from` as `to` without a new field id.
bool can_promote(const Column& from, const Column& to);

// Returns the next revision of `columns`, unchanged but in the form of a tree.
Columns next_tree(const Columns& columns);

// Returns `columns` itself, unless it is a flat list. That becomes a tree with the same ids, names, pointers
// and types, whose older objects are to be filled, because they lack `_misfits`.
Columns as_tree(const Columns& columns);

// `[{"name":"total","pointer":"/order/total","type":"decimal(12,2)"}]`, without spaces. After revision 0 it
// is `{"revision":1,"columns":[…]}`, and each column has an `id`. A tree has further members; see
// docs/formats/lake.md.
std::string encode_columns(const Columns& columns);
// Parses and validates untrusted JSON of any of these forms. Errors: invalid (names the column and the
// field).
Result<Columns> parse_columns(std::string_view json);

}  // namespace queen::lake
