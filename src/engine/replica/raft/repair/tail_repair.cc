#include "replica/raft/repair/tail_repair.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/invariant.h"

namespace queen::replica {
namespace {

// The pause, in election timeouts, between two attempts to restore the end of the log. A later attempt may
// find more, once another member has repaired its own files.
constexpr std::int64_t kElectionsBetweenRounds = 10;

}  // namespace

// The first attempt at a repair waits half an election timeout for a leader to appear. That delays no
// election, because a node does not vote during the first timeout after its start.
TailRepair::TailRepair(Parts parts)
    : parts_(std::move(parts)),
      context_(parts_.context),
      next_round_us_(context_.now_us() + context_.settings.election_us / 2),
      last_id_(context_.random.next() >> 1) {}

std::uint64_t TailRepair::on_asked() {
  asked_ = true;
  return version_;
}

// Returns whether the end of the log may be repaired from other members. That needs the cluster's secret
// `marker`, which ends each log record so that records can be found after damaged bytes. A cluster without
// one may also have members too old to know the repair's messages.
bool TailRepair::is_enabled() const {
  return context_.consensus->last_membership().marker != 0;
}

EntryId TailRepair::last_entry() const {
  const EntryIndex last = context_.consensus->status().last;
  return {context_.consensus->term_at(last), last.value};
}

bool TailRepair::writing() const {
  return context_.consensus->status().durable.value < restored_.index;
}

std::optional<std::string> TailRepair::progress() const {
  if (!is_enabled() || !tail_.pending) return std::nullopt;
  std::vector<std::uint64_t> awaited;
  if (round_)
    for (const auto& [member, download] : round_->downloads)
      if (!download.done) awaited.push_back(member.value);
  const std::string text = "this node is repairing the end of its log";
  return awaited.empty()
             ? text
             : fmt::format("{}, and waits for the records of node {}", text, fmt::join(awaited, ", "));
}

void TailRepair::tick(const Doubt& doubt) {
  const auto status = context_.consensus->status();
  const bool has_leader = status.leads || (status.leader.value != 0 &&
                                           parts_.peers.leader_silence_us() < context_.settings.election_us);
  if (has_leader) {
    round_.reset();
    tail_ = {.pending = true};
    parts_.cut.reset();
    next_round_us_ = 0;
    lost_ = {};
    restored_ = {};
    version_ = 0;
    asked_ = reported_ = false;
  } else if (version_ == 0 && status.durable == status.last) {
    version_ = ++last_id_;
  }

  if (!is_enabled()) {
    context_.consensus->set_tail({});
    return;
  }
  if (version_ != 0 && !writing()) advance(doubt);
  context_.consensus->set_tail(tail_);
}

// Starts or continues an attempt to restore the lost end of the Raft log from the records on all members'
// disks. A node that has lost nothing also tries if others may have lost entries: their surviving records may
// fit onto the end of its log, and of no other.
void TailRepair::advance(const Doubt& doubt) {
  INVARIANT(!context_.consensus->status().leads, "the leader repairs its tail");

  if (!round_) {
    if (context_.now_us() < next_round_us_) return;
    if (doubt.term == 0 && !asked_ && parts_.peers.electorate().in_doubt.empty()) return;
    asked_ = false;
    const std::uint64_t last = context_.consensus->status().last.value;
    // The records downloaded to repair the log may take half the memory budget of the cache of Raft entries.
    // While there is no leader, that cache holds little but the restored entries.
    round_.emplace(Round{TailPool(context_.self(), last + 1, context_.settings.cache_bytes_max / 2), last});
  }

  if (!download_from(context_.self())) return;

  // A voter that the last membership entry removes is not waited for. It may be gone for good, and this node
  // may not know that its removal was committed.
  const Membership& last = context_.consensus->last_membership();
  bool voters_responded = true, others_responded = true;
  for (const Member& member : context_.membership().members) {
    if (download_from(member.id)) continue;
    if (member.voter && last.is_voter(member.id)) {
      voters_responded = false;
    } else {
      others_responded = false;
    }
  }
  if (!(voters_responded && others_responded) && context_.now_us() < round_->patient_until_us) return;

  if (std::exchange(round_->unused_records, false) || voters_responded) restore(doubt, voters_responded);

  // The repair downloads only as many log records as fit in memory. If all of those have been restored, start
  // another attempt at once to fetch the rest.
  if (context_.consensus->status().last.value >= round_->pool.window_end()) {
    asked_ = true;
    return round_.reset();
  }

  if (!voters_responded) return;
  report(doubt);
  tail_.pending = false;
  round_.reset();
  next_round_us_ = context_.now_us() + kElectionsBetweenRounds * context_.settings.election_us;
}

// Requests the next page of log records from `member`, or repeats an unanswered request. Returns true once
// the member has sent all its pages.
bool TailRepair::download_from(NodeId member) {
  Download& download = round_->downloads[member];
  if (download.done || context_.now_us() < download.repeat_us) return download.done;
  if (download.id == 0) download.id = ++last_id_;
  download.repeat_us = context_.now_us() + context_.settings.election_us / 4;

  // Before it asks other members, this node reads the records that boot recovery cut off its own log. Their
  // highest index is the last one that it requests from the others.
  const bool own = member == context_.self();
  INVARIANT(own || round_->downloads.at(context_.self()).done,
            "tail repair asks node {} for records before it has read its own cuts", member.value);
  const std::uint64_t last_seq = std::max(round_->first_seq, own ? 0 : round_->pool.last_cut_index());
  const TailRequest request{
      download.id,
      {round_->first_seq, last_seq, download.from, context_.consensus->last_membership().marker}};

  if (own) {
    read_own(request);
  } else {
    context_.links.send(member, request);
  }
  return false;
}

void TailRepair::read_own(const TailRequest& request) {
  if (std::exchange(reading_, true)) return;
  parts_.loader.post([this, request, version = version_.load()] {
    context_.thread.post([this, response = parts_.reader.read(request, version)] {
      reading_ = false;
      if (!response) return context_.log.warn("log_tail_unreadable", {{"reason", response.error().what}});
      if (response->version == version_) on_response(context_.self(), *response);
    });
  });
}

void TailRepair::on_response(NodeId from, const TailResponse& response) {
  if (!round_ || !round_->downloads.contains(from)) return;
  Download& download = round_->downloads.at(from);
  if (download.id == 0 || download.id != response.id) return;
  // The member has restarted or written entries since it sent the previous page of records. Positions in its
  // files may have changed, so the download starts again.
  if (download.version != 0 && download.version != response.version) {
    download = {};
    return;
  }

  round_->pool.add(from, response.page);
  round_->unused_records = true;
  round_->patient_until_us = context_.now_us() + context_.settings.election_us / 4;
  download = {.version = response.version, .from = response.page.next, .done = !response.page.more};
}

// Appends to the log the entries that were rebuilt from the collected records. Those that this node's latest
// boot recovery cut off are appended at once, since that only undoes the cut. All others wait until every
// voter has responded: a repair never removes entries, so appending an outdated one would rule out a newer
// entry that arrives later for the same index.
void TailRepair::restore(const Doubt& doubt, bool voters_responded) {
  const TailPool& pool = round_->pool;
  if (doubt.term != 0) {
    append(pool.newest_own(last_entry()));
    if (const std::uint64_t term = pool.own_term_at(doubt.synced.value)) tail_.synced_term = term;
    const auto end = parts_.cut ? pool.proven_end(parts_.cut->number) : std::nullopt;
    if (end && end->index >= parts_.cut->last.value) {
      tail_.end = EntryIndex{end->index};
      tail_.end_term = end->term;
    }
  }
  if (voters_responded) append(pool.newest(last_entry()));
}

void TailRepair::append(EntryId goal) {
  const EntryId last = last_entry();
  auto entries = round_->pool.entries_after(last, goal);
  if (entries.empty()) return;
  const EntryId end{entries.back()->term, entries.back()->index.value};
  if (!context_.consensus->restore(std::move(entries))) return;
  // A repair must only append, because this node may have acknowledged the entries that its log already had.
  INVARIANT(context_.consensus->term_at({last.index}) == last.term,
            "tail repair has replaced entry {} of term {}", last.index, last.term);

  restored_ = end;
  context_.log.warn("log_tail_repaired", {{"first_index", last.index + 1}, {"last_index", end.index}});
}

void TailRepair::report(const Doubt& doubt) {
  const EntryIndex next{context_.consensus->status().last.value + 1};
  lost_ = next <= doubt.synced ? next : EntryIndex{};
  const std::uint64_t last = std::max(round_->pool.last_cut_index(), doubt.synced.value);
  if (doubt.term == 0 || last < next.value || std::exchange(reported_, true)) return;
  context_.log.warn("log_tail_not_repaired",
                    {{"first_index", next.value},
                     {"last_index", last},
                     {"synced", next <= doubt.synced},
                     {"reason", "no voter has an intact copy of the first of these entries"}});
}

}  // namespace queen::replica
