#include "replica/raft/peers/peer_tracker.h"

#include <algorithm>

#include "replica/raft/consensus/doubt.h"

namespace queen::replica {
namespace {

constexpr std::int64_t kLiveElections = 3;
constexpr std::int64_t kDirectoryWarningUs = 10'000'000;

// Returns the highest value that a majority of the `voters` voters has reached or exceeded. `values` has one
// value for each voter that reported one; if those are no majority, returns nullopt.
std::optional<std::int64_t> reached_by_majority(std::vector<std::int64_t> values, std::size_t voters) {
  if (values.size() <= voters / 2) return std::nullopt;
  std::ranges::sort(values, std::greater<>());
  return values[voters / 2];
}

}  // namespace

void PeerTracker::heard(NodeId from, const PeerMessage& message) {
  const auto found = peers_.find(from);
  Tracked* peer = found == peers_.end() ? nullptr : &found->second;

  if (const auto* view = std::get_if<LeaderView>(&message.body)) {
    if (view->term < context_.consensus->status().term) return;
    remember(*view);
  }
  if (const auto* raft = std::get_if<RaftMessage>(&message.body)) heard_raft(peer, *raft);

  if (peer == nullptr) return;
  if (const auto* info = std::get_if<ReplicaInfo>(&message.body)) heard_info(from, *peer, *info);
  if (const auto* trouble = std::get_if<Trouble>(&message.body)) {
    peer->reported.trouble = *trouble;
    peer->reported.trouble_until_us = context_.now_us() + context_.settings.election_us;
  }

  peer->clock_offset_us = message.wall_us - context_.now_us();
  peer->data_version_max = message.data_version_max;
  peer->phase = message.phase;
  peer->heard_us = context_.now_us();
}

void PeerTracker::remember(const LeaderView& view) {
  received_ = view;
  received_us_ = context_.now_us();
}

bool PeerTracker::any_draining() const {
  return std::ranges::any_of(peers_, [this](const auto& item) {
    const Tracked& peer = item.second;
    return peer.phase == Phase::draining && context_.now_us() - peer.heard_us < context_.settings.election_us;
  });
}

void PeerTracker::heard_raft(Tracked* peer, const RaftMessage& message) {
  using enum RaftMessage::Kind;
  const std::uint64_t term = context_.consensus->status().term;
  if ((message.kind == append || message.kind == heartbeat) && message.term >= term)
    leader_heard_us_ = context_.now_us();
  if (peer != nullptr && message.kind != append_response)
    peer->reported.in_doubt = message.kind != heartbeat && doubt_mark_of(message) != 0;
  const bool acknowledges = message.kind == append_response || message.kind == heartbeat_response;
  if (peer == nullptr || !acknowledges || message.term != term) return;
  peer->acknowledged_us = context_.now_us();
  peer->other_directory = 0;
}

// Detects a member that has lost its data directory. Only such a member responds with a ReplicaInfo to a
// heartbeat that was addressed to the directory id in the membership.
void PeerTracker::heard_info(NodeId from, Tracked& peer, const ReplicaInfo& info) {
  if (info.responds_to != peer.directory_id) return;
  peer.other_directory = info.directory_id;
  if (!context_.consensus->status().leads) return;
  if (context_.now_us() < next_warning_us_) return;
  next_warning_us_ = context_.now_us() + kDirectoryWarningUs;
  Logger(context_.log)
      .warn("other_directory",
            {{"node", from.value}, {"reason", "it has lost its data, and rejoins once the others agree"}});
}

void PeerTracker::on_elected() {
  for (auto& [id, peer] : peers_) {
    peer.since_us = context_.now_us();
    peer.acknowledged_us.reset();
    peer.progress = {{}, context_.now_us()};
  }
}

// Records when each member last made progress, which decides how long the log is kept for it. Only newly
// acknowledged entries count, because a member whose disk hangs still answers heartbeats. A learner must also
// reduce its lag, or reach the commit index of its last progress: keeping the log for one that falls ever
// further behind would fill the voters' disks.
void PeerTracker::track_progress() {
  const EntryIndex commit = context_.consensus->status().commit;
  for (auto& [id, peer] : peers_) {
    const EntryIndex matched = context_.consensus->matched(id);
    const std::uint64_t lacks = commit.value - std::min(commit, matched).value;
    const bool keeps_up =
        context_.membership().is_voter(id) || lacks < peer.progress.lacked || matched >= peer.progress.commit;

    const bool grew = matched > peer.progress.matched;
    peer.progress.matched = matched;
    if (grew && keeps_up)
      peer.progress = {.matched = matched, .at_us = context_.now_us(), .commit = commit, .lacked = lacks};
    if (matched >= commit)
      peer.progress.at_us = std::max(peer.progress.at_us, peer.acknowledged_us.value_or(0));
  }
}

void PeerTracker::on_snapshot_progress(NodeId member) {
  if (const auto peer = peers_.find(member); peer != peers_.end())
    peer->second.progress.at_us = context_.now_us();
}

void PeerTracker::on_membership() {
  std::map<NodeId, Tracked> peers;
  for (const Member& member : context_.membership().members) {
    if (member.id == context_.self()) continue;
    Tracked& peer = peers[member.id] = peers_[member.id];
    if (peer.directory_id == member.directory_id) continue;
    peer = {};
    peer.directory_id = member.directory_id;
    peer.since_us = peer.progress.at_us = context_.now_us();
    if (tracking_) peer.added = context_.membership().index;
  }
  peers_ = std::move(peers);
  tracking_ = true;
}

// A member starts from a snapshot that includes the entry that added it. An acknowledgment of a lower index
// must therefore come from an earlier member with the same node id, which never had that entry.
bool PeerTracker::is_from_predecessor(NodeId from, const PeerMessage& message) const {
  const auto* raft = std::get_if<RaftMessage>(&message.body);
  if (raft == nullptr || raft->kind != RaftMessage::Kind::append_response || raft->reject) return false;
  // A response from a later term has index 0, but must not be discarded as coming from a former member with
  // the same id: Raft needs it to make this leader step down.
  if (raft->term > context_.consensus->status().term) return false;
  return raft->index < added(from).value;
}

EntryIndex PeerTracker::added(NodeId member) const {
  const auto peer = peers_.find(member);
  return peer == peers_.end() ? EntryIndex{} : peer->second.added;
}

Trouble PeerTracker::trouble_of(NodeId member) const {
  const auto peer = peers_.find(member);
  const bool current = peer != peers_.end() && context_.now_us() < peer->second.reported.trouble_until_us;
  return current ? peer->second.reported.trouble : Trouble{};
}

std::optional<Member> PeerTracker::wiped_member() const {
  for (const auto& [id, peer] : peers_) {
    if (peer.other_directory == 0 || peer.data_version_max < context_.membership().data_version) continue;
    Member member = *context_.membership().find(id);
    member.directory_id = peer.other_directory;
    return member;
  }
  return std::nullopt;
}

PeerTracker::Electorate PeerTracker::electorate() const {
  Electorate out;
  for (const auto& [id, peer] : peers_) {
    if (!context_.membership().is_voter(id)) continue;
    if (context_.now_us() - peer.heard_us > 2 * context_.settings.election_us) {
      out.silent.push_back(id.value);
    } else if (peer.reported.in_doubt) {
      out.in_doubt.push_back(id.value);
    }
  }
  return out;
}

NodeId PeerTracker::leader() const {
  const auto status = context_.consensus->status();
  return status.leads || leader_silence_us() < 2 * context_.settings.election_us ? status.leader : NodeId{};
}

bool PeerTracker::responded_within(const Tracked& peer, std::int64_t us) const {
  return peer.acknowledged_us && peer.other_directory == 0 && context_.now_us() - *peer.acknowledged_us < us;
}

// Returns the time since this leader last heard from a majority. A voter that has not responded yet counts as
// heard when this node was elected or the voter was added, because a majority had just responded then.
std::int64_t PeerTracker::quorum_age_us() const {
  std::vector<std::int64_t> heard = {context_.now_us()};
  for (const auto& [id, peer] : peers_)
    if (context_.membership().is_voter(id)) heard.push_back(peer.acknowledged_us.value_or(peer.since_us));
  const std::int64_t now = heard.front();
  return now - reached_by_majority(std::move(heard), context_.membership().voters()).value_or(now);
}

LeaderView PeerTracker::own_view() const {
  const auto status = context_.consensus->status();
  LeaderView view{status.term, status.last, status.commit, purge_floor(), quorum_age_us(), {}};

  for (const Member& member : context_.membership().members) {
    if (member.id == context_.self()) {
      view.progress.push_back({.id = member.id, .matched = status.durable, .last_ack_us = 0, .live = true});
      continue;
    }
    const Tracked& peer = peers_.at(member.id);
    std::optional<std::int64_t> last_ack_us;
    if (peer.acknowledged_us) last_ack_us = context_.now_us() - *peer.acknowledged_us;
    view.progress.push_back({.id = member.id,
                             .matched = context_.consensus->matched(member.id),
                             .last_ack_us = last_ack_us,
                             .live = responded_within(peer, kLiveElections * context_.settings.election_us),
                             .other_directory = peer.other_directory != 0});
  }
  return view;
}

std::optional<PeerTracker::AgedView> PeerTracker::view() const {
  if (context_.consensus->status().leads) return AgedView{own_view(), 0};
  if (!received_) return std::nullopt;
  return AgedView{*received_, context_.now_us() - received_us_};
}

// Returns the index up to which a follower may drop its Raft log. It follows the leader's value, so that
// whoever is elected next still has what a lagging member needs. It drops more only if its own volume lacks
// room for entries that only learners need.
EntryIndex PeerTracker::follower_purge_floor() const {
  if (!received_) return {};
  EntryIndex floor = context_.learner_hold.given_up();
  for (const MemberProgress& member : received_->progress)
    if (context_.membership().is_voter(member.id)) floor = std::min(floor, member.matched);
  return std::max(floor, received_->purge_floor);
}

EntryIndex PeerTracker::purge_floor() const {
  const auto status = context_.consensus->status();
  if (!status.leads) return follower_purge_floor();
  const EntryIndex keep_above{status.last.value - std::min(status.last.value, context_.settings.log_keep)};
  EntryIndex floor = status.commit;

  // For each member, keep the log entries that it still lacks, but at most the last `log_keep` if it has made
  // no progress for `purge_hold_us`. While a voter is short of disk space, that limit also applies to every
  // learner, and nothing is kept for a learner that has stalled.
  for (const auto& [id, peer] : peers_) {
    const bool learner = !context_.membership().is_voter(id);
    const bool urgent = learner && context_.voter_lacks_space;
    const std::int64_t stalled_us = context_.now_us() - peer.progress.at_us;
    if (urgent && stalled_us > kLiveElections * context_.settings.election_us) continue;
    EntryIndex unneeded = context_.consensus->matched(id);
    if (urgent || stalled_us >= context_.settings.purge_hold_us) unneeded = std::max(unneeded, keep_above);
    if (learner) unneeded = std::max(unneeded, context_.learner_hold.given_up());
    floor = std::min(floor, unneeded);
  }
  return floor;
}

EntryIndex PeerTracker::cache_floor() const {
  const auto status = context_.consensus->status();
  EntryIndex floor = status.last;
  if (!status.leads) return floor;
  for (const auto& [id, peer] : peers_) {
    const EntryIndex matched = context_.consensus->matched(id);
    if (matched >= status.purged && responded_within(peer, context_.settings.election_us))
      floor = std::min(floor, matched);
  }
  return floor;
}

std::uint32_t PeerTracker::common_data_version() const {
  std::uint32_t version = context_.settings.data_version_max;
  for (const auto& [id, peer] : peers_) {
    if (!responded_within(peer, kLiveElections * context_.settings.election_us)) return 0;
    version = std::min(version, peer.data_version_max);
  }
  return version;
}

std::optional<std::int64_t> PeerTracker::majority_clock_offset_us() const {
  std::vector<std::int64_t> offsets = {context_.thread.clock().wall_us() - context_.now_us()};
  for (const auto& [id, peer] : peers_)
    if (peer.clock_offset_us && context_.membership().is_voter(id)) offsets.push_back(*peer.clock_offset_us);
  if (offsets.size() == 1) return std::nullopt;
  return reached_by_majority(std::move(offsets), context_.membership().voters());
}

}  // namespace queen::replica
