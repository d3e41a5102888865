// Encodes a closed window as objects. The same plan, format and build always yield the same keys and bytes.
#pragma once

#include <exception>
#include <memory>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "sink/format/documents.h"
#include "sink/format/manifest.h"
#include "sink/format/window_plan.h"

namespace queen::sink {

class ValueDecoder;

// Runs `work` and converts an exception, typically std::bad_alloc, to `unavailable`, so that it fails one
// queue rather than the process.
template <class Work>
auto catch_exceptions(Work work) -> decltype(work()) {
  try {
    return work();
  } catch (const std::exception& thrown) {
    return Error{Errc::unavailable, std::string("the object cannot be built: ") + thrown.what()};
  }
}

struct BuiltObject {
  ManifestObject entry;  // key, sizes, digest
  std::string content_type;
  std::shared_ptr<const Bytes> body;   // shared with the upload, which may outlive the caller's wait
  std::vector<std::uint64_t> misfits;  // for each typed column
};

// Returns 1 for the merged layout, otherwise the number of partitions. Objects are built one at a time to
// bound memory use.
std::size_t object_count(const WindowPlan& plan, Layout layout);
// Returns whether any record of the window needs the message columns.
bool needs_message_columns(const WindowPlan& plan);

// Determines an object's key and encoding.
struct ObjectSpec {
  WindowFormat format;
  LakePath path;
  Align align = Align::hour;
  std::string product_version;  // embedded in Parquet metadata
};
// Builds object `index` (less than object_count(), in partition name order). CPU-bound; does no I/O. Errors:
// invalid, naming the partition and offset that the writer rejected. All objects of a decoded window share
// one `decoder`.
Result<BuiltObject> build_object(const WindowPlan& plan, std::size_t index, const ObjectSpec& spec,
                                 ValueDecoder* decoder = nullptr);
// Sets the statistics of a Parquet object from its footer. Errors: corrupt.
Status add_statistics(ManifestObject& entry, BytesView object);
// Fills in the fields that come from the plan, so that the plan can be freed early. The caller then calls
// add_object() for each object and sets `committed_at_us`.
Manifest begin_manifest(const WindowPlan& plan, const WindowFormat& format, std::string sink,
                        const LakePath& path, std::string writer);
void add_object(Manifest& manifest, ManifestObject object);

}  // namespace queen::sink
