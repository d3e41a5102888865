// The rules that raft-rs ("the library") leaves to its caller: what must be durable before what, and which
// input it must never see. README.md lists them, and raft_replica.h explains the order of persistence.
#include "replica/raft/consensus/consensus.h"

#include <algorithm>
#include <map>
#include <span>
#include <tuple>
#include <utility>

#include "base/invariant.h"
#include "replica/raft/consensus/doubt.h"
#include "replica/raft/consensus/input_checks.h"
#include "replica/raft/consensus/pending_writes.h"
#include "replica/raft/consensus/raft_core.h"

namespace queen::replica {
namespace {

// A fictitious node id. restore() uses it as the sender of the append message that passes repaired entries to
// raft-rs.
constexpr NodeId kNoLeader{UINT64_MAX};

bool is_vote_in_doubt(const RaftMessage& message) {
  using enum RaftMessage::Kind;
  const auto cast =
      message.kind == vote_response || message.kind == pre_vote_response ? vote_in(message) : std::nullopt;
  return cast && (cast->ballot == Ballot::in_doubt || cast->ballot == Ballot::damaged);
}

}  // namespace

struct Consensus::State {
  State(Config settings, const RecoveredLog& log, ConsensusHost& its_host)
      : config(settings),
        host(its_host),
        core(settings, log, its_host),
        saved(log.state),
        doubt(log.state.doubt) {}

  const Membership& membership() const { return core.log().membership(); }
  bool is_only_voter() const { return membership().voters() == 1 && membership().is_voter(config.self); }
  bool log_is_durable() const { return writes.empty() && !core.has_unwritten(); }
  bool may_campaign() const;
  bool may_vote(const RaftMessage& request) const;
  bool accepts(const RaftMessage& message) const;
  std::uint64_t doubt_mark() const { return doubt.term == 0 ? 0 : config.seed >> 2 | 1; }
  Ballot ballot_for(const RaftMessage& request) const;

  Received receive_from_leader(const RaftMessage& message);
  void receive_heartbeat_response(const RaftMessage& response);
  void receive_vote_request(const RaftMessage& request);
  void receive_vote_response(const RaftMessage& response);
  RaftMessage with_doubts(RaftMessage message);

  bool save(EntryIndex membership_commit);
  void process(RaftCore::Ready ready);
  void send(const BridgeMessage& message, bool after_writes);
  void apply(EntryIndex index);
  void end_snapshot_offers();

