#include "sim/mixed/state.h"

#include "broker/query/state/state_reads.h"
#include "machine/apply/apply.h"
#include "machine/model/compaction.h"
#include "machine/model/erasures.h"
#include "machine/model/mirrors.h"
#include "machine/verify/check_state.h"
#include "store/schema/tables.h"
#include "store/typed/lookups.h"

namespace queen::sim {
namespace {

using store::Keyspace;

store::ReadView view_of(SimNode& node) {
  return node.broker().queries().state().rows().read();
}

PartitionState read_partition(const store::Store& rows, const PartitionName& where) {
  PartitionState out;
  out.erasure = machine::find_erasure(rows, kDefaultTenant, where.queue, where.partition);
  out.pid = store::pid_of(rows, kDefaultTenant, where.queue, where.partition);
  if (!out.pid) return out;
  const store::Partition row = rows.partition(*out.pid).value();
  out.start = row.log_start;
  out.end = row.last_offset + 1;
  out.ids_start = row.txns_start;
  out.rows_start = row.rows_start;
  out.bytes = row.retained_bytes;
  out.base = store::kBases.get(rows, *out.pid);
  rows.each_cursor(*out.pid, [&](const store::Group& group, const store::CursorRow& cursor) {
    Debt& debt = out.groups[group.name.str()];
    debt.committed = cursor.committed;
    if (cursor.held()) debt.held = cursor.held_offset();
    return true;
  });
  for (const Bytes& key : store::kRedriven.keys_of_partition(rows, *out.pid)) {
    const auto at = store::kRedriven.fields_of(key);
    out.groups[at.group].redriven.insert(at.offset);
  }
  rows.scan(Keyspace::dlq, store::kDlq.prefix(kDefaultTenant, where.queue), {},
            [&](BytesView, BytesView value) {
              const auto head = store::kDlq.row_of<store::DeadLetterHead>(value);
              if (head.pid == out.pid) out.groups[std::string(head.group)].dead[head.offset] |= !head.in_log;
              return true;
            });
  return out;
}

QueueState read_queue(const store::Store& rows, const std::string& name, const QueueState& earlier) {
  QueueState out;
  for (const auto& partition : earlier.partitions)
    out.partitions[partition.first] = read_partition(rows, {name, partition.first});
  out.mirrored = !machine::sinks_mirroring(rows, kDefaultTenant, name).empty() &&
                 machine::sink_row(rows, kDefaultTenant, machine::kErasureSyncKey);
  if (const auto pointer = machine::commit_pointer(rows, kDefaultTenant, name, kMixedSink)) {
    out.pointer_version = pointer->version;
    out.pointer = pointer->version == earlier.pointer_version ? earlier.pointer
                                                              : sink::parse_committed(pointer->value).value();
  }
  const store::Queue* queue = rows.find_queue(kDefaultTenant, name);
  if (queue == nullptr || !queue->row) return out;
  const store::QueueRow& options = *queue->row;
  const std::int64_t unit_us = options.retention_enabled ? kSecondUs : 0;
  out.retention = {options.retention_seconds * unit_us, options.completed_retention_seconds * unit_us,
                   options.read_beyond_retention, options.retention_messages, options.retention_bytes};
  const machine::CleaningPolicy cleaning = machine::cleaning_policy(rows, *queue);
  out.retention.compacts = cleaning.compacts;
  out.retention.lag_us = cleaning.lag_us_min;
  out.retention.tombstone_us = cleaning.tombstone_us;
  out.id = options.uuid;
  out.encrypted = options.encryption_enabled;
  out.purged_before_us = options.purged_before;
  out.bytes = rows.counters(queue->id).retained_bytes;
  out.max_size = options.max_size;
  out.max_dead_letters = options.max_dead_letters;
  out.dead_letter_seconds = options.dead_letter_retention_seconds;
  out.removed_dead_letters = rows.counters(queue->id).removed_dead_letters;
  return out;
}

}  // namespace

NodeState empty_state(const MixedPlan& plan) {
  NodeState out;
  for (const MixedPlan::Queue& queue : plan.queues)
    for (const std::string& partition : queue.partitions) out.queues[queue.name].partitions[partition];
  return out;
}

std::uint64_t applied_index_of(SimNode& node) {
  return machine::applied_index(*view_of(node)).value;
}

NodeState read_state(SimNode& node, const NodeState& earlier) {
  const auto view = view_of(node);
  const store::Store& rows = *view;
  NodeState out;
  out.index = machine::applied_index(rows).value;
  out.time_us = machine::safe_time_us(rows);
  for (const auto& [name, queue] : earlier.queues) out.queues[name] = read_queue(rows, name, queue);
  out.has_timers = rows.rows(Keyspace::timers) > 0;
  out.has_staged = rows.rows(Keyspace::staged) > 0;
  out.redriving = store::kRedrives.count(rows, store::kRedrives.prefix(store::RedriveState::running), 1) > 0;
  return out;
}

void each_stored_text(SimNode& node, FunctionRef<void(std::string_view, BytesView)> visit) {
  const auto view = view_of(node);
  for (const Keyspace table : store::kKeyspaces)
    view->scan_stored(table, [&](BytesView key, BytesView value) {
      visit(store::name_of(table), key);
      visit(store::name_of(table), value);
      return true;
    });
}

std::string inconsistency_of(SimNode& node) {
  FindingList found;
  machine::check_state(*view_of(node), "store", found);
  return found.all.empty() ? "" : found.all.front().what;
}

}  // namespace queen::sim
