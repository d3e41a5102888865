// How the columns of a latest table follow those of its source or of the history table. No I/O.
#pragma once

#include <optional>

#include "lake/open_decimals.h"
#include "latest_format/documents.h"
#include "sink_format/documents.h"

namespace queen::latest {

// What the columns are taken from. `source` is null unless the key is that of a source.
struct ShapeOrigin {
  const machine::CheckedTable* source = nullptr;
  const sink::Committed* history = nullptr;
};

// Returns a number that changes whenever the origin may call for other columns.
std::uint64_t basis_of(const ShapeOrigin& origin);

// Which files must be written again before a table has the next shape. Any other is once a row of it changes.
enum class Reshaping : std::uint8_t { none, files_with_misfits, all_files };

struct NextShape {
  Shape shape;
  Reshaping reshaping = Reshaping::none;
};

// Finds the shape for one refresh. Not thread-safe.
class ShapeFinder {
 public:
  // `former` is that of the rows so far, if there are any.
  ShapeFinder(const Definition& definition, const ShapeOrigin& origin, std::optional<Shape> former);

  // It stays as it was first found.
  RowKind kind() const { return next_.kind; }
  // Whether the rows so far are messages, and the history table has since shown them to be Debezium's events.
  bool has_found_debezium() const { return has_found_debezium_; }
  // Takes the fields of a new row, which may need more digits in a decimal.
  void add(BytesView fields) { decimals_.add(fields); }
  // A shape that differs from the former one gets the id `new_id`.
  NextShape finish(int new_id) const;

 private:
  std::vector<SourceColumn> source_columns(int& last_field_id) const;

  const std::optional<Shape> former_;
  Shape next_;
  bool has_found_debezium_ = false;
  lake::Announcement announced_;
  lake::OpenDecimals decimals_;
};

}  // namespace queen::latest
