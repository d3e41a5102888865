// The life of one group's replica on this node. next_step() compares the replica with the map, and returns
// the one transition that is due.
//
//              open()           serve()            release()             close()
//   no files ─────────▶ open ──────────▶ serving ────────────▶ released ─────────▶ closed
//      ▲                 ▲                                                          │ │
//      │                 └──── open(): to load a snapshot, or the move is cancelled ┘ │
//      └────────────────────── remove(): the map says `removed` ──────────────────────┘
//
// A replica that is open but was never served can also be released or closed directly.
//
// A replica serves only once it is a member of the group that the map names, in the role that the map wants.
// A `leaving` replica serves until another voter is ready to take its requests. After the release it stays
// open and still votes, because the group may need it for a majority until its removal is committed.
//
// Files are created or deleted only on a map that is known to be current; agent.h explains why. A replica of
// a founded group is always opened to join it. Otherwise nodes that have lost their disks could found a
// second, empty group under the same number.
//
// The map speaks only of the history that it names, and it may lag behind a recovery. Files of any other
// history are therefore never deleted, whatever the map says. They are opened, and then either serve as the
// group's new history or are set aside; see replica/histories/history_store.h.
#pragma once

#include <atomic>

#include "placement/agent.h"
#include "replica/cluster.h"
#include "replica/histories/history_store.h"

namespace queen::placement {

// Use it on the agent's executor, where its tasks end too. Run only one of its tasks at a time.
class LocalReplica {
 public:
  // The references outlive it, and it outlives its broker.
  LocalReplica(const Agent::Parts& parts, const Agent& agent, std::size_t group);

  // Returns the next step towards what the map wants, if there is one. Unless the map is `current`, no
  // replica is created or deleted.
  std::optional<Task<void>> next_step(const View& view, bool current);
  // Returns nullopt if the node has no files of the group.
  std::optional<ReplicaReport> report();

  std::size_t group() const { return group_; }
  broker::Broker* broker() const { return broker_; }  // null unless it is open

  // The index of a membership whose members are known to be the only nodes with files of the group, or 0. The
  // agent sets it while this node leads the group, and erasures wait for it.
  std::atomic<std::uint64_t> exclusive_membership = 0;

 private:
  enum class Service : std::uint8_t { none, serving, releasing, released };

  // `own` is the map's entry for this replica, or null.
  std::optional<Task<void>> step_while_closed(const View& view, const Replica* own, bool current);
  std::optional<Task<void>> step_while_open(const View& view, const Replica* own, bool current);
  bool should_run(const GroupEntry& entry, const Replica* own) const;
  bool has_only_files_of(const GroupEntry& entry, const Replica* own) const;
  bool is_left_out(const GroupEntry& entry, const Replica* own) const;
  bool others_serve(const View& view) const;
  bool may_serve(const GroupEntry& entry) const;
  NodeId short_voter() const;
  bool finds_files() const;
  Task<void> open(Map map);
  Task<void> serve();
  Task<void> release();
  Task<void> close();
  Task<void> remove();
  Task<Status> remove_files();
  void fail(std::string_view event, const Error& error);

  const Agent::Parts& parts_;
  const Agent& agent_;
  const std::size_t group_;
  const std::string directory_, trash_;
  Logger log_;
  replica::HistoryStore& histories_ = *parts_.node.raft->histories;
  // The history of the files, which is 0 if they are empty; nullopt if only opening them can tell.
  std::optional<replica::HistoryId> history_ = histories_.history_of_files(group_);
  broker::Broker* broker_ = nullptr;
  Service service_ = Service::none;
  bool has_files_ = finds_files(), changing_files_ = false;
  std::atomic<bool> must_reopen_ = false;  // the replica has halted, and its next boot has work to do
  std::string failure_;
  std::int64_t retry_us_ = INT64_MIN;
};

}  // namespace queen::placement
