// Finds a record of a numbered partition by its time: its timestamp or, without one, its log time. See
// docs/internals/time-index.md.
#pragma once

#include <map>

#include "base/async/task.h"
#include "base/mutex.h"
#include "kafka/protocol/errors.h"
#include "store/schema/topic_rows.h"

namespace queen::kafka {

struct Call;
class Turns;

struct FoundOffset {
  std::int64_t offset = -1, time_ms = -1;
};

// Returns the first record whose time is at least `time_ms` or, without that, the first with the highest
// time. If there is none, it returns the partition's end and the time -1. It blocks on the disk, and reads
// about 1 MiB in each step of `turns`, which must be on the readers. Errors: those of a Fetch.
Task<Reply<FoundOffset>> find_by_time(Call& call, Turns& turns, std::string topic, std::int32_t partition,
                                      std::optional<std::int64_t> time_ms);

// What searches have learned by reading records that the index does not cover, or only coarsely. A search
// that outlasts its client therefore continues when it is repeated. Forgetting it costs only time.
// Thread-safe.
class ScannedTimes {
 public:
  void add(const Uuid& partition, store::TimeRange range);
  // Appends `range` to `out`, divided where the times of a part are known.
  void divide(const Uuid& partition, store::TimeRange range, std::vector<store::TimeRange>& out) const;

 private:
  mutable Mutex mutex_;
  std::map<std::pair<Uuid, std::int64_t>, store::TimeRange> by_end_ GUARDED_BY(mutex_);
};

}  // namespace queen::kafka
