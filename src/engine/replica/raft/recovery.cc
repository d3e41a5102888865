#include "replica/raft/recovery.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "machine/apply/apply.h"
#include "machine/model/control_entry.h"
#include "replica/raft/log/entries.h"
#include "replica/raft/repair/tail_pool.h"
#include "replica/raft/repair/tail_reader.h"

namespace queen::replica {
namespace {

const Membership& latest_membership(const RecoveredLog& log) {
  return log.memberships.empty() ? log.membership : log.memberships.back();
}

void note_entry(RecoveredLog& log, const LogEntry& entry) {
  if (log.terms.empty() || log.terms.back().term != entry.term)
    log.terms.push_back({entry.index, entry.term});
  if (entry.membership) log.memberships.push_back(*entry.membership);
  log.last = entry.index;
}

Status read_checkpoint(const store::View& store, RecoveredLog& log) {
  const auto terms = machine::applied_terms(store);
  if (!terms) return terms.error();
  for (const auto& [first, term] : *terms) log.terms.push_back({first, term});
  const auto bytes = machine::applied_membership(store);
  if (!bytes && log.checkpoint.value == 0) return {};
  auto membership = decode_membership(bytes.value_or(""));
  if (!membership || terms->empty()) return Error{Errc::corrupt, "the store has no valid membership"};
  log.membership = std::move(*membership);
  return {};
}

Result<RecoveredLog> read_log(const RaftDirectory& directory, const store::View& store,
                              qlog::QueueLogs& logs) {
  RecoveredLog log;
  log.last = log.checkpoint = EntryIndex{logs.recovery().last_index - logs.recovery().entries_to_replay};
  if (auto read = read_checkpoint(store, log); !read) return std::move(read).error();

  auto read = logs.replay([&](const qlog::RecoveredEntry& recovered) -> Status {
    LogEntry entry;
    entry.index = recovered.index;
    entry.term = recovered.term;
    entry.entry = recovered.entry;
    if (auto described = describe(entry); !described) return described;
    note_entry(log, entry);
    return {};
  });
  if (!read) return std::move(read).error();

  // Without a checkpoint, treat entry 1, the cluster's initial membership, as committed. That is safe because
  // all founding members write the same entry 1.
  if (log.checkpoint.value == 0 && !log.memberships.empty()) {
    log.membership = log.memberships.front();
    log.memberships.erase(log.memberships.begin());
    log.checkpoint = log.membership.index;
  }

  const auto purged = load_purged(directory.disk, directory.path);
  if (!purged) return purged.error();
  if (!log.terms.empty()) log.purged = std::max(std::min(*purged, log.checkpoint), log.terms.front().first);
  return log;
}

Status check_recovered(const RaftDirectory& directory, const RecoveredLog& log) {
  const auto damaged = [&](std::string what) {
    return Error{Errc::corrupt, fmt::format("{}: {}", directory.path, what)};
  };

  if (log.last.value > 0 && log.membership.index.value == 0) return damaged("the log has no membership");
  if (!log.terms.empty() && log.terms.back().term > log.state.term)
    return damaged(fmt::format("raft/state.json has term {}, but the log has an entry of term {}",
                               log.state.term, log.terms.back().term));
  if (log.state.membership_commit > log.last)
    return damaged(fmt::format("the log ends at entry {}, but entry {} was committed", log.last.value,
                               log.state.membership_commit.value));
  if (auto consistent = check_recovered_log(log); !consistent) return damaged(consistent.error().what);

  const Membership& latest = latest_membership(log);
  if (latest.data_version > directory.settings.data_version_max)
    return Error{
        Errc::invalid,
        fmt::format("the cluster has data version {} and this build supports {}: start a newer build",
                    latest.data_version, directory.settings.data_version_max)};
  if (!latest.members.empty() && latest.data_version < machine::kDataVersionMin)
    return Error{Errc::invalid,
                 fmt::format("the cluster has data version {} and this build reads none below {}: {}",
                             latest.data_version, machine::kDataVersionMin, machine::kOldDataAdvice)};
  if (latest.members.size() > 1 && directory.settings.peers.empty())
    return Error{Errc::invalid, fmt::format("{} belongs to a cluster of {} nodes: set QUEEN_RAFT_PEERS",
                                            directory.path, latest.members.size())};
  return {};
}

void warn_of_other_addresses(RaftDirectory& directory, const Membership& membership) {
  for (const Peer& peer : directory.settings.peers) {
    const Member* member = membership.find(peer.id);
    if (member == nullptr || member->raft_address.empty() || member->raft_address == peer.raft_address)
      continue;
    directory.log.warn("peer_address_ignored", {{"node", peer.id.value},
                                                {"QUEEN_RAFT_PEERS", peer.raft_address},
                                                {"membership", member->raft_address}});
  }
}

Error forced_recovery_refused(std::string_view why) {
  return {Errc::invalid, fmt::format("QUEEN_RAFT_FORCE_RECOVER: {}", why)};
}

// Returns the membership of a forced recovery, with this node as the only voter. It has a new cluster id, so
// that the messages of the former members are refused.
Membership sole_voter_membership(const RaftSettings& settings, const SavedState& state,
                                 const RecoveredLog& log) {
  const Membership& before = latest_membership(log);
  Member self{.id = settings.self,
              .voter = true,
              .raft_address = "",
              .http_address = "",
              .directory_id = state.directory_id};
  if (const auto peer = std::ranges::find(settings.peers, settings.self, &Peer::id);
      peer != settings.peers.end()) {
    self.raft_address = peer->raft_address;
    self.http_address = peer->http_address;
  }

  Membership next{
      EntryIndex{log.last.value + 1}, before.cluster_id, before.data_version, {self}, before.marker};
  next.cluster_id = xxh3_64(encode_membership(next), state.hard.term) | 1;
  return next;
}

// Returns a text for the operator that says which entries are lost by forcing this node to be the only voter.
// It includes those that recovery has truncated from the log, as far as their saved copies can be read.
std::string describe_loss(const RaftDirectory& directory, const RecoveredRaft& raft) {
  const std::uint64_t kept = raft.log.last.value;
  std::string text = fmt::format(
      "this node is now the only voter; it keeps the entries up to {}, and any later ones are lost", kept);
  const Doubt& doubt = raft.state.hard.doubt;
  if (doubt.term == 0) return text;

  TailPool cut(directory.settings.self, kept + 1, 0);
  const TailReader reader{directory.disk, directory.path};
  qlog::TailPage page{.runs = {}, .more = true, .next = {.file = {.cut = 1, .log = {}}}};
  while (page.more) {
    const qlog::TailQuery query{.first_seq = kept + 1,
                                .last_seq = 0,
                                .from = page.next,
                                .marker = latest_membership(raft.log).marker};
    auto next = reader.read({.id = 0, .query = query}, /*version=*/1);
    if (!next) break;
    page = std::move(next->page);
    cut.add(directory.settings.self, page);
  }

  const std::uint64_t last = std::max(cut.last_cut_index(), doubt.synced.value);
  return text +
         (last > kept ? fmt::format(", including entries {} to {}", kept + 1, last) : ", including any") +
         " that recovery has cut from its own log, which may have been acknowledged";
}

// Appends a membership entry that makes this node the only voter. state.json is saved first, and names that
// entry as committed. After a crash in between, the log lacks the entry, so the node refuses to start unless
// QUEEN_RAFT_FORCE_RECOVER is still set, and then repeats the recovery.
Status force_recover(RaftDirectory& directory, RecoveredRaft& raft, qlog::QueueLogs& logs, Clock& clock) {
  const NodeId self = directory.settings.self;
  if (raft.log.last.value == 0) return forced_recovery_refused("this node has no data; use a node that has");
  const Membership before = latest_membership(raft.log);
  const bool in_force = before.index <= std::max(raft.log.checkpoint, raft.state.hard.membership_commit);
  if (in_force && before.voters() == 1 && before.is_voter(self)) {
    directory.log.warn("QUEEN_RAFT_FORCE_RECOVER: this node is already the only voter; unset it");
    return {};
  }

  const std::string marker = force_recovered_path(directory.path);
  const auto marked = directory.disk.exists(marker);
  if (!marked) return marked.error();
  if (*marked)
    return forced_recovery_refused(fmt::format(
        "already recovered, and the cluster has grown since; unset it, or move {} away to recover again",
        marker));

  const std::string loss = describe_loss(directory, raft);
  raft.state.hard = {.term = raft.state.hard.term + 1,
                     .vote = self,
                     .membership_commit = EntryIndex{raft.log.last.value + 1}};
  const auto entry = make_membership_entry(sole_voter_membership(directory.settings, raft.state, raft.log),
                                           raft.state.hard.term, clock.wall_us());
  if (auto saved = save_state(directory.disk, directory.path, raft.state); !saved) return saved;

  const qlog::EntryToWrite record = entry->to_write({raft.log.terms.back().term, before.marker});
  const auto written = logs.write_group({&record, 1});
  if (!written) return written.error();
  if (auto synced = logs.sync(*written); !synced) return synced;
  note_entry(raft.log, *entry);

  directory.log.error("QUEEN_RAFT_FORCE_RECOVER: UNSAFE RECOVERY",
                      {{"index", entry->index.value}, {"reason", loss}});
  return save_force_recovered(directory.disk, directory.path, raft.state, before);
}

}  // namespace

Result<SavedState> claim_directory(const RaftDirectory& directory, HasData has_data, Random& random) {
  const auto loaded = load_state(directory.disk, directory.path);
  if (!loaded) return loaded.error();
  const NodeId self = directory.settings.self;
  if (*loaded && (*loaded)->node != self)
    return Error{Errc::invalid, fmt::format("{} belongs to node {}, but QUEEN_RAFT_NODE_ID is {}",
                                            directory.path, (*loaded)->node.value, self.value)};
  if (*loaded) return **loaded;

  // Refuse a directory that has data but no Raft state. The error is `invalid` and not `corrupt`, because
  // operators respond to `corrupt` by emptying the directory, and this one may have been written by a node
  // without Raft and hold the only copy of its data.
  if (has_data == HasData::yes)
    return Error{
        Errc::invalid,
        fmt::format("{} has data but no raft/state.json; if a single node wrote it, start it with "
                    "QUEEN_RAFT_REPLICATOR=local, and convert it with a backup and a restore; if it was a "
                    "member that has lost the file, replace the node",
                    directory.path)};

  const SavedState state{self, random.secret() | 1, {}};
  Status created = directory.disk.make_dirs(directory.path + "/raft");
  if (created) created = directory.disk.sync_dir(directory.path);
  if (created) created = save_state(directory.disk, directory.path, state);
  if (!created) return std::move(created).error();
  return state;
}

Status record_doubt(const RaftDirectory& directory, SavedState& state, EntryIndex synced) {
  const Doubt doubt{state.hard.term, std::max(state.hard.doubt.synced, synced)};
  if (doubt.term == 0 || doubt == state.hard.doubt) return {};
  SavedState in_doubt = state;
  in_doubt.hard.doubt = doubt;
  if (auto saved = save_state(directory.disk, directory.path, in_doubt); !saved) return saved;
  state = in_doubt;
  return {};
}

qlog::Options member_log_options(const RaftDirectory& directory, SavedState& state, const store::View& store,
                                 qlog::Options options) {
  const Membership membership = checkpoint_membership(store);
  const RaftSettings& settings = directory.settings;
  const std::size_t voters = membership.members.empty() ? settings.peers.size() : membership.voters();
  options.may_cut_synced = voters > 1 || settings.force_recover;

  // Recovery may truncate the damaged end of a log only if real records can be told from forged ones, by the
  // cluster's secret `marker` at the end of each. Before its first checkpoint a node does not know whether
  // the cluster has a marker, and assumes that it does.
  const bool repairs_tail = membership.members.empty() || membership.marker != 0;
  if (voters > 1 && !settings.force_recover && repairs_tail)
    options.checkpoint_term = applied_term_at(store, machine::applied_index(store));

  options.keeps_all_cuts = state.hard.doubt.term != 0;
  options.marker = membership.marker;
  options.before_cut = [&directory, &state](const qlog::TailCut& cut) {
    return record_doubt(directory, state, cut.synced < cut.first ? EntryIndex{} : cut.synced);
  };
  return options;
}

Membership checkpoint_membership(const store::View& store) {
  return decode_membership(machine::applied_membership(store).value_or("")).value_or(Membership{});
}

std::uint64_t applied_term_at(const store::View& store, EntryIndex index) {
  std::uint64_t found = 0;
  for (const auto& [first, term] : machine::applied_terms(store).value_or(std::vector<machine::TermStart>()))
    if (first <= index) found = term;
  return found;
}

Result<RecoveredRaft> recover_raft(RaftDirectory directory, SavedState state, const store::View& store,
                                   qlog::QueueLogs& logs, Clock& clock) {
  auto log = read_log(directory, store, logs);
  if (!log) return std::move(log).error();
  RecoveredRaft raft{state, std::move(*log)};
  if (directory.settings.force_recover) {
    if (auto forced = force_recover(directory, raft, logs, clock); !forced) return std::move(forced).error();
  }

  // Truncating a damaged log may have removed the membership entry that state.json names as committed. Name
  // the last remaining membership entry instead, which is earlier and therefore committed too.
  if (HardState& hard = raft.state.hard; hard.doubt.term != 0 && hard.membership_commit > raft.log.last) {
    hard.membership_commit = latest_membership(raft.log).index;
    if (auto saved = save_state(directory.disk, directory.path, raft.state); !saved)
      return std::move(saved).error();
  }

  // Save the index of the committed membership entry in state.json. If the store and the logs later
  // disappear, a start can tell from this index that the directory once had data.
  if (raft.state.hard.membership_commit < raft.log.membership.index) {
    raft.state.hard.membership_commit = raft.log.membership.index;
    if (auto saved = save_state(directory.disk, directory.path, raft.state); !saved)
      return std::move(saved).error();
  }

  raft.log.state = raft.state.hard;
  if (auto checked = check_recovered(directory, raft.log); !checked) return std::move(checked).error();
  warn_of_other_addresses(directory, latest_membership(raft.log));
  return raft;
}

}  // namespace queen::replica
