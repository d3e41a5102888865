// Repairs the logs of a member that recovery has refused. Meanwhile it serves the repairs of the others,
// which may be in the same situation, and takes no other part in the cluster.
#pragma once

#include <map>
#include <mutex>
#include <optional>

#include "replica/raft/recovery.h"
#include "replica/raft/repair/log_repair.h"

namespace queen::replica {

class BootRepair {
 public:
  // The references outlive it. `store` holds the checkpoint, and `durable` describes it.
  struct Parts {
    RaftDirectory directory;
    NodeState state;
    const store::View& store;
    const qlog::DurableState& durable;
    qlog::Options logs;
    Executor& executor;  // may block on the disk
    Random& random;
  };
  // Looks for holes and, if there are any, starts the transport and the repair. Blocks while it reads the
  // logs. Errors: not_found (no other member, or nothing that a repair could fix), corrupt, unavailable.
  static Result<std::unique_ptr<BootRepair>> start(Parts parts);
  // Stops the transport and the executor.
  ~BootRepair();

  // Returns nullopt while the repair runs. Errors: corrupt (no other member has a record), busy (nothing
  // could be repaired for 30 election timeouts; try again). Thread-safe.
  std::optional<Status> result() const;

 private:
  using Extents = std::map<LogRepair::File, qlog::FileExtent>;
  BootRepair(Parts parts, Membership membership, Extents extents);
  LogRepair::Node node();
  Result<std::optional<qlog::Hole>> find_hole(LogRepair::File file);
  Result<qlog::RecordRange> read_records(const RecordRequest& request) const;
  Status on_message(NodeId from, Bytes bytes);
  void watch(std::uint64_t holes_filled, std::int64_t deadline_us);

  Parts parts_;
  const Membership membership_;
  const Extents extents_;
  PeerLinks links_;
  LogRepair repair_;
  mutable std::mutex mutex_;  // guards result_
  std::optional<Status> result_;
};

}  // namespace queen::replica
