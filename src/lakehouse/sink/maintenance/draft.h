// The next inventory of a queue, while a maintenance job prepares it beside mirroring. Nothing that it
// uploads belongs to the lake until a maintenance window commits it; if none does, the sweep deletes it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "sink/context/sink_context.h"
#include "sink/format/inventory.h"

namespace queen::sink {

// A RunStop with the state `failed` ends only the job, not the run: the queue's status shows the reason, and
// a later pass tries again.
template <class T>
using JobResult = tl::expected<T, RunStop>;

// A hash of the facts about a file that both a window's manifest and the Iceberg table record: its key, its
// sizes, and the bounds of the fixed columns. See check_new_windows().
std::uint64_t fingerprint_of(const ManifestObject& object);
// Equals the fingerprint of `file.object`, unless the file's times or partition contradict the object's
// bounds.
std::uint64_t fingerprint_of(const LiveFile& file);

// Used on the sink's executor, one call at a time. Transient errors are retried. After an error of open()
// or store() it must be discarded.
class Draft {
 public:
  // `queue` and `held` outlive the draft.
  Draft(QueueContext& queue, Lease& held, Committed head, std::int64_t complete_us)
      : context(queue), lease(held), pointer(std::move(head)), complete_through(complete_us) {}

  // Loads the inventory of `pointer`, and adds the windows after it.
  Task<JobResult<void>> open();
  // The page that `inventory.pages[index]` describes.
  Task<JobResult<FilePage>> page(std::size_t index);
  // Uploads an object whose key ends in `.<extension>`, and returns the key. `sha256` is of `body`, in hex.
  Task<JobResult<std::string>> upload(std::shared_ptr<const Bytes> body, std::string sha256,
                                      std::string extension);
  // Removes `inputs`, and puts `outputs` in the place of the first. Both are in lake order. No file between
  // two inputs may share a partition with a later input, unless there are no outputs. Pages keep their
  // indexes.
  Task<JobResult<void>> replace(std::vector<LiveFile> inputs, std::vector<LiveFile> outputs);
  // Replaces a page. The caller keeps `removed` and `added` in step.
  void set_page(std::size_t index, FilePage content);
  const Bounds& bounds() const { return context.sink.node.bounds; }
  bool full() const { return removed.size() >= bounds().removed_files; }
  // Returns a stop once the job must end, because the lease is lost or the run is ending. Check it between
  // steps that take long.
  std::optional<RunStop> stopped() const;
  // Uploads the changed pages and the root, and returns the root's key.
  Task<JobResult<std::string>> store();

  QueueContext& context;
  Lease& lease;
  const Committed pointer;              // the draft has all windows up to this one
  const std::int64_t complete_through;  // µs; no later window has an older record
  Inventory inventory;
  // A job sets it to have the draft committed. A window has one operation, so no other job follows.
  Operation operation = Operation::append;
  std::vector<LiveFile> removed, added;  // by replace()
  ManifestObject first_upload;           // its key and size; see check_before_commit()
  std::size_t new_entries = 0;           // added by open(); each window counts at least once
  bool new_losses = false;               // open() added lost ranges, which have no second copy yet
  // Whether a merge decodes values. A failure of the registry ends that for this draft.
  bool decodes = context.sink.unit.decodes(context.queue) && !context.sink.calls.why_no_decoding();
  // The first window that open() added, and the fingerprints of the Parquet files from there on.
  std::uint64_t first_new_k = 0;
  std::set<std::uint64_t> new_files;

 private:
  Task<JobResult<void>> add_windows();
  Task<JobResult<void>> store_pages();
  Task<JobResult<std::vector<PageEntry>>> upload_pages(FilePage content, std::int64_t max_ts);

  std::map<std::size_t, FilePage> changed_;  // by index; these are not uploaded yet, and may be of any size
};

}  // namespace queen::sink
