// Reads erasures, and how far the nodes have purged their files (docs/internals/erasure.md).
#pragma once

#include "base/function_ref.h"
#include "query/state/state_reads.h"
#include "store/schema/tables.h"

namespace queen::query {

// Returns the name of the flag in which a node reports the index of the entry through which it has purged
// erased data from its files. A node that is not in a cluster is node 0.
std::string purged_through_flag(std::uint64_t node);
// Returns the name of the flag with the id of the data directory that the node has purged. Release 0.1 does
// not set this flag.
std::string purged_directory_flag(std::uint64_t node);

// Returns whether the state was restored from a backup, the queue is mirrored, and its sink has yet to repeat
// the erasures made after the backup. Pass the time of a restore, in µs, as `restored_at` if the state does
// not record that restore.
bool may_lack_erasures(const store::View& view, std::string_view tenant, std::string_view queue,
                       std::int64_t restored_at = 0);

// Thread-safe. It shows what this node has applied.
class ErasureReads {
 public:
  explicit ErasureReads(const StateReads& state) : store_(state.rows()) {}

  std::optional<store::ErasureRow> find(std::string_view tenant, std::string_view queue,
                                        std::string_view partition) const;
  // Scans the rows under a store::kErasures.prefix() until `visit` returns false. `visit` must not read the
  // store.
  void each(BytesView prefix, FunctionRef<bool(store::ErasureKey, store::ErasureRow)> visit) const;
  // Returns the queues that have an erasure in this stage, with one lookup for each.
  std::vector<std::string> queues(store::ErasureStage stage, std::string_view tenant) const;
  // Returns whether a sink with another name than `sink` may have written a lake of the queue.
  bool has_other_lake(std::string_view tenant, std::string_view queue, const std::string& sink) const;
  // An erasure names an entity by its partition, but older rows of the queue's lake may have that name as
  // their key and be in another partition: the lake outlives a queue, and an earlier queue of the same name
  // may have been a topic with numbered partitions. Returns the time, in µs, before which such rows may
  // exist. Returns nullopt if `partition` is a partition number of the present topic, and so names no entity.
  std::optional<std::int64_t> keys_elsewhere_before(std::string_view tenant, std::string_view queue,
                                                    std::string_view partition) const;
  // Calls the free function may_lack_erasures() on the current state.
  bool may_lack_erasures(std::string_view tenant, std::string_view queue) const;
  // Returns whether the queue has machine::DerivedMessages from after the sink last repeated the erasures.
  bool has_derived_messages(std::string_view tenant, std::string_view queue) const;
  // Returns the entry index in machine::kErasedThroughFlag or a purged_through_flag(); 0 if it is not set.
  std::uint64_t index_in(std::string_view flag) const;
  // The store cannot tell whether this node is in a cluster: a single node that was restored from the backup
  // of a cluster still has that cluster's membership row.
  enum class InCluster : bool { no, yes };
  // Returns the members that have not reported a purge of their present directory through entry `index`.
  std::vector<std::uint64_t> nodes_behind(std::uint64_t index, InCluster in_cluster) const;

 private:
  const store::SharedStore& store_;
};

}  // namespace queen::query
