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
// No I/O.
#pragma once

#include "base/function_ref.h"
#include "lake/survey.h"
#include "lake/typed/extractor.h"

namespace queen::lake {

// Passes each record of the window to the extractor.
using TrialConversion = FunctionRef<void(Extractor&)>;

// `inferred` is infer_columns(current, survey), and `survey` has expected `current`. Returns
// `inferred`, or else valid columns that can follow `current`.
Columns with_room_for_misfits(const Columns& current, const Columns& inferred, const Survey& survey,
                              TrialConversion convert_window);

}  // namespace queen::lake
