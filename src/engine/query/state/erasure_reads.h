// Reads erasures, and how far the nodes have purged their files (docs/internals/erasure.md).
#pragma once

#include "base/function_ref.h"
#include "query/state/state_reads.h"
#include "store/schema/tables.h"

namespace queen::query {

// The flag in which a node reports the entry through which it has purged its files. A single node is node 0.
std::string purged_through_flag(std::uint64_t node);
// The flag with the id of the data directory that this report is about. Release 0.1 does not set it.
std::string purged_directory_flag(std::uint64_t node);

// Returns whether the state was restored from a backup, the queue is mirrored, and its sink has yet to repeat
// the later erasures. `restored_at` (µs) stands for a restore that the state does not record.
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
  // Returns the time, in µs, before which a row of the queue's lake may belong to the entity `partition` by
  // its key, although it is in another partition. The lake outlives a queue, and an earlier one of the name
  // may have been a numbered topic. Returns nullopt if `partition` is a number of the present topic, and so
  // no entity.
  std::optional<std::int64_t> keys_elsewhere_before(std::string_view tenant, std::string_view queue,
                                                    std::string_view partition) const;
  // As the function of this name above.
  bool may_lack_erasures(std::string_view tenant, std::string_view queue) const;
  // Returns whether the queue has machine::DerivedMessages from after the sink last repeated the erasures.
  bool has_derived_messages(std::string_view tenant, std::string_view queue) const;
  // Returns the entry index in machine::kErasedThroughFlag or a purged_through_flag(); 0 if it is not set.
  std::uint64_t index_in(std::string_view flag) const;
  // Returns the members that have not reported a purge of their present directory through entry `index`.
  // A single node that was restored from a cluster still has its membership.
  enum class InCluster : bool { no, yes };
  std::vector<std::uint64_t> nodes_behind(std::uint64_t index, InCluster in_cluster) const;

 private:
  const store::SharedStore& store_;
};

}  // namespace queen::query