  const Config config;
  ConsensusHost& host;
  RaftCore core;
  PendingWrites writes;
  HardState saved;
  Doubt doubt;
  Tail tail;
  Tally tally;
  // For each vote request received since the last flush(), how far this node's vote can be trusted (see
  // doubt.h). The key is the candidate, the term and the kind of response.
  std::map<std::tuple<NodeId, std::uint64_t, RaftMessage::Kind>, Ballot> ballots;
  // Kept by the leader for each member that reports that it may have lost the end of its log: the leader's
  // last entry when that report, identified by `mark`, first arrived. The loss happened earlier, so the
  // member is complete again once it has this entry.
  struct LogEnd {
    std::uint64_t mark = 0, index = 0, term = 0;
  };
  std::map<NodeId, LogEnd> doubt_ends;
  std::uint64_t now = 0;  // the time in ticks since startup; `leader_heard` and `offer_ends` use this clock
  // The tick at which a leader was last heard. Startup counts as such a contact, because a leader may have
  // been heard just before the restart.
  std::uint64_t leader_heard = 0;
  std::map<NodeId, std::uint64_t> offer_ends;
  std::uint64_t last_read_round = 0;
  bool started = false, abstains = false, failed = false;
};

// Returns whether this node may start an election. raft-rs panics if a node becomes leader with entries that
// are not durable. Normally that cannot happen, because vote requests are sent only after the pending writes.
// A cluster's only voter wins without sending any, so it must wait here until its log is durable.
bool Consensus::State::may_campaign() const {
  return !abstains && (!is_only_voter() || log_is_durable());
}

bool Consensus::State::may_vote(const RaftMessage& request) const {
  // Candidates are ignored for an election timeout after a leader was heard, so that they cannot depose that
  // leader. raft-rs has the same rule, but forgets the leader in a restart.
  return request.transfer || now - leader_heard >= config.election_ticks;
}

// Returns how far this node's vote for the candidate of `request` can be trusted, given that the node may
// have lost entries. Normally this checks that the candidate has the last entry that this node synced before
// the loss. The check is skipped if that entry's term is unknown and this node's log is that long again;
// Raft's own rule, that the candidate's log must be as up to date as the voter's, then covers it.
Ballot Consensus::State::ballot_for(const RaftMessage& request) const {
  Doubt open = doubt;
  if (tail.synced_term == 0 && open.synced <= core.log().last()) open.synced = {};
  return replica::ballot_for(open, tail.synced_term, {request.index}, request.log_term);
}

bool Consensus::State::accepts(const RaftMessage& message) const {
  using Kind = RaftMessage::Kind;
  const BridgeStatus& own = core.status();
  switch (message.kind) {
    case Kind::append_response:
      return message.term != own.term || message.index <= own.last;
    case Kind::append:
    case Kind::heartbeat:
      return true;
    case Kind::heartbeat_response:
      return message.term != own.term || message.read_round <= last_read_round;
    case Kind::vote:
    case Kind::pre_vote:
      return may_vote(message);
    case Kind::vote_response:
    case Kind::pre_vote_response:
      // Ignore a granted vote while the log has writes that are not durable. This node sends its vote
      // requests only after those writes, so the vote must answer an earlier election.
      return !vote_in(message) || log_is_durable();
    case Kind::timeout_now:
      return may_campaign();
  }
  return false;
}

Consensus::Received Consensus::State::receive_from_leader(const RaftMessage& message) {
  const BridgeStatus own = core.status();
  const bool heartbeat = message.kind == RaftMessage::Kind::heartbeat;
  if (message.term < own.term) {
    core.step(message);
    return Received::ok;
  }
  if (contradicts_committed(message, core.log(), {own.commit})) return Received::contradicted;
  if (!heartbeat) {
    leader_heard = now;
    core.step(message);
    return Received::ok;
  }

  // Detect that this node has lost entries, which raft-rs does not check. The leader's heartbeat names as
  // committed only entries that this node has acknowledged, so they should be in its log. They may be missing
  // or different if the node was started from an old copy of its data, and missing if its damaged log was
  // truncated.
  const bool lacks_entries = message.commit > own.last;
  const bool has_others = !lacks_entries && message.commit > own.commit && message.commit_term != 0 &&
                          core.log().term_at({message.commit}) != message.commit_term;
  if (has_others || (lacks_entries && doubt.term == 0)) return Received::lost_entries;

  leader_heard = now;

  // A node that may have lost entries reports that with an id (the doubt mark). The leader's heartbeats echo
  // the id, and name the leader's last entry at the time of the report. Once this node has that entry, it has
  // all that it may have lost, and `doubt` is cleared.
  const bool has_end =
      message.index <= core.log().applied().value ||
      (message.index <= own.durable && core.log().term_at({message.index}) == message.log_term);
  if (doubt_mark_of(message) == doubt_mark() && has_end && !lacks_entries) doubt = {};

  RaftMessage checked = message;
  if (lacks_entries) checked.commit = 0;
  core.step(checked);
  return Received::ok;
}

// Handles a heartbeat response, which may report that the member has lost entries that it had acknowledged.
// raft-rs would never send those again, so it is made to forget the member's progress.
void Consensus::State::receive_heartbeat_response(const RaftMessage& response) {
  const BridgeStatus own = core.status();
  const std::uint64_t mark = doubt_mark_of(response);
  if (mark == 0) doubt_ends.erase(response.from);
  if (mark != 0 && core.leads() && response.term == own.term && membership().find(response.from) != nullptr) {
    LogEnd& end = doubt_ends[response.from];
    if (end.mark != mark || end.term != own.term) end = {mark, own.last, own.term};
    if (response.index < core.matched(response.from).value) core.forget_progress(response.from);
  }
  core.step(response);
}

// A node without data abstains: it may be a voter that has lost its directory, and its vote could elect a
// leader that lacks committed entries. It still adopts the candidate's term, so that it does not help an
// earlier leader afterwards.
void Consensus::State::receive_vote_request(const RaftMessage& request) {
  using enum RaftMessage::Kind;
  ballots[{request.from, request.term, request.kind == vote ? vote_response : pre_vote_response}] =
      abstains || membership().members.empty() ? Ballot::abstention : ballot_for(request);
  core.step(request);
}

void Consensus::State::receive_vote_response(const RaftMessage& response) {
  const auto vote = vote_in(response);
  if (!vote) return core.step(response);
  if (tail.pending && vote->ballot != Ballot::sure) return;
  for (const RaftMessage& grant : tally.add(*vote, membership())) core.step(grant);
}

// Adds to an outgoing message of raft-rs the fields that say whether a node may have lost acknowledged
// entries, and how far its vote can be trusted; see doubt.h.
RaftMessage Consensus::State::with_doubts(RaftMessage message) {
  using enum RaftMessage::Kind;
  if (message.kind == append_response || message.kind == timeout_now) return message;
  if (message.kind == heartbeat) {
    if (const auto end = doubt_ends.find(message.to);
        end != doubt_ends.end() && end->second.term == message.term)
      std::tie(message.reject_hint, message.index, message.log_term) =
          std::tie(end->second.mark, end->second.index, end->second.term);
    return message;
  }

  message.reject_hint = doubt_mark();
  if (message.kind == heartbeat_response) {
    if (doubt.term != 0) message.index = core.status().last;
  } else if (message.kind == vote || message.kind == pre_vote) {
    tally.begin(message, ballot_for(message));
  } else if (!message.reject) {
    const Ballot ballot = ballots.at({message.to, message.term, message.kind});
    return qualify_vote(std::move(message), ballot, core.status().term);
  }
  return message;
}

bool Consensus::State::save(EntryIndex membership_commit) {
  const HardState state{.term = core.status().term,
                        .vote = {core.status().vote},
                        .membership_commit = std::max(saved.membership_commit, membership_commit),
                        .doubt = doubt};
  if (state != saved && !host.save(state)) failed = true;
  saved = state;
  return !failed;
}

void Consensus::State::process(RaftCore::Ready ready) {
  if (!ready.entries.empty()) {
    writes.start(ready.number, PendingWrites::Truncates{ready.truncates});
    host.write(ready.number, std::move(ready.entries));
  }
  for (const BridgeMessage& message : std::span(ready.messages, ready.message_count))
    send(message, ready.hold_messages);
  // If no log write is pending, tell raft-rs that all its batches of work (Ready) are durable. It keeps a
  // record of each batch until then, even of one that had nothing to write, and these would otherwise
  // accumulate.
  if (writes.empty()) core.all_persisted();
  if (ready.apply_to != 0) apply({ready.apply_to});
  if (ready.read_round != 0 && core.leads() && !failed) host.on_read_confirmed(ready.read_round);
}

void Consensus::State::send(const BridgeMessage& message, bool after_writes) {
  // Appends and snapshots are sent only if this node still leads in the message's term. Since raft-rs queued
  // the message, another leader may have replaced the entries that it refers to.
  const bool still_leads = core.leads() && message.term == core.status().term;
  if (message.kind == kBridgeSnapshotKind) {
    if (!still_leads) return;
    offer_ends[{message.to}] = now + config.heartbeat_ticks;
    host.offer_snapshot({message.to});
    return;
  }

  RaftMessage outgoing = from_bridge(message);
  if (outgoing.to == kNoLeader) return;
  if (outgoing.kind == RaftMessage::Kind::append) {
    if (still_leads && message.index >= core.log().purged().value)
      host.replicate(outgoing, message.entry_count);
    return;
  }

  if (outgoing.kind == RaftMessage::Kind::heartbeat) {
    outgoing.commit_term = core.log().term_at({outgoing.commit});
    // Send no commit index if that entry was purged from the log. Its term is unknown, so the follower could
    // not check that it has the same entry.
    if (outgoing.commit_term == 0) outgoing.commit = 0;
  }
  outgoing = with_doubts(std::move(outgoing));
  if (tail.pending && is_vote_in_doubt(outgoing)) return;

  // Messages that promise something about the log wait for the pending writes. A heartbeat response promises
  // nothing, and is sent at once so that a slow disk does not look like a dead node.
  if (after_writes && !writes.empty() && outgoing.kind != RaftMessage::Kind::heartbeat_response) {
    writes.hold(std::move(outgoing));
  } else {
    host.send(outgoing);
  }
}

void Consensus::State::apply(EntryIndex index) {
  for (EntryIndex next = core.log().next_membership(); next != EntryIndex{} && next <= index;
       next = core.log().next_membership()) {
    // Save the index of a committed membership entry before the entry takes effect. Otherwise a restart would
    // bring back the previous membership, too many of whose voters may have been shut down to elect a leader.
    if (!save(next)) return;
    core.apply(next);
    // A new leader may commit an earlier leader's entry that removes the new leader from the voters. It must
    // then step down, because raft-rs would let it go on leading, and then panic.
    if (core.status().role != BridgeRole::follower && !membership().is_voter(config.self)) core.step_down();
    host.on_membership(membership());
  }
  core.apply(index);
}

// Tells raft-rs, one heartbeat interval after a snapshot was offered to a member, that the transfer has
// ended, even if it has not. raft-rs suspends replication to the member until it is told so, and the member
// never reports the end itself, because it restarts to load the snapshot.
void Consensus::State::end_snapshot_offers() {
  std::erase_if(offer_ends, [&](const auto& offer) {
    const auto& [member, end] = offer;
    if (end <= now) core.snapshot_sent(member);
    return end <= now;
  });
}

Consensus::Consensus(Config config, const RecoveredLog& log, ConsensusHost& host) {
  const auto checked = check_recovered_log(log);
  INVARIANT(checked.has_value(), "{}", checked.error().what);
  state_ = std::make_unique<State>(config, log, host);
}

Consensus::~Consensus() = default;

void Consensus::tick() {
  if (state_->failed) return;
  ++state_->now;
  state_->end_snapshot_offers();
  state_->core.tick(RaftCore::MayCampaign{state_->may_campaign()});
}

Consensus::Received Consensus::receive(const RaftMessage& message) {
  State& state = *state_;
  if (state.failed || !is_well_formed(message, state.config.self) || !state.accepts(message))
    return Received::ok;

  using enum RaftMessage::Kind;
  switch (message.kind) {
    case append:
    case heartbeat:
      return state.receive_from_leader(message);
    case heartbeat_response:
      state.receive_heartbeat_response(message);
      break;
    case vote:
    case pre_vote:
      state.receive_vote_request(message);
      break;
    case vote_response:
    case pre_vote_response:
      state.receive_vote_response(message);
      break;
    case append_response:
    case timeout_now:
      state.core.step(message);
  }
  return Received::ok;
}

bool Consensus::propose(const std::vector<EntryPtr>& entries) {
  RaftCore& core = state_->core;
  return !state_->failed && is_valid_proposal(entries, core.log(), core.status().term) &&
         core.propose(entries);
}

void Consensus::persisted(std::uint64_t number) {
  State& state = *state_;
  if (state.failed) return;
  state.writes.finish(number);
  // Do not report durable entries to raft-rs while a later write that truncates the log is pending. That
  // write may remove an entry that yet another write adds again. raft-rs knows entries only by index and
  // term, so it would take the new copy for durable before it is written.
  if (!state.writes.truncating()) state.core.persisted(number);
}

void Consensus::read_round(std::uint64_t round) {
  State& state = *state_;
  INVARIANT(round > state.last_read_round, "read round {} follows {}", round, state.last_read_round);
  state.last_read_round = round;
  if (!state.failed) state.core.read(round);
}

void Consensus::transfer_to(NodeId voter) {
  if (!state_->failed) state_->core.transfer(voter);
}

void Consensus::step_down() {
  if (!state_->failed && state_->core.leads()) state_->core.step_down();
}

void Consensus::set_abstains(bool abstains) {
  state_->abstains = abstains;
  if (abstains && state_->core.status().role == BridgeRole::candidate) state_->core.step_down();
}

void Consensus::set_tail(const Tail& tail) {
  state_->tail = tail;
}

// Passes repaired entries to raft-rs in an append message from a fictitious leader, as if the network had
// delayed that message.
bool Consensus::restore(std::vector<EntryPtr> entries) {
  RaftCore& core = state_->core;
  if (state_->failed || core.leads() || entries.empty()) return false;

  const LogIndex& log = core.log();
  RaftMessage append;
  append.kind = RaftMessage::Kind::append;
  append.from = kNoLeader;
  append.to = state_->config.self;
  append.term = std::max(core.status().term, entries.back()->term);
  append.index = log.last().value;
  append.log_term = log.term_at(log.last());
  append.entries = std::move(entries);
  if (!is_well_formed(append, append.to)) return false;

  // Set the commit index of the append to the second-to-last membership entry. That entry is known to be
  // committed, because a leader proposes a membership change only after the previous one has committed.
  std::uint64_t previous = log.last_membership().index.value;
  for (const EntryPtr& entry : append.entries)
    if (entry->membership) append.commit = std::exchange(previous, entry->index.value);

  core.step(append);
  core.step_down();
  return true;
}

void Consensus::unreachable(NodeId member) {
  if (!state_->failed) state_->core.unreachable(member);
}

void Consensus::purge(EntryIndex index) {
  state_->core.purge(index);
}

void Consensus::flush() {
  State& state = *state_;
  if (state.failed) return;
  if (!std::exchange(state.started, true) && state.is_only_voter() && state.may_campaign())
    state.core.campaign();

  // A node that may have lost the end of its log is complete again (`doubt` is cleared) once it has a durable
  // entry of a later term than any lost entry, or once a repair has restored the log up to where it provably
  // ended.
  if (state.doubt.term != 0 && term_at({state.core.status().durable}) > state.doubt.term) state.doubt = {};
  if (const Tail& tail = state.tail; tail.end_term != 0 && tail.end.value <= state.core.status().durable &&
                                     term_at(tail.end) == tail.end_term)
    state.doubt = {};

  // Save the term and the vote before any message is sent, as Raft requires; the rest of this function does
  // not change them. The index of the membership entry in force is saved too, in case startup has advanced
  // it.
  if (!state.save(membership().index)) return;

  while (const auto message = state.writes.release()) state.host.send(*message);
  while (!state.failed) {
    auto ready = state.core.take_ready();
    if (!ready) break;
    state.process(std::move(*ready));
  }
  state.ballots.clear();
}

Consensus::Status Consensus::status() const {
  const BridgeStatus& own = state_->core.status();
  const LogIndex& log = state_->core.log();
  const bool running = !state_->failed;
  return {.term = own.term,
          .leader = {running ? own.leader : 0},
          .leads = running && state_->core.leads(),
          .transferring = running && own.transferring,
          .in_doubt = state_->doubt.term != 0,
          .last = log.last(),
          .commit = {own.commit},
          .purged = log.purged(),
          .durable = {own.durable},
          .durable_commit = log.applied()};
}

const Membership& Consensus::membership() const {
  return state_->membership();
}

const Membership& Consensus::last_membership() const {
  return state_->core.log().last_membership();
}

std::uint64_t Consensus::term_at(EntryIndex index) const {
  return state_->core.log().term_at(index);
}

EntryIndex Consensus::matched(NodeId member) const {
  return state_->core.matched(member);
}

}  // namespace queen::replica
