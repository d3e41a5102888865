// The one case in which a window has two contents: the log has lost some of its records, and a PUT of an
// earlier attempt arrives after the redo has listed the bucket (docs/guides/s3-sink.md).
#pragma once

#include <span>

#include "lake_oracle.h"

namespace queen::sim {

struct Upload {  // borrowed
  std::string_view key;
  BytesView body;
  bool before_redo = false;  // it arrived before any redo of its window began, so every redo must keep it
};

// Takes out of `question` each upload of window `k` that is not the committed one and differs from it in
// nothing but records that have left the log. Whatever differs otherwise stays, for check_lake() to find.
// `uploads`: all of the queue, objects and manifests. True when something was taken out.
bool excuse_short_redo(LakeQuestion& question, std::uint64_t k, std::span<const Upload> uploads);

}  // namespace queen::sim
