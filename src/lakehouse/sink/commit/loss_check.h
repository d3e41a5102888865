// Decides which offsets removed from the log are lost: those that no committed window contains or already
// reports as lost. Committed windows cover a prefix of each partition (see PartitionTable::take_window), so
// windows are read newest first, and the search for a partition ends at the first one that mentions it.
//
// Expiry removes that evidence, and a checkpoint takes its place: no expiry is committed without one of the
// window before it (QueueRun::maintain), and no transient error makes a later run start without it (restore).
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
  // Records that a redo has committed a window of an earlier run.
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
  struct Candidate : RemovedRange {
    bool found = false;         // a window contains the partition; range.from has moved past it
    bool in_file = false;       // it was found in a file, not only in a lost range
    OffsetRanges counted = {};  // by the broker of an abandoned log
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
  std::uint64_t cached_bytes_ =
      0;  // near decoding_bytes_max() in a search; afterwards this queue's share of it
};

}  // namespace queen::sink
