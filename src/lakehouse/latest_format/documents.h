// The KV rows and the objects that describe a latest table, and their keys (docs/formats/latest.md). Times
// are log times in µs. Parsers ignore unknown fields. Errors: corrupt.
#pragma once

#include <boost/describe.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "machine/model/checked_tables.h"
#include "sink_format/layout.h"
#include "wire/hex.h"
#include "wire/shape.h"

namespace queen::latest {

// What identifies a row. With `source`, it is the key of the table that a PostgreSQL source sends.
BOOST_DEFINE_FIXED_ENUM_CLASS(KeyKind, std::uint8_t, source, partition, key, pointers)
// What a row is made of.
BOOST_DEFINE_FIXED_ENUM_CLASS(RowKind, std::uint8_t, source, debezium, message)

inline constexpr std::size_t kKeyPointersMax = 16;

// What an operator has said about a queue's latest table. Only the routes write it.
struct Request {
  std::string queue;
  bool enabled = true;
  KeyKind key = KeyKind::source;
  std::vector<std::string> pointers = {};
  std::int64_t requested_at = 0;     // a later time makes the table be built again
  std::int64_t acknowledged_at = 0;  // the table may lack the messages that were found missing before
  bool operator==(const Request&) const = default;
};
BOOST_DESCRIBE_STRUCT(Request, (), (queue, enabled, key, pointers, requested_at, acknowledged_at))

// Which messages a table is made of, and how. Any change begins it anew.
struct Definition {
  KeyKind key = KeyKind::source;
  std::vector<std::string> pointers = {};
  std::string table = {};  // of a source
  std::int64_t requested_at = 0;
  std::int64_t from = 0;  // older messages do not count
  bool operator==(const Definition&) const = default;
};
BOOST_DESCRIBE_STRUCT(Definition, (), (key, pointers, table, requested_at, from))

struct SourceColumn : machine::CheckedColumn {
  int id = 0;  // the element of an array has the next
  bool operator==(const SourceColumn&) const = default;
};
BOOST_DESCRIBE_STRUCT(SourceColumn, (machine::CheckedColumn), (id))

// The columns of a table. RowLayout (row_layout.h) makes those of its files from it.
struct Shape {
  int id = 0;  // higher after each change
  RowKind kind = RowKind::message;
  std::vector<SourceColumn> columns = {};  // of a source, with the digits of each decimal
  std::string tree = {};                   // otherwise the typed columns of the history table, as JSON
  bool message_columns = false;
  int last_field_id = 0;
  bool operator==(const Shape&) const = default;
};
BOOST_DESCRIBE_STRUCT(Shape, (), (id, kind, columns, tree, message_columns, last_field_id))

struct LeafStatistics {
  int id = 0;
  std::int64_t bytes = 0, nulls = 0;
  wire::Omitted<wire::Hex> lower = {}, upper = {};
};
BOOST_DESCRIBE_STRUCT(LeafStatistics, (), (id, bytes, nulls, lower, upper))

// A file has the rows from its first key until that of the next file.
struct RowFile {
  std::string name;  // in the table's folder
  std::uint64_t bytes = 0, rows = 0;
  wire::Hex first_key = {};
  int shape = 0;
  bool has_misfits = false;
  std::vector<LeafStatistics> statistics = {};
  bool operator==(const RowFile& other) const { return name == other.name; }
};
BOOST_DESCRIBE_STRUCT(RowFile, (), (name, bytes, rows, first_key, shape, has_misfits, statistics))

// Some messages are not in the rows.
struct Gap {
  std::int64_t noticed_at = 0;
  std::string reason = {};  // completes "messages are missing, because ..."
};
BOOST_DESCRIBE_STRUCT(Gap, (), (noticed_at, reason))

// The values and keys of some messages that begin with the id of a schema.
struct SchemaValues {
  std::uint64_t messages = 0;  // also those without any
  std::uint64_t decoded = 0, undecoded = 0;
  std::uint64_t digest = 0;  // the sum of a hash of each decoded one
};
BOOST_DESCRIBE_STRUCT(SchemaValues, (), (messages, decoded, undecoded, digest))

// The files of the history table that may have other values than a span.
struct SuspectFiles {
  std::uint64_t hash = 0;        // of their keys
  std::int64_t decoded_for = 0;  // the last request to decode that one of them has carried out
};
BOOST_DESCRIBE_STRUCT(SuspectFiles, (), (hash, decoded_for))

// How the messages from `from` until before `to` were decoded when they were last read (latest/decodings.h).
struct DecodedSpan {
  std::int64_t from = 0, to = 0;
  SchemaValues values = {};
  SuspectFiles suspects = {};

