#include "machine/commands/deletion.h"

#include <algorithm>

#include "machine/commands/missing_labels.h"
#include "machine/model/system_namespaces.h"
#include "machine/model/tenant_rows.h"
#include "machine/model/topic.h"
#include "machine/model/upgrade.h"
#include "machine/plan/consume/redriven.h"
#include "machine/plan/cycle.h"
#include "machine/plan/producers.h"
#include "machine/plan/remnants.h"

namespace queen::machine::detail {
namespace {

static_assert(kDefaultBounds.deletion_rows <= kDeleteChunkRowsMax);

// For how long a step of a queue's deletion keeps the queue from getting new partitions. The time is limited,
// because the next step never comes if the node that submits the steps stops.
constexpr std::int64_t kClosedUs = 5'000'000;

constexpr std::string_view kGroupDeleted = "the group was deleted before it completed the redriven message";

std::vector<Uuid> dead_letters_of(const View& view, std::string_view tenant, std::string_view queue,
                                  std::size_t limit) {
  std::vector<Uuid> ids;
  store::kDlq.each(view, store::kDlq.prefix(tenant, queue), [&](const store::DlqKey& key) {
    ids.push_back(key.dlq_id);
    return ids.size() < limit;
  });
  return ids;
}

// Sets the KV row of a queue's name in a system namespace, or removes it if there is no value.
void set_row_of_name(Cycle& cycle, const std::string& tenant, std::string_view ns, const std::string& queue,
                     const std::optional<std::string>& value) {
  const auto old = store::kKv.get(cycle.view, {tenant, ns, queue});
  if (old ? value && old->value == *value : !value) return;
  if (!value) return cycle.emit(KvDelete{tenant, std::string(ns), queue});

  store::KvRow row;
  row.value = *value;
  row.version = cycle.allocate_kv_version();
  row.created = row.updated = cycle.now;
  cycle.emit(KvPut{tenant, std::string(ns), queue, std::move(row)});
}

// Records what the next queue of the name inherits from a queue that is being deleted.
void pass_on_to_name(Cycle& cycle, const std::string& tenant, const std::string& queue, bool encrypted) {
  if (!upgrade_complete(cycle.view)) return;
  set_row_of_name(cycle, tenant, kEncryptedNamespace, queue,
                  encrypted ? std::optional<std::string>("true") : std::nullopt);
  set_row_of_name(cycle, tenant, kUnlabeledNamespace, queue,
                  missing_labels_to_keep(cycle.view, tenant, queue));

  // The sink may commit the topic's first rows only after the name has a new queue.
  const auto topic = find_topic(cycle.view, tenant, queue);
  if (topic && topic->declared && !topic->keyed && !sinks_mirroring(cycle.view, tenant, queue).empty())
    set_row_of_name(cycle, tenant, kSinkNamespace, deleted_topic_key(queue), "true");
}

// Returns the first `limit` keys that the purge must remove from a table of tenants.
std::vector<Bytes> keys_to_purge(const View& view, const store::AnyTable& table, std::string_view tenant,
                                 const TenantPurgeCommand& purge, std::size_t limit) {
  if (purge.keeps_rules && table.keyspace == Keyspace::kv) return kv_keys_without_rules(view, tenant, limit);
  return table.keys_of_tenant(view, tenant, limit);
}

bool has_rows_to_purge(const View& view, std::string_view tenant, const TenantPurgeCommand& purge) {
  return std::ranges::any_of(store::kTables, [&](const store::AnyTable& table) {
    return table.owner == store::Owner::tenant && !keys_to_purge(view, table, tenant, purge, 1).empty();
  });
}

// Plans one step of deleting all rows of a tenant. No progress is stored: each step deletes from the first
// table in which the tenant still has rows.
class PurgeStep {
 public:
  PurgeStep(Cycle& cycle, const Command& command, const TenantPurgeCommand& purge)
      : cycle_(cycle), command_(command), purge_(purge) {}

  TenantPurgeOutcome run() {
    out_.found = has_rows_to_purge(cycle_.view, tenant(), purge_);
    if (kPurgedFirst.any([this](const auto& table) { return remove_first(table); })) return out_;
    // Deleted partitions leave rows for garbage collection that do not say which tenant they belong to. To be
    // sure that this tenant's are gone, collect those of all tenants first.
    if (plan(cycle_, command_, GarbageCommand{}).more) return out_;

    remove_first(store::kQuotas);
    // TenantPurge is emitted even if no row is left, because applying it also drops the tenant's metrics
    // history.
    cycle_.emit(TenantPurge{tenant(), static_cast<std::uint32_t>(cycle_.bounds.deletion_rows)});
    out_.done = !has_rows_to_purge(cycle_.view, tenant(), purge_);
    return out_;
  }

 private:
  const std::string& tenant() const { return command_.tenant; }

