// Encodes a closed window as objects. The same plan, format and build always yield the same keys and bytes.
#pragma once

#include <exception>
#include <memory>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "lake/survey.h"
#include "lake/typed/extractor.h"
#include "sink_format/documents.h"
#include "sink_format/manifest.h"
#include "sink_format/window_plan.h"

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
  ManifestObject entry;  // the object's key, sizes and SHA-256, as the manifest of its commit will list them
  std::string content_type;
  // The object's bytes. Shared with the upload, which may go on after the caller has stopped waiting.
  std::shared_ptr<const Bytes> body;
};

// Returns how many data objects a window is written as: 1 for the merged layout, otherwise one per partition.
// They are built one at a time to bound memory use.
std::size_t object_count(const WindowPlan& plan, Layout layout);
// Returns whether any record of the window needs the optional Parquet columns for a message's key, headers
// and binary value.
bool needs_message_columns(const WindowPlan& plan);

// Returns what the window's keys and values show about their columns. `decoder` may be null, and stays unused
// for the window's objects. `announcements` are those of BrokerPort::announced_types(). The survey expects
// `columns`. CPU-bound.
lake::Survey survey_of(const WindowPlan& plan, const ValueDecoder* decoder,
                       std::span<const std::string> announcements, lake::TreeRules rules,
                       const lake::Columns& columns);
// Replaces `cells` by the typed cells of the record.
void extract_cells(lake::Extractor& extractor, const lake::Record& record,
                   std::vector<lake::LeafCell>& cells);
// Passes each record of the window to `extractor`. `decoder` is as above. CPU-bound.
void convert_on_trial(const WindowPlan& plan, const ValueDecoder* decoder, lake::Extractor& extractor);
// Returns the misfits that the window would have with `columns`. `decoder` is as above. CPU-bound.
Misfits misfits_of(const WindowPlan& plan, const ValueDecoder* decoder, const lake::Columns& columns);

// Returns the ids of the columns for which the window has a value, even one that does not fit. Likewise.
std::set<int> columns_with_values(const WindowPlan& plan, const ValueDecoder* decoder,
                                  const lake::Columns& columns);

// Determines an object's key and encoding.
struct ObjectSpec {
  WindowFormat format;
  LakePath path;
  Align align = Align::hour;
  std::string product_version;  // embedded in Parquet metadata
};
// Encodes the window's data object number `index` (less than object_count(), in partition name order).
// CPU-bound; does no I/O. Errors: invalid, naming the partition and offset that the writer rejected. If
// binary values are decoded, all objects of the window must share one `decoder`.
Result<BuiltObject> build_object(const WindowPlan& plan, std::size_t index, const ObjectSpec& spec,
                                 ValueDecoder* decoder = nullptr);
// Sets the statistics of a Parquet object from its footer. Errors: corrupt.
Status add_statistics(ManifestObject& entry, BytesView object);
// Returns a window's manifest with the fields that depend on its records, so that the records in `plan` can
// be freed early. The caller then calls add_object() for each data object and sets `committed_at_us`.
Manifest begin_manifest(const WindowPlan& plan, const WindowFormat& format, std::string sink,
                        const LakePath& path, std::string writer);
void add_object(Manifest& manifest, ManifestObject object);

}  // namespace queen::sink
