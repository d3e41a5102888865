#include "replica/raft/repair/log_repair.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::replica {
namespace {

// Requests are repeated once per election timeout, until no page has arrived for this many.
constexpr int kSilentRoundsMax = 10;
// After a failure the pause is half an election timeout, and doubles up to this often.
constexpr int kPauseDoublingsMax = 6;
// Further messages are dropped, and the request is repeated.
constexpr std::size_t kRepairMessagesMax = 16;

}  // namespace

void LogRepair::examine(File file, Urgent urgent) {
  if (!queued_.insert(file).second) return;
  waiting_.insert(urgent == Urgent::yes ? waiting_.begin() : waiting_.end(), file);
  schedule_next(0);
}

void LogRepair::schedule_next(std::int64_t delay_us) {
  if (attempt_ || waiting_.empty() || std::exchange(scheduled_, true)) return;
  parts_.executor.post_after(delay_us, [this] {
    scheduled_ = false;
    begin_attempt();
  });
}

void LogRepair::begin_attempt() {
  const File file = waiting_.front();
  waiting_.pop_front();
  auto hole = node_.find_hole(file);
  if (!hole) return postpone(file, hole.error().what);
  if (!*hole) {
    queued_.erase(file);
    return schedule_next(0);
  }
  const Membership membership = node_.membership();
  if (membership.members.size() < 2) return postpone(file, "there is no other member");
  if (membership.data_version < kRepairDataVersion)
    return postpone(file, fmt::format("repairs need data version {}, and the cluster has {}",
                                      kRepairDataVersion, membership.data_version));
  attempt_ = Attempt{parts_.random.next(), file, std::move(**hole), {}};
  for (const Member& member : membership.members)
    if (member.id != parts_.settings.self) attempt_->downloads[member.id].next_seq = attempt_->hole.first_seq;
  repeat_requests(attempt_->id);
}

void LogRepair::repeat_requests(std::uint64_t id) {
  if (!attempt_ || attempt_->id != id) return;
  if (attempt_->silent_rounds++ == kSilentRoundsMax)
    return postpone(
        attempt_->file,
        fmt::format("{} byte {}: node {} does not respond, and no other has the records", attempt_->hole.path,
                    attempt_->hole.begin, attempt_->downloads.begin()->first.value));
  for (const auto& [to, download] : attempt_->downloads) request(to, download);
  parts_.executor.post_after(parts_.settings.election_us, [this, id] { repeat_requests(id); });
}

void LogRepair::request(NodeId to, const Download& download) {
  parts_.links.send(
      to, RecordRequest{attempt_->id, attempt_->file.log, download.next_seq, attempt_->hole.last_seq});
}

bool LogRepair::receive(NodeId from, PeerMessage& message) {
  PeerMessage::Body& body = message.body;
  if (!std::holds_alternative<RecordRequest>(body) && !std::holds_alternative<RecordResponse>(body))
    return false;
  if (queued_messages_.fetch_add(1) >= kRepairMessagesMax) {
    --queued_messages_;
    return true;
  }
  parts_.executor.post([this, from, received = std::move(body)] {
    --queued_messages_;
    if (const auto* wanted = std::get_if<RecordRequest>(&received)) return on_request(from, *wanted);
    on_response(from, std::get<RecordResponse>(received));
  });
  return true;
}

void LogRepair::on_request(NodeId from, const RecordRequest& request) {
  const EntryIndex applied = node_.applied();
  auto range = node_.read_records(request);
  if (!range) {
    parts_.log.warn("records_not_sent", {{"to", from.value}, {"reason", range.error().what}});
    range = qlog::RecordRange{.records = {}, .intact = false};
  }
  parts_.links.send(from, RecordResponse{request.id, request.first_seq, applied, std::move(*range)});
}

void LogRepair::on_response(NodeId from, const RecordResponse& response) {
  if (!attempt_ || attempt_->id != response.id) return;
  const auto found = attempt_->downloads.find(from);
  if (found == attempt_->downloads.end() || found->second.next_seq != response.first_seq) return;
  Download& download = found->second;
  attempt_->silent_rounds = 0;
  download.committed = std::min(download.committed, response.committed);
  download.range.records += response.range.records;
  download.range.intact = download.range.intact && response.range.intact;
  if (response.range.next_seq <= download.next_seq)
    return fill(from, attempt_->downloads.extract(found).mapped());
  download.next_seq = response.range.next_seq;
  request(from, download);
}

void LogRepair::fill(NodeId from, const Download& download) {
  const qlog::Hole& hole = attempt_->hole;
  const auto filled = qlog::fill_hole(hole, download.range, download.committed, node_.term_at);
  if (!filled) return postpone(attempt_->file, filled.error().what);
  if (!*filled) {
    if (!attempt_->downloads.empty()) return;
    ++failures_.refused;
    return postpone(
        attempt_->file,
        fmt::format("{} byte {}: no other member has an intact copy of the records", hole.path, hole.begin));
  }
  parts_.log.warn("log_repaired", {{"file", hole.path},
                                   {"position", hole.begin},
                                   {"first_index", hole.first_seq},
                                   {"last_index", hole.last_seq},
                                   {"from", from.value}});
  ++holes_filled_;
  failures_ = {};
  pause_doublings_ = 0;
  waiting_.push_front(attempt_->file);
  attempt_.reset();
  schedule_next(0);
}

// The other files go first, because a peer may need one of them before it can repair itself.
void LogRepair::postpone(File file, const std::string& reason) {
  if (std::exchange(failures_.reason, reason) != reason)
    parts_.log.error("log_not_repaired", {{"reason", reason}});
  attempt_.reset();
  waiting_.push_back(file);
  schedule_next(parts_.settings.election_us / 2 << pause_doublings_);
  pause_doublings_ = std::min(pause_doublings_ + 1, kPauseDoublingsMax);
}

}  // namespace queen::replica
