// The one case in which a window has two contents: it is made again after retention or a deletion took some
// of its records (docs/guides/s3-sink.md). The sink deletes nothing and writes on no condition, so an object
// of the other attempt may stay, or come late.
#pragma once

#include <span>

#include "lake_oracle.h"

namespace queen::sim {

struct Upload {  // borrowed
  std::string_view key;
  BytesView body;
};

// Takes out of `question` each upload of window `k` that is not the committed one and differs from it in
// nothing but records that have left the log. Whatever differs otherwise stays, for check_lake() to find.
// `uploads`: all of the queue, objects and manifests. True when something was taken out.
bool excuse_short_redo(LakeQuestion& question, std::uint64_t k, std::span<const Upload> uploads);

}  // namespace queen::sim
