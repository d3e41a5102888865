// What a source remembers of a table, and which rows a difference puts in doubt. watcher.h says when it
// looks.
//
// PostgreSQL has no events for what DDL does to rows. But nearly all of that leaves a trace in the catalog:
//
//   the trace                                      reveals                                     in doubt
//   the ids of the table and of its membership     a swap by rename, an altered publication    all rows
//   the number, name or type of a column           a rename, a drop, another type              all rows
//   a new column with a default, or a new file     ADD COLUMN ... DEFAULT                      all rows
//   the row of a label; the fields of a type       a renamed label, an altered composite       all rows
//   the file of a leaf                             TRUNCATE, USING, SET UNLOGGED               its range
//   the leaves, and the rows that attach them      attach, detach, drop                        its range
//
// A leaf is a partition that has rows, or a table without partitions. What is made and undone between two
// fingerprints may leave no trace. It matters only if events have shown it, so the source keeps Notes of
// that.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "postgres/model/error.h"
#include "postgres/source/table.h"
#include "wire/fields.h"

namespace queen::postgres {

// The rows of a top-level partition, if its bounds are on one integer, date or timestamp column.
struct RowRange {
  std::string column;
  Oid type = 0;
  // As PostgreSQL's text, and unset if there is no bound. The range includes `from`, and not `to`.
  std::optional<std::string> from = {}, to = {};

  bool operator==(const RowRange&) const = default;
};
BOOST_DESCRIBE_STRUCT(RowRange, (), (column, type, from, to))

// A column as the result of `SELECT *` describes it.
struct ShapeColumn {
  std::string name;
  std::int32_t number = 0;  // pg_attribute.attnum
  Oid type = 0;             // as in ValueType
  bool is_array = false;

  bool operator==(const ShapeColumn&) const = default;
};
BOOST_DESCRIBE_STRUCT(ShapeColumn, (), (name, number, type, is_array))

// The table that has a name at the time of a read.
struct Shape {
  Oid oid = 0;
  std::vector<ShapeColumn> columns = {};  // all, in the table's order
};

struct FingerprintColumn : ShapeColumn {
  bool is_published = true;
  bool is_selected = true;  // by the document
  // In some leaf, rows that are older than the column take a value from the catalog (atthasmissing).
  bool fills_old_rows = false;
  // Changes with the fields of a composite in its type, and with the labels of an enum inside another type.
  // It is 0 if there is neither.
  std::uint64_t inner_types = 0;

  bool is_in_events() const { return is_published && is_selected; }
  bool operator==(const FingerprintColumn&) const = default;
};
BOOST_DESCRIBE_STRUCT(FingerprintColumn, (ShapeColumn),
                      (is_published, is_selected, fills_old_rows, inner_types))

struct FingerprintLeaf {
  Oid oid = 0;
  Oid file = 0;                        // pg_class.relfilenode
  std::uint64_t attachment = 0;        // changes if it, or a table above it, is detached and attached again
  std::optional<RowRange> range = {};  // unset if it may have any row

  bool operator==(const FingerprintLeaf&) const = default;
};
BOOST_DESCRIBE_STRUCT(FingerprintLeaf, (), (oid, file, attachment, range))

// A label of an enum that is the type of a column.
struct FingerprintLabel {
  std::uint64_t id = 0;  // see label_id()
  Oid type = 0;
  std::uint32_t version = 0;  // pg_enum.xmin, which also changes if the label is renamed and renamed back

  bool operator==(const FingerprintLabel&) const = default;
};
BOOST_DESCRIBE_STRUCT(FingerprintLabel, (), (id, type, version))
std::uint64_t label_id(Oid type, std::string_view label);

struct Fingerprint {
  Oid oid = 0, membership = 0;  // as in Table
  bool is_partitioned = false;
  std::int32_t last_column = 0;                 // pg_class.relnatts, which counts dropped columns too
  std::uint64_t selection = 0;                  // see select_columns()
  std::vector<FingerprintColumn> columns = {};  // all, in the table's order
  std::vector<FingerprintLeaf> leaves = {};     // in the order of `oid`
  std::vector<FingerprintLabel> labels = {};    // in the order of `id`

  const FingerprintColumn* find_column(std::string_view name) const;
  const FingerprintLeaf* find_leaf(Oid leaf) const;
  const FingerprintLabel* find_label(std::uint64_t id) const;
  bool operator==(const Fingerprint&) const = default;
};
BOOST_DESCRIBE_STRUCT(Fingerprint, (),
                      (oid, membership, is_partitioned, last_column, selection, columns, leaves, labels))

// Returns a value that changes with `columns` and `exclude`.
std::uint64_t selection_of(const SourceTable& table);
// Records in a fingerprint that was just read which columns the document selects.
void select_columns(Fingerprint& fingerprint, const SourceTable& table);

// Returns whether a read has met exactly the table and the columns of the fingerprint.
bool has_shape(const Fingerprint& fingerprint, const Shape& shape);
// Returns whether a read has met the table of the fingerprint, in which the columns of a change still are
// what they were. `published` has all columns of that change.
bool still_has_columns(const Fingerprint& fingerprint, const Shape& shape, std::span<const Column> published);

// The columns of some events, by a digest of their names and types.
struct NotedColumns {
  std::uint32_t count = 0;
  std::uint64_t digest = 0;

  static NotedColumns of(std::span<const Column> columns);
  // Returns whether events of the table now have these columns, perhaps followed by others.
  bool begin(const Fingerprint& fingerprint) const;
  bool operator==(const NotedColumns&) const = default;
};
BOOST_DESCRIBE_STRUCT(NotedColumns, (), (count, digest))

// What events have shown of a table since its fingerprint was read.
struct Notes {
  std::vector<NotedColumns> columns = {};
  std::vector<Oid> leaves = {};
  std::vector<std::uint64_t> labels = {};  // see label_id()
  bool is_truncated = false;
  bool is_incomplete = false;  // a change could not be turned into its whole events
  bool is_restored = false;    // the broker has forgotten events that consumers may have applied

  // Returns whether that has changed these notes.
  bool add(const Notes& other);
  bool operator==(const Notes&) const = default;
};
BOOST_DESCRIBE_STRUCT(Notes, (), (columns, leaves, labels, is_truncated, is_incomplete, is_restored))

// The rows that may have changed without events.
struct Doubts {
  std::string reason = {};            // completes "because ..."; empty if no row is in doubt
  std::vector<RowRange> ranges = {};  // empty if all rows are

  bool any() const { return !reason.empty(); }
};

// `harmless` has the leaves of `now` that are new and empty, and those whose new file has only their old
// rows. `notes` are those of the transactions that `now` has seen.
Doubts find_doubts(const Fingerprint& before, const Fingerprint& now, const std::set<Oid>& harmless,
                   const Notes& notes);

// Fails if a column that was left out would be in events under another name, or the reverse. Errors: columns.
Done check_selection_is_kept(const SourceTable& table, const Fingerprint& before, const Fingerprint& now);

}  // namespace queen::postgres
