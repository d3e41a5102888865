// Checks the tables of latest rows of a mixed history (docs/internals/latest.md), at every commit.
//
// A snapshot must be the result of the queue's messages before its time. The checker knows those from the
// model, and from every commit of the history table, which also has the messages of restored-over logs. Some
// may count or not, such as one that left the log just as the sink read it. So it does not compute one
// result. It requires of each key that no message which surely counts is later than its row.
#pragma once

#include "sim/mixed/model.h"
#include "sim/workloads/latest_objects.h"

namespace queen::sim {

class LatestChecker {
 public:
  // The references outlive it.
  LatestChecker(Harness& harness, MixedModel& model, std::string bucket, std::int64_t grace_us)
      : harness_(harness), model_(model), bucket_(std::move(bucket)), grace_us_(grace_us) {}

  // Call it with the rows of each commit of the history table, before observe().
  void add_history(const std::string& queue, const std::vector<const lake::ReadRecord*>& rows);
  // Call it after the model has taken each state.
  void observe();

  // Returns what the queue's owner has yet to do for its latest table; empty if nothing.
  std::string pending_work(const std::string& queue) const;
  // Returns whether an object that the table's pointer needs is missing, as it may be after a restore.
  bool is_damaged(const std::string& queue) const;
  // Whether it has rows that the history table has since decoded.
  bool is_outdated(const std::string& queue) const;

 private:
  struct Table {
    std::uint64_t pointer_version = 0;
    std::optional<latest::Pointer> pointer;
    std::optional<latest::State> state;
    std::string restored_state;   // the name in the pointer of a backup, whose objects may have been swept
    std::uint64_t history_k = 0;  // of the last add_history()
    std::int64_t expired_before = 0;
    std::string owner;             // of the queue's lease
    bool has_new_owner = false;    // since the last snapshot
    std::int64_t observed_us = 0;  // the log time of the last state
    std::set<std::string> keys;    // of all that `pointer` refers to
    // Log times until which readers may use the objects that have been published, by key.
    std::map<std::string, std::int64_t> needed_until_us;
  };
  // A message, as it bears on one snapshot.
  struct Candidate {
    MixedModel::RowId id;
    const MixedModel::Content* content = nullptr;
    bool is_certain = false;  // it counts
    bool may_be_row = false, may_delete = false;
  };

  void note_requests(const std::string& queue);
  void take_pointer(const std::string& queue, Table& table);
  void read_state(const std::string& queue, Table& table);
  void check_retention(const std::string& queue, Table& table);
  void check_objects(Table& table);
  void check_snapshot(const std::string& queue, Table& table);
  std::map<std::string, std::vector<Candidate>> candidates_by_key(const std::string& queue,
                                                                  const Table& table,
                                                                  const MixedModel::LakeMessages& logged);
  Candidate weigh(const std::string& queue, const Table& table, Candidate message);
  void check_key(const std::string& key, const std::vector<Candidate>& candidates, const Candidate* row);
  std::string folder_of(const std::string& queue) const;
  void count(MixedEvent event, std::uint64_t times = 1) { harness_.mixed_counts.add(event, times); }

  Harness& harness_;
  MixedModel& model_;
  const std::string bucket_;
  const std::int64_t grace_us_;
  const std::int64_t began_us_ = model_.is_restored() ? kEpochUs + harness_.scheduler.now_us() : 0;
  std::map<std::string, Table> tables_;  // by queue
};

}  // namespace queen::sim
