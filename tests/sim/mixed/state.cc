#include "sim/mixed/state.h"

#include "base/invariant.h"
#include "json/pointer.h"
#include "machine/apply/apply.h"
#include "machine/model/compaction.h"
#include "machine/model/erasures.h"
#include "machine/model/mirrors.h"
#include "machine/model/row_lookup.h"
#include "machine/model/topic.h"
#include "machine/model/upgrade.h"
#include "machine/verify/check_state.h"
#include "query/state/state_reads.h"
#include "sink_format/columns_row.h"
#include "store/schema/tables.h"
#include "store/typed/lookups.h"

namespace queen::sim {
namespace {

using store::Keyspace;

store::ReadView view_of(SimNode& node) {
  return node.broker().queries().state().rows().read();
}

void read_debts(const store::Store& rows, const std::string& queue, PartitionState& out) {
  rows.each_cursor(*out.pid, [&](const store::Group& group, const store::CursorRow& cursor) {
    Debt& debt = out.groups[group.name.str()];
    debt.has_cursor = true;
    debt.committed = cursor.committed;
    if (cursor.held()) debt.held = cursor.held_offset();
    return true;
  });

  for (const Bytes& key : store::kRedriven.keys_of_partition(rows, *out.pid)) {
    const auto at = store::kRedriven.fields_of(key);
    out.groups[at.group].redriven.insert(at.offset);
  }

  rows.scan(Keyspace::dlq, store::kDlq.prefix(kDefaultTenant, queue), {},
            [&](BytesView key, BytesView value) {
              const auto head = store::kDlq.row_of<store::DeadLetterHead>(value);
              if (head.pid != out.pid) return true;
              const std::string group(head.group);
              out.groups[group].dead[head.offset] |= !head.in_log;
              out.dead_letters.push_back({store::kDlq.parse_last(key).value(), group, head.offset});
              return true;
            });
}

PartitionState read_partition(const store::Store& rows, const PartitionName& where) {
  PartitionState out;
  out.pid = store::pid_of(rows, kDefaultTenant, where.queue, where.partition);
  if (out.pid) {
    const store::Partition row = rows.partition(*out.pid).value();
    out.created_us = row.created_at;
    out.start = row.log_start;
    out.end = row.last_offset + 1;
    out.ids_start = row.txns_start;
    out.rows_start = row.rows_start;
    out.bytes = row.retained_bytes;
    out.base = store::kBases.get(rows, *out.pid);
    read_debts(rows, where.queue, out);
  }

  out.erasure = machine::find_erasure(rows, kDefaultTenant, where.queue, where.partition);
  if (out.erasure && out.erasure->partition_created_at != out.created_us) out.erasure->end_offset = 0;
  return out;
}

// The row of a tree must exist as long as a pointer names it.
sink::Committed parse_pointer(const store::Store& rows, const std::string& queue, std::string_view value,
                              const crypto::PayloadCipher* cipher) {
  sink::Committed pointer = sink::parse_committed(value).value();
  if (!pointer.columns.is_tree()) return pointer;

  const std::string key = sink::tree_key(kMixedSink, queue, pointer.columns.revision);
  const auto tree = machine::sink_row(rows, kDefaultTenant, key);
  const Status loaded =
      pointer.load_tree(tree ? sink::open_tree_row(cipher, kDefaultTenant, tree->value).value_or("") : "");
  INVARIANT(loaded.has_value(), "window {} of {}: {}", pointer.k, queue, loaded.error().what);
  return pointer;
}

// Windows and maintenance have different intents, which share this member.
std::int64_t tree_of_intent(std::string_view intent) {
  const auto tree = value_at_pointer(intent, std::array{std::string("tree")});
  return tree ? integer_of(*tree).value_or(0) : 0;
}

void read_latest(const store::Store& rows, const std::string& queue, const LakeState& earlier,
                 LakeState& out) {
  const auto row_at = [&](const std::string& key) { return machine::sink_row(rows, kDefaultTenant, key); };
  if (const auto request = row_at(latest::request_key(queue)))
    out.latest_request = latest::parse_request(request->value).value();
  if (const auto pointer = row_at(latest::pointer_key(kMixedSink, queue))) {
    out.latest_version = pointer->version;
    out.latest = pointer->version == earlier.latest_version ? earlier.latest
                                                            : latest::parse_pointer(pointer->value).value();
  }
  if (!out.latest_request) return;

  if (const auto policy = row_at(sink::table_policy_key(queue)))
    out.dropped_before = sink::parse_table_policy(policy->value).value().drop_before;
  if (const auto row = row_at(sink::lease_key(kMixedSink, queue))) {
    const sink::LeaseRow lease = sink::parse_lease_row(row->value).value();
    out.owner = fmt::format("{} {}", lease.instance, lease.incarnation);
  }
}

LakeState read_lake(const store::Store& rows, const std::string& queue, const LakeState& earlier,
                    const crypto::PayloadCipher* cipher) {
  const auto row_at = [&](const std::string& key) { return machine::sink_row(rows, kDefaultTenant, key); };
  LakeState out;
  out.mirrored = !machine::sinks_mirroring(rows, kDefaultTenant, queue).empty() &&
                 machine::sink_row(rows, kDefaultTenant, machine::kErasureSyncKey);
  out.has_remnants = store::kRemnantTotals.contains(rows, {kDefaultTenant, queue});
  if (!out.mirrored) return out;

  if (const auto pointer = machine::commit_pointer(rows, kDefaultTenant, queue, kMixedSink)) {
    out.pointer_version = pointer->version;
    out.pointer = pointer->version == earlier.pointer_version
                      ? earlier.pointer
                      : parse_pointer(rows, queue, pointer->value, cipher);
  }
  if (const auto intent = row_at(sink::intent_key(kMixedSink, queue))) {
    out.intent_version = intent->version;
    out.intent_tree =
        intent->version == earlier.intent_version ? earlier.intent_tree : tree_of_intent(intent->value);
  }

  for (const sink::Loss kind : {sink::Loss::removed, sink::Loss::skipped})
    if (const auto total = row_at(sink::loss_total_key(kMixedSink, queue, kind)))
      out.records_lost += sink::parse_loss_count(total->value).value().records;
  out.has_unknown_loss = row_at(sink::unknown_loss_key(kMixedSink, queue)).has_value();
  out.continuation_asked = row_at(sink::continue_key(kMixedSink, queue)).has_value();
  read_latest(rows, queue, earlier, out);
  return out;
}

QueueKind kind_of(const machine::Topic& topic) {
  if (!topic.declared) return QueueKind::native;
  return topic.keyed ? QueueKind::keyed : QueueKind::numbered;
}

QueueState read_queue(const store::Store& rows, const std::string& name, const QueueState& earlier,
                      const crypto::PayloadCipher* cipher) {
  QueueState out;
  static_cast<LakeState&>(out) = read_lake(rows, name, earlier, cipher);
  for (const auto& partition : earlier.partitions)
    out.partitions[partition.first] = read_partition(rows, {name, partition.first});
  const store::Queue* queue = rows.find_queue(kDefaultTenant, name);
  if (queue == nullptr || !queue->row) return out;

  const machine::Topic topic = machine::find_topic(rows, kDefaultTenant, name).value();
  out.kind = kind_of(topic);
  out.kafka_partitions = topic.keyed ? 0 : topic.partitions;
  out.options = *queue->row;
  out.counters = rows.counters(queue->id);
  const machine::CleaningPolicy cleaning = machine::cleaning_policy(rows, *queue);
  out.retention = with_options(
      {.compacts = cleaning.compacts, .lag_us = cleaning.lag_us_min, .tombstone_us = cleaning.tombstone_us},
      out.options);

  for (const char* group_name : kGroups) {
    const store::Group* group = rows.find_group(queue->id, group_name);
    if (group == nullptr || !group->row) continue;
    out.groups[group_name] = {.commits_offsets = group->commits_offsets(),
                              .conflates = group->row->conflation,
                              .start_us = store::subscription_start_us(*group->row)};
  }
  return out;
}

}  // namespace

RetentionRules with_options(RetentionRules rules, const store::QueueRow& options) {
  constexpr std::int64_t kHoldSecondsByDefault = 604'800;
  const std::int64_t unit_us = options.retention_enabled ? kSecondUs : 0;
  rules.all_us = options.retention_seconds * unit_us;
  rules.completed_us = options.completed_retention_seconds * unit_us;
  rules.history = options.read_beyond_retention;
  rules.messages = options.retention_messages;
  rules.bytes = options.retention_bytes;
  rules.wait_us = options.max_wait_time_seconds * kSecondUs;

  const std::int64_t hold_seconds = options.retention_sink_hold_max_seconds;
  rules.held = !options.retention_sink_hold.empty();
  rules.hold_us = (hold_seconds > 0 ? hold_seconds : kHoldSecondsByDefault) * kSecondUs;
  return rules;
}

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
  for (const auto& [name, queue] : earlier.queues)
    out.queues[name] = read_queue(rows, name, queue, node.cipher());
  out.upgraded = machine::upgrade_complete(rows);
  store::kTimers.each(rows, {}, [&out](const store::TimerKey& key) {
    out.has_timers = !key.queue.starts_with(kScheduledPrefix);
    return !out.has_timers;
  });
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
