// The rules for paced delivery, bounded backlogs, holds and the bounds on dead letters. They concern single
// commands, and one state of the store may hide many. So this takes each entry before it is applied, and runs
// its effects on an overlay. It reads only options, offsets and leases: it counts deliveries in intervals
// where the broker keeps a timestamp, and messages where the broker keeps counters.
#pragma once

#include "machine/model/effects.h"
#include "sim/mixed/model.h"
#include "store/overlay.h"

namespace queen::sim {

class LimitChecker {
 public:
  // The references outlive it.
  LimitChecker(Harness& harness, MixedModel& model) : harness_(harness), model_(model) {}

  // `rows` is the state before the entry. An entry that another node has shown is ignored.
  void check(const store::View& rows, const machine::Entry& entry);

 private:
  // Of one group in a queue or partition, while its limit has been `limit`.
  struct Deliveries {
    store::RateLimit limit;
    std::vector<std::pair<std::int64_t, std::int64_t>> claims;  // log time and messages
  };
  // The partition is 0 for the whole queue.
  using Scope = std::tuple<std::string, std::string, Pid>;  // queue, group and partition

  void check_command(store::Overlay& rows, const machine::Entry& entry, const machine::EntryCommand& command);
  bool check_claim(const store::View& rows, const machine::CursorSet& set);
  bool is_delayed(const PartitionName& where, const store::QueueRow& options, std::int64_t offset) const;
  bool check_rate(const Scope& scope, const store::RateLimit& limit, std::int64_t messages);
  void forget_changed(const machine::QueueUpsert& upsert);
  void forget_deleted(const machine::Effect& effect);
  void check_dropped(const store::View& rows, const machine::CountsAdd& counts);
  void check_priority(const store::View& rows, const machine::CursorSet& claim);
  void check_dead_letter(const store::View& rows, const machine::DlqInsert& insert);
  void check_trimmed(const store::View& rows, const machine::DlqDelete& removal);
  std::optional<std::int64_t> check_backlog(const store::View& rows, const std::string& queue);
  void check_admission(const store::View& rows, const store::Queue& queue,
                       std::span<const machine::Effect> effects, std::int64_t before, std::int64_t after);
  void count(MixedEvent event) { harness_.mixed_counts.add(event); }

  Harness& harness_;
  MixedModel& model_;
  std::uint64_t index_ = 0;  // of the last entry
  std::int64_t now_us_ = 0;  // its log time
  std::map<Scope, Deliveries> deliveries_;
};

}  // namespace queen::sim
