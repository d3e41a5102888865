// Tracks deliveries and acks, and checks the lease and cursor invariants that clients can observe despite
// lost responses.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "sim/models/message_model.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

struct ObservedClaim {
  PartitionName where;
  std::string group, lease_id;
  std::uint64_t pid = 0;
  std::int64_t first = 0, last = 0;
  std::int64_t lease_us = 0;
  std::int64_t before_us = 0, after_us = 0;  // log times around the pop
  Kept kept = Kept::all;
};

class CursorModel {
 public:
  explicit CursorModel(Trace& trace) : trace_(trace) {}

  void claimed(const ObservedClaim& claim);
  // Records an ack in flight that may move the cursor to `to` and, if `ends`, end the lease.
  void acking(const ObservedClaim& claim, std::int64_t to, bool ends);
  // Records that the ack had no effect.
  void not_acked(const ObservedClaim& claim, std::int64_t to, bool ends);
  // Records an accepted ack. The cursor is now at or past `to`.
  void acked(const ObservedClaim& claim, std::int64_t to, std::int64_t before_us, std::int64_t after_us);
  // Records a renewal in flight for all partitions of the lease.
  void renewing(const std::string& lease_id) { renewed_.insert(lease_id); }
  // Records that `count` leases were extended to `us` from a log time after `before_us`.
  void renewed(const std::string& lease_id, std::size_t count, std::int64_t us, std::int64_t before_us,
               std::int64_t after_us);
  // Records a `failed` ack that did not dead-letter the message. At most `retry_limit` are allowed.
  void failed(const ObservedClaim& claim, std::int64_t offset, std::int64_t retry_limit);
  // Records a commit-on-delivery pop, whose messages must never be redelivered.
  void committed_on_delivery(const PartitionName& where, const std::string& group, std::int64_t first,
                             std::int64_t last);
  // Records a seek in flight. The group's cursors and leases are unknown until its response.
  void seeking(const std::string& queue, const std::string& group);
  void seek_applied(const std::string& queue, const std::string& group, std::int64_t after_us);
  // Records that the seek had no effect.
  void seek_rejected(const std::string& queue, const std::string& group) { --seeks_[{queue, group}].open; }
  // Records the final rewind, after which every message must be delivered again.
  void deliver_again(const std::string& queue, const std::string& group);
  // Checks, after the drain, that each of `groups` received every message of `queue`.
  void check_all_delivered(const std::map<PartitionName, PartitionRead>& logs, const std::string& queue,
                           const std::set<std::string>& groups);

 private:
  struct Lease {
    std::string id;
    std::int64_t before_us = 0, after_us = 0, lease_us = 0;
    int final_acks = 0;  // acks that may have ended the lease; duplicates are always accepted
    bool may_have_ended() const { return final_acks > 0; }
  };
  struct Floor {
    std::int64_t before_us = 0, by_us = 0;  // log times around the ack
    std::int64_t offset = 0;
  };
  struct SeekState {
    bool ever = false;
    int open = 0;                 // seeks without a response
    std::int64_t known_from = 0;  // calls after this log time follow all completed seeks
  };
  struct Cursor {
    std::vector<Floor> floors;                 // `by_us` and `offset` ascending
    std::multiset<std::int64_t> ceilings{-1};  // the cursor is not beyond the greatest
    std::int64_t ceiling() const { return *ceilings.rbegin(); }
    std::vector<Lease> leases;
    std::set<std::int64_t> delivered;
    std::int64_t failing = -1;  // offset that failed last
    std::int64_t failures = 0;
  };
  Cursor& of(const PartitionName& where, const std::string& group) { return cursors_[{where, group}]; }
  void check_lease(const ObservedClaim& claim, const Cursor& cursor, const SeekState& seek);

  Trace& trace_;
  std::map<std::pair<std::string, std::string>, SeekState> seeks_;  // by queue and group
  std::map<std::pair<PartitionName, std::string>, Cursor> cursors_;
  std::set<std::string> renewed_;  // leases that may have been extended
};

}  // namespace queen::sim
