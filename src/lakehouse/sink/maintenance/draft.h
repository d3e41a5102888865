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

// The result of a maintenance job. An error with the state `failed` ends only the job, not the copying of the
// queue: the queue's status shows the reason, and the job is tried again later.
template <class T>
using JobResult = tl::expected<T, RunStop>;

// Returns a hash of the facts about a data file that both a window's manifest and the Iceberg table record:
// its key, its sizes, and the bounds of the fixed columns. check_new_windows() uses it to compare the two.
std::uint64_t fingerprint_of(const ManifestObject& object);
// Returns the hash of the file's key, sizes and column bounds, as for `file.object`. The hash is altered if
// the file's times or partition contradict those bounds, so that it matches nothing.
std::uint64_t fingerprint_of(const LiveFile& file);

// The next version of a queue's inventory (its list of live files), while maintenance edits it. Used on the
// sink's executor, one call at a time. Transient errors are retried. After an error of open() or store() it
// must be discarded.
class Draft {
 public:
  // `queue` and the lease `held` must outlive this object.
  Draft(QueueContext& queue, Lease& held, Committed head, std::int64_t complete_us)
      : context(queue), lease(held), pointer(std::move(head)), complete_through(complete_us) {}

  // Loads the committed list of live files, and adds the files of the windows that were committed since it
  // was written.
  Task<JobResult<void>> open();
  // Returns one page of the list of live files, with any changes that are not uploaded yet.
  Task<JobResult<FilePage>> page(std::size_t index);
  // Uploads an object whose key ends in `.<extension>`, and returns the key. `sha256` is of `body`, in hex.
  Task<JobResult<std::string>> upload(std::shared_ptr<const Bytes> body, std::string sha256,
                                      std::string extension);
  // Replaces the files `inputs` in the list of live files by `outputs`, which take the place of the first
  // input. Both are in list order. If there are outputs, a file that lies between two inputs must not share a
  // partition with a later input, whose records would move ahead of it. Pages keep their indexes.
  Task<JobResult<void>> replace(std::vector<LiveFile> inputs, std::vector<LiveFile> outputs);
  // Replaces one page of the list of live files. The caller must record the files that this removes or adds
  // in `removed` and `added`.
  void set_page(std::size_t index, FilePage content);
  const Bounds& bounds() const { return context.sink.node.bounds; }
  bool full() const { return removed.size() >= bounds().removed_files; }
  // Returns a reason to end the maintenance job, if the queue's lease is lost or work on the queue is ending.
  // Check it between steps that take long.
  std::optional<RunStop> stopped() const;
  // Uploads the changed pages of the list of live files and its root object, and returns the root's key.
  Task<JobResult<std::string>> store();

  QueueContext& context;
  Lease& lease;
  const Committed pointer;              // the last commit whose files this list of live files includes
  const std::int64_t complete_through;  // log time, µs, before which the lake gets no further records
  Inventory inventory;
  // A maintenance job that has changed something sets this to another value than `append`, to have the change
  // committed. A commit has only one operation, so no other job then runs.
  Operation operation = Operation::append;
  std::vector<LiveFile> removed, added;  // the data files that the commit will remove from the table and add
  // Key and size of the first object that was uploaded. Before the commit it is checked to be still in the
  // bucket.
  ManifestObject first_upload;
  // How many files and lost ranges open() added to the stored list; each window counts as at least one.
  std::size_t new_entries = 0;
  // open() added ranges of lost offsets, which still need their second copy in the bucket.
  bool new_losses = false;
  // Whether merges decode binary values to JSON. It is cleared if the schema registry fails.
  bool decodes = context.sink.unit.decodes(context.queue) && !context.sink.calls.why_no_decoding();
  // The number of the first window that open() added to the list of live files, and the fingerprint_of() each
  // Parquet file from there on.
  std::uint64_t first_new_k = 0;
  std::set<std::uint64_t> new_files;

 private:
  Task<JobResult<void>> add_windows();
  Task<JobResult<void>> store_pages();
  Task<JobResult<std::vector<PageEntry>>> upload_pages(FilePage content, std::int64_t max_ts);

  // Modified pages of the list of live files, by index. They are not uploaded yet, and may be of any size.
  std::map<std::size_t, FilePage> changed_;
};

}  // namespace queen::sink
