// Decides which of the offsets that have left the log are lost, that is, in no committed window.
//
// A new owner knows the time at which the lake ends, but a partition's offset there only as of the last
// checkpoint, if there is one. If retention or a deletion has since removed later offsets, the log no longer
// has their timestamps, and cannot tell whether an earlier owner mirrored them. Reporting all of them would
// raise false alarms, and reporting none would hide a gap. So the lake is searched for them.
//
// Committed windows cover a prefix of each partition, with records or with lost ranges (see
// PartitionTable::take_window). So windows are read newest first, and the search for a partition ends at the
// first window that mentions it. The offsets after those of that window are lost:
//
//   checkpoint 40: next offset 100     window 42: 100..149     window 43: none     log starts at 180
//   removed: 100..179  ->  lost: 150..179
//
// Partitions that had the same name at different times are told apart by the times in an OffsetRange. The
// search is bounded, and a window may be unreadable. Offsets that it cannot decide count as lost if they
// follow a checkpoint, and are otherwise reported as an *unknown loss*.
//
// The table's retention removes old files, and with them the evidence that their records were mirrored. A
// checkpoint takes its place: an expiry is committed only after a checkpoint of the window before it
// (QueueRun::commit_maintenance), and no transient error makes a later run start without that checkpoint.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "sink/bucket/stored_window.h"
#include "sink/commit/restore.h"

namespace queen::sink {

// Belongs to one run of a queue. `context` and `lease` must outlive it.
class LossCheck {
 public:
  LossCheck(QueueContext& context, Lease& lease) : context_(context), lease_(lease) {}
  void restored(const Restored& restored);
  // Makes the search begin at `window`, which an earlier run began and this run has committed by a redo.
  void inherit(const CommitAction& window, std::string manifest_key);
  // See Restored::mirrored_since.
  std::int64_t mirrored_since() const { return mirrored_since_; }
  void set_mirrored_since(std::int64_t us) { mirrored_since_ = us; }

  struct Losses {
    OffsetRanges lost;
    OffsetRanges unknown;  // may be in a window that was not searched, or older than the mirroring
  };
  // Classifies `removed`. The caller holds the recovery permit. Fails only if the lease is lost or the task
  // is interrupted. `inventory` is that of the commit pointer.
  Task<tl::expected<Losses, RunStop>> find_lost(std::vector<RemovedRange> removed, std::string inventory);

 private:
  // A removed range whose search has not ended.
  struct Candidate : RemovedRange {
    bool found = false;         // a window contains the partition; range.from has moved past it
    bool in_file = false;       // it was found in a file, not only in a lost range
    OffsetRanges counted = {};  // offsets that the broker of an abandoned log has counted as lost
  };
  using Candidates = std::multimap<std::string, Candidate>;  // by partition

  enum class Source : std::uint8_t { file, lost, maybe_abandoned_lost };
  void apply(const OffsetRanges& committed, Candidates& open, Source source = Source::file) const;
  Task<tl::expected<StoredObject, RunStop>> read_own_rows(std::string key);
  Task<std::optional<RunStop>> search_window(std::uint64_t k, std::string key, Candidates& open);
  using Attempt = std::function<Task<std::optional<RunStop>>()>;
  Task<std::optional<RunStop>> with_retries(std::uint64_t k, const Attempt& read);
  Task<std::optional<RunStop>> search_inventory(const Inventory& inventory, Candidates& open, Losses& out);
  Task<std::optional<RunStop>> search_windows(const Inventory& root, Candidates& open, Losses& out);
  Task<std::optional<RunStop>> load_inventory(const std::string& key, Inventory& root);
  std::int64_t search_from(const Candidate& candidate) const;
  bool may_have_candidate(const LiveFile& file, const Candidates& open) const;
  void settle_after_inventory(const Inventory& inventory, Candidates& open, Losses& out);
  void limit_caches(std::uint64_t bytes_max);
  void settle(const Candidate& candidate, Losses& out);

  QueueContext& context_;
  Lease& lease_;
  std::uint64_t newest_k_ = 0, checkpoint_k_ = 0;
  std::uint64_t floor_k_ = 0;  // windows up to this one are not read
  std::string newest_key_;
  std::int64_t newest_end_ = 0, checkpoint_end_ = 0;
  std::int64_t mirrored_since_ = INT64_MAX;
  Baseline baseline_;
  std::vector<AbandonedSpan> abandoned_;

  // Download caches.
  std::map<std::uint64_t, Manifest> manifests_;
  std::map<std::string, OffsetRanges> objects_;
  // The size of both caches. It is limited to about decoding_bytes_max() during a search, and to this queue's
  // share of that between searches.
  std::uint64_t cached_bytes_ = 0;
};

}  // namespace queen::sink
