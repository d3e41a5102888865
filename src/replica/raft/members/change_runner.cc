#include "replica/raft/members/change_runner.h"

#include <fmt/format.h>

#include <algorithm>

#include "replica/raft/log/entries.h"

namespace queen::replica {
namespace {

constexpr std::size_t kFinishedChangesMax = 64;
constexpr std::int64_t kCandidateWaitUs = 5'000'000;
// A new leader needs a few heartbeats to learn which members are live.
constexpr std::int64_t kSettleHeartbeats = 3;

}  // namespace

void ChangeRunner::on_request(NodeId from, const ChangeRequest& request) {
  if (const auto found = std::ranges::find(finished_, request.id, &ChangeResponse::id);
      found != finished_.end())
    return respond_(from, *found);
  if (!context_.consensus->status().leads || (running_ && running_->request.id == request.id)) return;
  if (running_)
    return respond_(from,
                    {request.id, {"in_flight", "another membership change is running; retry after it"}, {}});
  running_ = Running{from, request, context_.now_us(), 0, std::nullopt};
}

void ChangeRunner::on_info(NodeId from, const NodeInfo& info, std::uint32_t data_version_max) {
  if (running_ && running_->next_probe_us != 0 && running_->request.change.ids.front() == from &&
      info.responds_to == running_->request.id && info.directory_id != 0)
    running_->candidate = {info.directory_id, data_version_max};
}

void ChangeRunner::tick() {
  const bool expired = running_ && context_.now_us() - running_->started_us > running_->request.timeout_us;
  if (expired || !context_.consensus->status().leads) running_.reset();
  if (!ready()) return;
  if (running_) return advance();
  if (const auto wiped = peers_.wiped_member()) return readmit(*wiped);
  raise_data_version();
}

// An open epoch means that every earlier membership entry is committed.
bool ChangeRunner::ready() const {
  return leadership_.proposing() &&
         leadership_.led_for_us() >= kSettleHeartbeats * context_.settings.heartbeat_us;
}

void ChangeRunner::advance() {
  LeaderView view = peers_.own_view();
  ChangeStep step = next_step(running_->request.change,
                              {context_.self(), context_.membership(), std::move(view.progress), view.commit,
                               context_.settings.promote_lag_max, running_->candidate, running_->from});
  if (auto* result = std::get_if<MemberChangeResult>(&step)) return finish(std::move(*result));
  if (auto* next = std::get_if<Membership>(&step)) return propose(std::move(*next));
  if (std::holds_alternative<ProbeCandidate>(step)) return probe_candidate();
  leadership_.transfer("this node is being removed");
}

void ChangeRunner::probe_candidate() {
  const MemberChange& change = running_->request.change;
  if (context_.settings.transport == nullptr)
    return finish({"bad_request", "this node has no peer port; restart it with itself in QUEEN_RAFT_PEERS"});
  if (context_.now_us() - running_->started_us > kCandidateWaitUs)
    return finish({"learner_unreachable",
                   fmt::format("node {} does not respond at {}; start it on an empty directory with "
                               "QUEEN_RAFT_JOIN=true and the same QUEEN_RAFT_TOKEN",
                               change.ids.front().value, change.raft_address)});
  if (context_.now_us() < running_->next_probe_us) return;
  running_->next_probe_us = context_.now_us() + context_.settings.heartbeat_us;
  context_.links.set_address(change.ids.front(), change.raft_address);
  context_.links.send(change.ids.front(), Probe{0, running_->request.id});
}

void ChangeRunner::propose(Membership next) {
  // A node that was founded without a peer list has no addresses in the membership.
  const auto& peers = context_.settings.peers;
  const auto listed = std::ranges::find(peers, context_.self(), &Peer::id);
  const auto self = std::ranges::find(next.members, context_.self(), &Member::id);
  if (listed != peers.end() && self->raft_address.empty()) {
    self->raft_address = listed->raft_address;
    self->http_address = listed->http_address;
  }
  next.index = leadership_.end_epoch();
  // If this is refused, a new epoch begins and the step is planned again.
  context_.consensus->propose(
      {make_membership_entry(next, context_.consensus->status().term, context_.thread.clock().wall_us())});
}

void ChangeRunner::finish(MemberChangeResult result) {
  if (finished_.size() == kFinishedChangesMax) finished_.pop_front();
  finished_.push_back({running_->request.id, std::move(result), context_.membership().index});
  respond_(std::exchange(running_, std::nullopt)->from, finished_.back());
}

// Until this entry is in force, messages go to the old directory, so a majority commits it without the
// member. The member then starts from a snapshot that includes it, and with it all that it had acknowledged
// before. It can neither vote nor acknowledge until then.
void ChangeRunner::readmit(const Member& wiped) {
  Membership next = context_.membership();
  *std::ranges::find(next.members, wiped.id, &Member::id) = wiped;
  context_.log.info("member_readmitted", {{"node", wiped.id.value}});
  propose(std::move(next));
}

void ChangeRunner::raise_data_version() {
  if (context_.settings.version_check_us == 0 || context_.now_us() < next_version_check_us_) return;
  next_version_check_us_ = context_.now_us() + context_.settings.version_check_us;
  const std::uint32_t version = peers_.common_data_version();
  if (version <= context_.membership().data_version) return;
  Membership next = context_.membership();
  next.data_version = version;
  propose(std::move(next));
}

}  // namespace queen::replica
