#include "sim/recovery/ledger.h"

#include <charconv>

#include "machine/apply/apply.h"
#include "query/state/kv_reads.h"
#include "sim/workloads/workload.h"

namespace queen::sim {
namespace {

using replica::HistoryId;
using WriteSet = WriteLedger::WriteSet;

constexpr std::string_view kLedgerNamespace = "ledger", kLedgerKeyPrefix = "written-";

// Adds the number of every key in `bytes`. A key ends with a dot, so that a torn one is not taken for
// another.
void add_keys_in(std::string_view bytes, WriteSet& found) {
  for (std::size_t at = 0; (at = bytes.find(kLedgerKeyPrefix, at)) != std::string_view::npos;) {
    at += kLedgerKeyPrefix.size();
    std::size_t number = 0;
    const char* end = bytes.data() + bytes.size();
    const auto parsed = std::from_chars(bytes.data() + at, end, number);
    if (parsed.ec == std::errc() && parsed.ptr != end && *parsed.ptr == '.') found.insert(number);
  }
}

WriteSet applied_writes(SimNode& replica) {
  const query::KvListQuery query{
      .ns = std::string(kLedgerNamespace), .prefix = "", .after = "", .limit = 100'000};
  const auto page =
      query::KvReads(replica.broker().queries().state()).list(std::string(kDefaultTenant), query, 0);
  WriteSet found;
  for (const query::KvListed& row : page.rows) add_keys_in(row.key, found);
  return found;
}

std::uint64_t applied_index_of(SimNode& replica) {
  return machine::applied_index(replica.broker().queries().state().rows().read()).value;
}

HistoryId history_of(SimNode& replica) {
  return HistoryId{status_of(replica).membership.cluster_id};
}

}  // namespace

void WriteLedger::write(NodeId node, std::size_t group, std::function<void(SimNode&)> then) {
  const std::size_t number = writes_.size();
  writes_.push_back({.group = group, .sent_us = site_.now_us()});

  machine::KvCommand body;
  machine::KvOp& op = body.ops.emplace_back();
  op.kind = machine::KvKind::put;
  op.ns = kLedgerNamespace;
  op.key = fmt::format("{}{}.", kLedgerKeyPrefix, number);
  op.value = "1";
  const machine::Command command{std::string(kDefaultTenant),
                                 make_uuid_v7(kEpochUs + site_.now_us(), rng_.random()), std::move(body)};

  // The write counts as acknowledged once the replica responds, even if a relay then loses the response.
  site_.send(node, group, [=, this](SimNode& at, Respond respond) {
    const auto finish = [=, this, &at](bool succeeded) {
      if (!*at.alive() || at.powered_off()) return;
      if (succeeded) on_acknowledged(number, at);
      if (succeeded && then) then(at);
      respond([] {});
    };
    at.calls().post([command, finish, &at, alive = at.alive()] {
      if (!*alive) return;
      start(at.broker().writes().submit(with_deadline(command, at)),
            [finish, &at, alive](const RequestResult<machine::Outcome>& result) {
              const bool succeeded = result && result->code == ErrorCode::none;
              if (*alive) at.calls().post([finish, succeeded] { finish(succeeded); });
            });
    });
  });
}

void WriteLedger::on_acknowledged(std::size_t number, SimNode& replica) {
  Write& write = writes_[number];
  const replica::ClusterStatus status = status_of(replica);
  write.history = HistoryId{status.membership.cluster_id};
  write.acknowledged_by = status.self;
  write.at_most = {.term = status.term, .index = EntryIndex{applied_index_of(replica)}};

  histories_[write.history].writes.insert(number);
  last_seen_[{status.self, write.group}] = write.history;
  site_.stage.trace.note("client", "node {} acknowledges write {} of group {} in {}, by entry {}",
                         status.self.value, number, write.group, name_of(write.history),
                         write.at_most.index.value);
}

bool WriteLedger::has_acknowledged(std::size_t group) const {
  return std::ranges::any_of(
      writes_, [group](const Write& write) { return write.group == group && write.history != HistoryId{}; });
}

void WriteLedger::observe() {
  for (const auto& machine : site_.machines) {
    for (std::size_t group = 0; group < site_.groups(); ++group) {
      SimNode* replica = site_.replica(machine->id(), group);
      if (replica == nullptr) continue;
      const replica::Membership membership = status_of(*replica).membership;
      if (membership.cluster_id == 0) continue;

      const HistoryId id = last_seen_[{machine->id(), group}] = HistoryId{membership.cluster_id};
      SeenHistory& seen = histories_[id];
      if (membership.index > seen.membership.index) seen.membership = membership;
      const std::uint64_t applied = applied_index_of(*replica);
      if (applied <= seen.applied) continue;

      seen.applied = applied;
      seen.writes.merge(applied_writes(*replica));
      seen.complete = seen.complete || applied >= membership.index.value;
    }
  }
}

WriteLedger::Sighting WriteLedger::sight() {
  Sighting out{.at_us = site_.now_us(), .emptied_disks = emptied_.size()};
  for (const auto& machine : site_.machines)
    for (std::size_t group = 0; group < site_.groups(); ++group)
      if (SimNode* replica = site_.replica(machine->id(), group))
        out.applied[{machine->id(), history_of(*replica)}].merge(applied_writes(*replica));
  return out;
}

void WriteLedger::on_confirmed(const replica::RecoveryPlan& printed, const Sighting& before,
                               Certain certain) {
  for (const replica::GroupPlan& plan : printed.groups) {
    if (!plan.kept) continue;
    ConfirmedPlan confirmed{.plan = plan,
                            .reached = printed.reached,
                            .began_us = before.at_us,
                            .ended_us = site_.now_us(),
                            .emptied_disks = before.emptied_disks,
                            .certain = certain};

    for (const NodeId node : printed.reached) {
      const auto applied = before.applied.find({node, plan.kept->history});
      if (applied != before.applied.end() && !was_emptied(node, before.emptied_disks))
        confirmed.spared.insert(applied->second.begin(), applied->second.end());
    }
    plans_.push_back(std::move(confirmed));
  }
}

void WriteLedger::on_founder_gave_way(NodeId founder) {
  SeenHistory& seen = histories_[last_seen_[{founder, 0}]];
  seen.gave_way = seen.membership.members.size() <= 1;
}

// Returns false for a file that its node may rightly delete: one of an unfinished snapshot, of a replica that
// its group has removed, or of a copy that the operator was advised to discard.
bool WriteLedger::holds_for_good(NodeId node, const std::string& path) const {
  const auto has = [&path](std::string_view part) { return path.find(part) != std::string::npos; };
  if (has("/snapshots/") || has("/cut/") || has(".removed/")) return false;
  if (has("/aside/")) return std::ranges::none_of(discarded_, has);

  for (std::size_t group = 1; group < site_.groups(); ++group) {
    const auto seen = last_seen_.find({node, group});
    if (seen != last_seen_.end() && has(site_.directory_of(group) + "/"))
      return histories_.at(seen->second).membership.find(node) != nullptr;
  }
  return true;
}

void WriteLedger::on_losing(const std::vector<NodeId>& nodes) {
  observe();
  check_kept();

  WriteSet lost, elsewhere;
  for (const auto& machine : site_.machines) {
    const auto disk = machine->disk().copy();
    const bool is_lost = std::ranges::count(nodes, machine->id()) > 0;
    if (!is_lost) disk->crash();  // only what is synced counts
    for (const auto& [path, bytes] : disk->files())
      if (is_lost || holds_for_good(machine->id(), path)) add_keys_in(bytes, is_lost ? lost : elsewhere);
  }

  for (const std::size_t number : lost)
    if (!elsewhere.contains(number)) writes_.at(number).disks_lost = true;
}

void WriteLedger::check_kept() {
  WriteSet on_disks;
  for (const auto& machine : site_.machines)
    for (const auto& [path, bytes] : machine->disk().files()) add_keys_in(bytes, on_disks);

  for (std::size_t number = 0; number < writes_.size(); ++number) {
    const Write& write = writes_[number];
    if (write.history != HistoryId{} && !write.disks_lost && !on_disks.contains(number))
      return site_.stage.trace.violate("no only copy is deleted", "no disk has write {} of group {} and {}",
                                       number, write.group, name_of(write.history));
  }
}

// A history that no node was seen to run may have inherited anything.
bool WriteLedger::may_have(HistoryId history, std::size_t number) const {
  const auto seen = histories_.find(history);
  return seen == histories_.end() || !seen->second.complete || seen->second.writes.contains(number);
}

bool WriteLedger::gives_up(const ConfirmedPlan& confirmed, std::size_t number) const {
  const replica::GroupPlan& plan = confirmed.plan;
  const Write& write = writes_[number];
  if (plan.group != write.group || confirmed.spared.contains(number)) return false;

  // The plan names the first entry that each displaced history loses. It cannot know the last, because that
  // history may still be running.
  for (const replica::Loss& loss : plan.kept->losses)
    if (may_have(loss.history, number) && write.at_most.index.value >= loss.from.value) return true;

  // Of the kept history, it gives up what only the unreached nodes have, and what they will acknowledge.
  const HistoryId kept = plan.kept->history;
  if (std::ranges::count(plan.order.gives_up, kept) == 0 || !may_have(kept, number)) return false;
  // A deposed leader's log may end with entries that its successor has replaced, so the term counts first.
  if (plan.order.last && write.at_most <= *plan.order.last) return false;
  const bool names_no_majority = plan.finding == replica::Finding::no_majority && plan.lost_nodes.empty();
  const bool by_reached = std::ranges::count(confirmed.reached, write.acknowledged_by) > 0;
  return !(names_no_majority && by_reached && write.sent_us > confirmed.began_us);
}

bool WriteLedger::is_excused(std::size_t number) const {
  const Write& write = writes_[number];
  return write.disks_lost || histories_.at(write.history).gave_way ||
         std::ranges::any_of(plans_, [&](const ConfirmedPlan& plan) { return gives_up(plan, number); });
}

void WriteLedger::check_announced(std::size_t group, SimNode& serving) {
  const HistoryId history = history_of(serving);
  const std::uint64_t applied_index = applied_index_of(serving);
  const WriteSet applied = applied_writes(serving);

  for (std::size_t number = 0; number < writes_.size(); ++number) {
    const Write& write = writes_[number];
    if (write.group != group || write.history == HistoryId{} || applied.contains(number)) continue;

    // Nothing excuses a history from having its own writes, but this replica may be behind another.
    if (write.history == history ? write.at_most.index.value <= applied_index : !is_excused(number))
      return site_.stage.trace.violate(
          "only announced writes are lost",
          "{} serves group {} without write {}, which {} acknowledged by entry {}", name_of(history), group,
          number, name_of(write.history), write.at_most.index.value);
  }
}

bool WriteLedger::was_emptied(NodeId node, std::size_t since) const {
  return std::ranges::count(emptied_.begin() + static_cast<std::ptrdiff_t>(since), emptied_.end(), node) > 0;
}

// Returns true if a history may have been begun by nodes that could not know of another.
bool WriteLedger::began_blindly(std::size_t group) const {
  bool all_founders_emptied = true;
  for (std::uint64_t id = 1; id <= site_.script().founders; ++id)
    all_founders_emptied = all_founders_emptied && was_emptied(NodeId{id}, 0);
  if (all_founders_emptied) return true;

  const ConfirmedPlan* previous = nullptr;
  for (const ConfirmedPlan& next : plans_) {
    if (next.plan.group != group) continue;
    const ConfirmedPlan* before = std::exchange(previous, &next);
    if (before == nullptr) continue;

    const NodeId witness = before->plan.kept->node;
    const bool informed = before->certain == Certain::yes && before->ended_us < next.began_us &&
                          std::ranges::count(next.reached, witness) > 0 &&
                          !was_emptied(witness, before->emptied_disks);
    if (!informed) return true;
  }
  return false;
}

void WriteLedger::check_no_pause() {
  for (const auto& machine : site_.machines) {
    for (std::size_t group = 0; group < site_.groups(); ++group) {
      SimNode* replica = site_.replica(machine->id(), group);
      const bool stopped =
          replica != nullptr && status_of(*replica).problem == replica::Problem::two_histories;
      if (stopped && !began_blindly(group))
        site_.stage.trace.violate("a group stops only for a history that was begun blindly",
                                  "node {} has stopped group {}", machine->id().value, group);
    }
  }
}

bool WriteLedger::has_survivors(std::size_t group) const {
  return std::ranges::any_of(writes_, [group](const Write& write) {
    return write.group == group && write.history != HistoryId{} && !write.disks_lost;
  });
}

}  // namespace queen::sim
