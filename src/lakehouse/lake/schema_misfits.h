// Finds a place for the values of a window that disagree with a writer's schema: plain JSON under a type from
// a schema, or a schema's values under a type that they do not share.
//
// Inference foresees misfits by their kinds, which says too little here: whether 1234.5 fits `decimal(4,1)`
// depends on its digits. So the window is converted on trial, but only if its survey gives a reason. A number
// that does not fit gets a wider type, and any other value a text sibling:
//
//   the column        and the number    becomes
//   int               3000000000        long, in place
//   int, float        0.123456789       double
//   long              7.5               decimal(28,9), because older rows may have integers beyond 2^53
//   decimal(4,1)      1234.5            decimal(5,1), in place
//   decimal(4,1)      0.25              decimal(12,9)
//
// A time under a `date` makes it a `timestamp`. Older rows are tried in the same way before a column is
// filled from them, and there a guessed type is widened too, because a survey does not see decoded values.
//
// No I/O.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "base/function_ref.h"
#include "json/reader.h"
#include "lake/survey.h"

namespace queen::lake {

class Extractor;

// What a trial conversion has found.
class Trial {
 public:
  // Takes the misfits of `extractor` from now on. This object must outlive its use.
  void observe(Extractor& extractor);

  bool has_misfits(const Column& column) const { return misfit_kinds_.contains(column.id); }
  // Returns `leaf` with a type that holds more of its misfits, if there is one.
  std::optional<Column> widened(const Column& leaf) const;

 private:
  void add(const Column& column, const JsonValue& value);

  struct Widening {
    std::string tried;  // the name of the type, which a window may have changed since
    Column type;
  };
  // Both by field id.
  std::map<int, ValueKinds> misfit_kinds_;
  std::map<int, Widening> widenings_;  // of the types from schemas
};

// Passes each record of the window to the extractor.
using TrialConversion = FunctionRef<void(Extractor&)>;

// `inferred` is infer_columns(current, survey), and `survey` has expected `current`. Returns
// `inferred`, or else valid columns that can follow `current`.
Columns with_room_for_misfits(const Columns& current, const Columns& inferred, const Survey& survey,
                              TrialConversion convert_window);

// Sets Column::lacks_values in the columns that need a wider type while all successors are taken. Returns
// whether that is news. They get their own from the census that follows the promotion of the others.
bool mark_columns_without_room(Columns& tree, TrialConversion convert_window);

// For a trial of older rows with `current` or an earlier revision. A column that gets a successor is hidden.
// Returns `current`, or its next revision, which needs a trial of its own.
Columns with_room_for_older_rows(const Columns& current, const Trial& trial);

}  // namespace queen::lake