  // Deletes as many of the tenant's rows in the table as one command may. Returns false if the tenant has
  // none there.
  bool remove_first(const auto& table) {
    const std::size_t limit = table.keyspace == Keyspace::queues ? 1 : cycle_.bounds.deletion_rows.get();
    const std::vector<Bytes> keys = keys_to_purge(cycle_.view, table, tenant(), purge_, limit);
    for (const Bytes& key : keys)
      if (!remove(table.keyspace, table.fields_of(key))) break;
    return !keys.empty();
  }

  // emit() and the overloads of remove() delete one row of the tenant, and return whether the command has
  // room to delete another.
  bool emit(Effect deletion) {
    cycle_.emit(std::move(deletion));
    return true;
  }
  bool remove(Keyspace, const store::TimerKey& key) {
    return emit(TimerDelete{key.tenant, key.queue, key.timer});
  }
  bool remove(Keyspace, const store::KvKey& key) { return emit(KvDelete{key.tenant, key.ns, key.key}); }
  bool remove(Keyspace, const store::SequenceKey& key) { return emit(SequenceSet{key, std::nullopt}); }
  bool remove(Keyspace, const store::ErasureKey& key) { return emit(ErasureSet{key, std::nullopt}); }
  bool remove(Keyspace, const store::RemnantKey& key) { return emit(RemnantSet{key, std::nullopt}); }
  bool remove(Keyspace, const store::QuotaKey& key) {
    return emit(QuotaSet{key.kind, key.tenant, std::nullopt});
  }
  // Deleting a Kafka transactional id also deletes the rows of its open transaction. There may be many, so
  // nothing else is then deleted in this command.
  bool remove(Keyspace, const store::TransactorKey& key) {
    const bool staged = store::kTransactors.get(cycle_.view, key).value().staged.rows > 0;
    return emit(TransactorSet{key, std::nullopt}) && !staged;
  }
  bool remove(Keyspace table, const store::QueueKey& key) {
    if (table == Keyspace::eph_config) return emit(EphemeralConfigDelete{key.tenant, key.queue});
    // List the partitions that the QueueDeleteCommand below may remove. Those that are gone afterwards are
    // counted in the outcome.
    const auto pids =
        partitions_of(cycle_.view, key.tenant, key.queue, 0, ~0ULL, cycle_.bounds.deletion_rows);
    plan(cycle_, command_, QueueDeleteCommand{key.queue, 0});
    for (const Pid pid : pids)
      if (!cycle_.view.partition(pid)) ++out_.partitions;
    return false;
  }

