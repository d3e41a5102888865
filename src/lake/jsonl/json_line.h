// Parses one line of a JSONL object.
#pragma once

#include "base/bytes.h"
#include "base/result.h"
#include "lake/record_reader.h"

namespace queen::lake {

// `line` excludes the line feed. Accepts only the writer's exact layout. The payload must be non-empty but is
// not validated. Errors: corrupt, naming the field.
Result<ReadRecord> read_json_line(BytesView line);

}  // namespace queen::lake
