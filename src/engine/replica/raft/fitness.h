// Watches this node's disk. A follower reports trouble to the leader, and a leader with trouble transfers its
// role to a member with less trouble.
#pragma once

#include <atomic>
#include <functional>

#include "replica/raft/leadership.h"
#include "replica/raft/log/raft_log.h"

namespace queen::replica {

// A disk that takes this long for one write is stalled.
inline constexpr std::int64_t kStalledDiskUs = 3'000'000;

class Fitness {
 public:
  // The dependencies of Fitness, which must outlive it.
  struct Parts {
    RaftContext& context;
    const PeerTracker& peers;
    Leadership& leadership;
    const RaftLog& log;
    const qlog::QueueLogs& logs;
    const std::function<Trouble()>& owner_trouble;
    const std::function<double()>& room_pct;
  };
  explicit Fitness(const Parts& parts) : parts_(parts) {}

  // Checks this node's disk once per heartbeat interval, and acts on any problem. Call it every Raft tick.
  void tick();
  // Returns true while a write to this node's log hangs and the other nodes commit without it.
  bool left_behind() const;
  // On the leader, returns true while no majority of the voters is below its disk limit. Thread-safe.
  bool majority_lacks_space() const { return majority_lacks_space_.load(std::memory_order_relaxed); }

 private:
  void lead(Trouble trouble, std::string_view reason);

  const Parts parts_;
  std::int64_t next_check_us_ = 0;
  // When this process last resumed after not running for an election timeout or longer.
  std::int64_t resumed_us_ = 0;
  std::atomic<bool> majority_lacks_space_{false};
};

}  // namespace queen::replica
