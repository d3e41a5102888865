// Reads erasures, and how far the nodes have purged their files (docs/internals/erasure.md).
#pragma once

#include "base/function_ref.h"
#include "query/state/state_reads.h"
#include "store/schema/tables.h"

namespace queen::query {

// Returns the key under which `node` reports its progress with erasures to the cluster: the log index up to
// which its files hold no erased data. A node that is not in a cluster is node 0.
std::string purged_through_flag(std::uint64_t node);
// Returns the key under which `node` tells the cluster which data directory, by id, it has cleared of erased
// data. Release 0.1 does not write this key.
std::string purged_directory_flag(std::uint64_t node);

// Returns whether the queue may hold erased data because the state was restored from a backup, and the
// queue's S3 sink has yet to reapply the erasures made after the backup. Pass the time of a restore, in µs,
// as `restored_at` if the state does not record that restore.
bool may_lack_erasures(const store::View& view, std::string_view tenant, std::string_view queue,
                       std::int64_t restored_at = 0);

// Reads the records of erasures (removals of a partition's data from every copy), as this node has applied
// them. Thread-safe.
class ErasureReads {
 public:
  explicit ErasureReads(const StateReads& state) : store_(state.rows()) {}

  std::optional<store::ErasureRow> find(std::string_view tenant, std::string_view queue,
                                        std::string_view partition) const;
  // Visits the erasures whose keys start with `prefix`, which comes from store::kErasures.prefix(), until
  // `visit` returns false. `visit` must not read the store.
  void each(BytesView prefix, FunctionRef<bool(store::ErasureKey, store::ErasureRow)> visit) const;
  // Returns the tenant's queues that have an erasure whose progress is at `stage`. It takes one lookup for
  // each such queue.
  std::vector<std::string> queues(store::ErasureStage stage, std::string_view tenant) const;
  // Returns whether a sink with another name than `sink` may have written a lake of the queue.
  bool has_other_lake(std::string_view tenant, std::string_view queue, const std::string& sink) const;
  // Erasing a partition must also remove the lake's rows that have its name as their Kafka key but lie in
  // other partitions, as a deleted Kafka topic with the queue's name may have left. Returns the time, in µs,
  // before which such rows may exist, or nullopt if `partition` is a partition number of the present topic,
  // and so is not a key.
  std::optional<std::int64_t> keys_elsewhere_before(std::string_view tenant, std::string_view queue,
                                                    std::string_view partition) const;
  // Returns whether the queue may hold erased data, because the state was restored from a backup and the sink
  // has yet to reapply the later erasures.
  bool may_lack_erasures(std::string_view tenant, std::string_view queue) const;
  // Returns whether the queue has messages that the broker made from stored timers, dead letters or open
  // transactions before the sink could reapply erasures to those. After a restore, such messages may bring
  // back erased data (see machine::DerivedMessages).
  bool has_derived_messages(std::string_view tenant, std::string_view queue) const;
  // Returns the log index that is stored in the replicated value `flag`, or 0 if it is not set. `flag` is
  // machine::kErasedThroughFlag or a purged_through_flag().
  std::uint64_t index_in(std::string_view flag) const;
  // Says whether this node is in a cluster. The store cannot tell: a single node that was restored from the
  // backup of a cluster still has that cluster's membership row.
  enum class InCluster : bool { no, yes };
  // Returns the nodes that have not yet reported removing the data erased through the log entry `index` from
  // their present data directory.
  std::vector<std::uint64_t> nodes_behind(std::uint64_t index, InCluster in_cluster) const;

 private:
  const store::SharedStore& store_;
};

}  // namespace queen::query