  bool overlaps(std::int64_t min_ts, std::int64_t max_ts) const { return min_ts < to && max_ts >= from; }
  // Maintenance replaces a decoded value only on request. `decode_at` is the time of the last one.
  bool may_change(std::int64_t decode_at) const { return values.undecoded > 0 || decode_at >= from; }
};
BOOST_DESCRIBE_STRUCT(DecodedSpan, (), (from, to, values, suspects))

// The tables that Debezium's events say they are of.
struct EventTables {
  std::vector<std::string> names = {};  // the first thousand
  bool has_plain_keys = false;          // some key does not name its table

  void add(std::string_view name);
  // Whether the rows of one table may replace those of another.
  bool are_mixed() const { return names.size() > 1 && has_plain_keys; }
};
BOOST_DESCRIBE_STRUCT(EventTables, (), (names, has_plain_keys))

// The result of the messages before `through`.
struct Version {
  Definition definition = {};
  std::int64_t through = 0;
  wire::Omitted<Shape> shape = {};  // absent until the first refresh
  std::uint64_t shape_basis = 0;    // see basis_of() in shapes.h
  std::vector<RowFile> files = {};  // by key
  std::uint64_t keyless = 0;        // messages without the key
  wire::Omitted<Gap> gap = {};

  // Set once the same messages would give other rows. Its reason is a whole clause.
  wire::Omitted<Gap> outdated = {};
  std::vector<DecodedSpan> spans = {};
  std::uint64_t maintained_k = 0;  // of the history table, when the spans were last checked

  EventTables tables = {};
  std::int64_t mixed_at = 0;  // when they were found to be mixed, or last got another name

  std::uint64_t rows() const;
  std::uint64_t bytes() const;
};
BOOST_DESCRIBE_STRUCT(Version, (),
                      (definition, through, shape, shape_basis, files, keyless, gap, outdated, spans,
                       maintained_k, tables, mixed_at))

// What the receipt of an open erasure must say, although the history table may no longer show it.
struct ErasureFinding {
  std::uint64_t id = 0;      // see sink_format/erased_keys.h
  std::uint64_t rows = 0;    // removed ones whose messages have expired from the history table
  bool key_remains = false;  // a row of an earlier queue may be the entity's
};
BOOST_DESCRIBE_STRUCT(ErasureFinding, (), (id, rows, key_remains))

// Everything that a table consists of. It is an object in its folder.
struct State {
  Version working = {};  // the one that refreshes change
  bool is_published = false;
  wire::Omitted<Version> held = {};  // what readers see meanwhile, if `working` is not published
  // The names of the Iceberg files of the published version; the table metadata is last.
  std::vector<std::string> metadata = {};
  std::uint64_t metadata_bytes = 0;
  bool shows_misfits = false;
  std::vector<ErasureFinding> erasures = {};

