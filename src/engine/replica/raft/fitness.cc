#include "replica/raft/fitness.h"

#include <algorithm>

namespace queen::replica {

void Fitness::tick() {
  RaftContext& context = parts_.context;
  if (context.now_us() < next_check_us_) return;
  const std::int64_t since_last_check_us = context.now_us() - next_check_us_ + context.settings.heartbeat_us;
  if (since_last_check_us >= context.settings.election_us) resumed_us_ = context.now_us();
  next_check_us_ = context.now_us() + context.settings.heartbeat_us;

  context.learner_hold.measure(parts_.room_pct(), context.consensus->status().commit);
  Trouble trouble = parts_.owner_trouble();
  context.lacks_space = trouble.volume_full;
  std::string_view reason =
      trouble.faulty ? "this node waits for a checkpoint" : "this node's volume is full";
  if (parts_.log.unreadable() || !parts_.logs.damaged_files().empty()) {
    trouble.faulty = true;
    reason = "this node has damaged log files";
  } else if (left_behind()) {
    trouble.faulty = true;
    reason = "writes to this node's disk are stalled";
  }

  if (context.consensus->status().leads) return lead(trouble, reason);
  majority_lacks_space_ = false;
  const NodeId leader = parts_.peers.leader();
  if (trouble != Trouble{} && leader != NodeId{}) context.links.send(leader, trouble);
}

bool Fitness::left_behind() const {
  if (parts_.log.write_delay_us() <= kStalledDiskUs) return false;
  const auto view = parts_.peers.view();
  return view && view->view.commit > parts_.context.consensus->status().durable;
}

// On the leader, counts the voters that are below their disk limit, and transfers leadership if `trouble`
// shows a faulty or full disk on this node. Writes must be refused when a majority lacks space: a leader with
// a larger volume would otherwise fill the others to the last byte, and then not even deletions could commit.
void Fitness::lead(Trouble trouble, std::string_view reason) {
  RaftContext& context = parts_.context;
  const auto has_space = [this](const Member& member) {
    return member.voter && !parts_.peers.trouble_of(member.id).volume_full;
  };
  const auto with_space = std::ranges::count_if(context.membership().members, has_space);
  majority_lacks_space_ = static_cast<std::size_t>(with_space) <= context.membership().voters() / 2;
  context.voter_lacks_space = trouble.volume_full || std::cmp_less(with_space, context.membership().voters());

  // A leader with a disk problem hands over to a member that has not recently reported one. It first listens
  // for an election timeout, because a new leader has had no reports yet, and one whose process was paused
  // has only expired ones, so every member would look healthy.
  const std::int64_t listened_us = std::min(parts_.leadership.led_for_us(), context.now_us() - resumed_us_);
  if (trouble != Trouble{} && listened_us >= context.settings.election_us)
    parts_.leadership.transfer_to_fitter(trouble, reason);
}

}  // namespace queen::replica