  Cycle& cycle_;
  const Command& command_;
  const TenantPurgeCommand& purge_;
  TenantPurgeOutcome out_;
};

}  // namespace

void prepare_removal(Cycle& cycle, const std::vector<Pid>& pids, Unmirrored unmirrored) {
  std::vector<store::PartitionRow> partitions;
  std::optional<RemnantKeeper> keeper;
  for (const Pid pid : pids) {
    auto row = store::named_partition(cycle.view, pid);
    if (!row) continue;
    cycle.dedup.removed(pid, row->last_offset + 1 - row->rows_start);

    if (!keeper) keeper.emplace(cycle, *cycle.view.find_queue(row->tenant, row->queue));
    if (unmirrored == Unmirrored::keep && keeper->keep_deleted(pid)) continue;
    drop_remnant(cycle, pid);
    partitions.push_back(std::move(*row));
  }
  plan_tombstones(cycle, partitions);
}

std::vector<Pid> partitions_of(const View& view, std::string_view tenant, std::string_view queue,
                               std::uint64_t from, std::uint64_t end, std::size_t limit) {
  std::vector<Pid> pids;
  const store::Queue* found = view.find_queue(tenant, queue);
  if (found == nullptr) return pids;
  store::each_pid(view, found->id, Pid{from}, [&](Pid pid) {
    if (pids.size() == limit || pid.value >= end) return false;
    pids.push_back(pid);
    return true;
  });
  return pids;
}

// A large queue is deleted in steps: dead letters first, then partitions, oldest first. Once the steps reach
// partitions created after the deletion began, the queue takes no new ones, so pushes cannot prolong the
// deletion.
QueueDeleteOutcome plan(Cycle& cycle, const Command& command, const QueueDeleteCommand& body) {
  const auto* row = queue_row(cycle.view, command.tenant, body.queue);
  if (!row) return {.existed = body.pid_end != 0, .done = true, .pid_end = body.pid_end};
  QueueDeleteOutcome out{
      .existed = true, .done = true, .pid_end = body.pid_end == 0 ? cycle.log.next_pid : body.pid_end};

  const std::size_t step = cycle.bounds.deletion_rows;
  const auto dead_letters = dead_letters_of(cycle.view, command.tenant, body.queue, step + 1);
  // Deleting a partition may update an index of each consumer group, so more groups allow fewer partitions
  // per command.
  const std::size_t groups = std::max<std::size_t>(fan_out_of(cycle, command.tenant, body.queue), 1);
  const std::size_t pids_max = std::clamp<std::size_t>(kFanOutMax / groups, 1, step);
  auto pids = partitions_of(cycle.view, command.tenant, body.queue, 0, ~0ULL, pids_max + 1);
  const std::uint64_t queue = store::queue_hash(command.tenant, body.queue);

  if (pids.size() <= pids_max && dead_letters.size() + pids.size() <= step) {
    pass_on_to_name(cycle, command.tenant, body.queue, row->encryption_enabled);
    cycle.hints.reopen(queue);
    prepare_removal(cycle, pids);
    cycle.emit(QueueDelete{command.tenant, body.queue});
    return out;
  }

  out.done = false;
  const std::size_t dead_letter_count = std::min(dead_letters.size(), step);
  for (std::size_t i = 0; i < dead_letter_count; ++i)
    cycle.emit(DlqDelete{command.tenant, body.queue, dead_letters[i]});

  pids.resize(std::min({pids.size(), pids_max, step - dead_letter_count}));
  if (pids.empty()) return out;
  if (pids.back().value >= out.pid_end) cycle.hints.closed_until(queue) = cycle.now + kClosedUs;
  prepare_removal(cycle, pids);
  cycle.emit(GarbageAdd{row->uuid, cycle.now, std::move(pids)});
  return out;
}

// The tables with rows of a consumer group. Deleting a group removes its rows from `groups`, `cursors`,
// `redriven` and `group_rates`. Its dead letters stay, and its redriven messages become dead letters again.
// Offsets that an open Kafka transaction has staged for it end with that transaction.
constexpr store::TableList<store::kGroups, store::kCursors, store::kRedriven, store::kDlqByPos,
                           store::kStaged, store::kGroupRates>
    kTablesOfGroups{};
static_assert(store::handles_all(kTablesOfGroups,
                                 [](const store::AnyTable& table) { return table.has_group; }),
              "decide below what the deletion of a group does to the table");

// Plans one step of deleting a consumer group. Its registration is deleted before its cursors. A pop between
// two steps registers the group again and may resume from a cursor that is about to be deleted.
GroupDeleteOutcome plan(Cycle& cycle, const Command& command, const GroupDeleteCommand& body) {
  GroupDeleteOutcome out;
  if (body.from_pid == 0 && !body.keep_registration) {
    end_pause(cycle, command, {.queue = body.queue, .group = body.group, .partition = std::nullopt});
    const store::GroupKey key{command.tenant, body.queue, body.group};
    if (store::kGroupRates.contains(cycle.view, key)) cycle.emit(GroupRateSet{key, std::nullopt});
    out.registration_deleted = group_row(cycle.view, command.tenant, body.queue, body.group) != nullptr;
    if (out.registration_deleted) cycle.emit(GroupDelete{command.tenant, body.queue, body.group});
  }

  const std::size_t step = cycle.bounds.deletion_rows;
  const auto pids = partitions_of(cycle.view, command.tenant, body.queue, body.from_pid, ~0ULL, step + 1);
  const std::size_t count = std::min(pids.size(), step);
  std::size_t rows_left = step;
  for (std::size_t i = 0; i < count; ++i) {
    const auto cursor = store::cursor_of(cycle.view, pids[i], body.group);
    if (!cursor) continue;
    if (cursor->redrive)
      rows_left -= return_redriven(cycle, command, pids[i], body.group, kGroupDeleted, rows_left);
    if (rows_left == 0) {
      out.resume_from = pids[i].value;
      return out;
    }
    cycle.emit(CursorDelete{pids[i], body.group, store::queue_hash(command.tenant, body.queue)});
    ++out.cursors;
  }
  if (pids.size() > step) out.resume_from = pids[step].value;
  return out;
}

GarbageOutcome plan(Cycle& cycle, const Command&, const GarbageCommand&) {
  const bool more = expire_producers(cycle);

  DeleteChunk chunk;
  chunk.limit = static_cast<std::uint32_t>(cycle.bounds.deletion_rows);
  // Limit how many deleted partitions this command cleans up after. Each has left at least a row or two in
  // the store, so the limit on deleted rows would rarely let it reach more than half that many partitions.
  const std::size_t pids_max = chunk.limit / 2;
  store::kGarbage.each(cycle.view, {}, [&](const store::PidKey& key) {
    chunk.pids.push_back(key.pid);
    return chunk.pids.size() < pids_max;
  });
  if (chunk.pids.empty()) return {more};
  cycle.emit(std::move(chunk));
  return {more || store::kGarbage.count(cycle.view, {}, 1) > 0};
}

TenantPurgeOutcome plan(Cycle& cycle, const Command& command, const TenantPurgeCommand& body) {
  if (!body.dry_run) return PurgeStep(cycle, command, body).run();
  const bool found = has_rows_to_purge(cycle.view, command.tenant, body);
  return {.found = found, .done = !found};
}

}  // namespace queen::machine::detail