  const Version* published() const { return is_published ? &working : held ? &*held : nullptr; }
};
BOOST_DESCRIBE_STRUCT(State, (),
                      (working, is_published, held, metadata, metadata_bytes, shows_misfits, erasures))

// The table as it was committed at the time `at`. A grace period later, what it does not refer to is deleted.
struct Mark {
  std::int64_t at = 0;  // 0 for the time at which the row was written
  std::uint64_t stamp = 0;
  std::string state = {};
  std::uint64_t erased_index = 0, replaced_bytes = 0;  // as in the Pointer
};
BOOST_DESCRIBE_STRUCT(Mark, (), (at, stamp, state, erased_index, replaced_bytes))

// The KV row that commits a table. Only the queue's owner writes it. It has no value of a message, and no
// name of a column.
struct Pointer {
  std::string queue;
  // Higher with each commit. It is in the names of the objects that the commit has added.
  std::uint64_t stamp = 0;
  std::string state = {};  // the name of the object; empty once the table is turned off

  // These stay from the first commit on.
  std::string uuid = {};
  std::string secret = {};  // signs the copy of this row in the bucket
  std::int64_t began_at = 0;

  Definition definition = {};  // of the working version
  int last_shape = 0;
  std::int64_t repair_at = 0;  // of the history table's policy, as last seen

  // The published version. `table` is the location of its metadata, or empty if there is none.
  std::string table = {};
  std::int64_t through = 0, timestamp_ms = 0;
  std::uint64_t rows = 0, files = 0, bytes = 0, keyless = 0;

  std::uint64_t erased_index = 0;  // no file has a row of the erasures up to this index of the log
  std::int64_t refreshed_at = 0;
  std::int64_t changed_at = 0;     // of the first commit after the last mark
  std::uint64_t stored_bytes = 0;  // of the state and all that it refers to
  // The size of the objects that all commits have replaced, and that the last refresh has.
  std::uint64_t replaced_bytes = 0, last_replaced_bytes = 0;
  std::vector<Mark> marks = {};  // oldest first
  Mark swept = {};

  bool is_off() const { return state.empty(); }
  std::uint64_t unswept_bytes() const { return replaced_bytes - swept.replaced_bytes; }
  const Mark& last_mark() const { return marks.empty() ? swept : marks.back(); }
  bool is_swept() const { return swept.stamp == stamp; }
};
BOOST_DESCRIBE_STRUCT(Pointer, (),
                      (queue, stamp, state, uuid, secret, began_at, definition, last_shape, repair_at, table,
                       through, timestamp_ms, rows, files, bytes, keyless, erased_index, refreshed_at,
                       changed_at, stored_bytes, replaced_bytes, last_replaced_bytes, marks, swept))

std::string encode(const Request& request);
std::string encode(const Pointer& pointer);
std::string encode(const State& state);
Result<Request> parse_request(std::string_view json);
Result<Pointer> parse_pointer(std::string_view json);
Result<State> parse_state(std::string_view json);

// The copy of a pointer in the bucket, from which a restored broker continues. It is signed with the
// pointer's secret and does not contain that, so whoever can write to the bucket cannot make the broker parse
// a file.
std::string encode_signed(Pointer pointer);
// Returns the pointer with `secret`. Without one, the signature is not checked: that is for tools, which
// trust the bucket.
Result<Pointer> parse_signed(std::string_view json, std::optional<std::string_view> secret);

// Keys in the sink's KV namespace. A request holds for every sink of the tenant.
std::string request_key(std::string_view queue);
std::string pointer_prefix(std::string_view sink);
std::string pointer_key(std::string_view sink, std::string_view queue);

// The key of the table's folder, without a final slash. *Names* are relative to it.
std::string folder_key(const sink::LakePath& path);
inline constexpr std::string_view kSignedPointerName = "pointer.json";
enum class ObjectKind : std::uint8_t { rows, state, run };
// `hash` is the ContentHash, in hex.
std::string object_name(ObjectKind kind, std::uint64_t stamp, std::string_view hash);
bool has_hash(std::string_view name, std::string_view hash);
// Returns the stamp in the name of an object or of an Iceberg file, or nullopt for any other name.
std::optional<std::uint64_t> stamp_of(std::string_view name);

}  // namespace queen::latest
