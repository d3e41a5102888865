#include "machine/verify/check_state.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <unordered_map>

#include "machine/model/control_entry.h"
#include "machine/model/effects.h"
#include "machine/model/erasures.h"
#include "machine/model/row_lookup.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/typed/lookups.h"

namespace queen::machine {
namespace {

using namespace detail;

using store::Counter;
using store::CounterScope;

struct Sums {
  std::int64_t dead_letters = 0, retained_bytes = 0, last_push_us = 0;
};
using SumsByQueue = std::map<std::pair<std::string, std::string>, Sums>;  // by tenant and name

// Skips rows that cannot be decoded; the row check reports them.
SumsByQueue sums_of(const View& view) {
  SumsByQueue out;
  view.scan(Keyspace::queues, {}, {}, [&](BytesView key, BytesView) {
    if (const auto name = store::kQueues.parse(key)) out[{name->tenant, name->queue}];
    return true;
  });
  view.scan(Keyspace::dlq, {}, {}, [&](BytesView key, BytesView) {
    if (const auto name = store::kDlq.parse(key)) ++out[{name->tenant, name->queue}].dead_letters;
    return true;
  });
  for (auto pid = view.next_pid(Pid{}); pid; pid = view.next_pid(Pid{pid->value + 1})) {
    const auto partition = view.partition(*pid);
    if (!partition) continue;
    const store::Queue& queue = *view.queue(partition->queue);
    Sums& sums = out[{queue.tenant, queue.name}];
    sums.retained_bytes += partition->retained_bytes;
    sums.last_push_us = std::max(sums.last_push_us, partition->last_created_at);
  }
  return out;
}

class StateCheck {
 public:
  StateCheck(const store::Store& view, const std::string& path, Findings& findings)
      : view_(view), path_(path), findings_(findings) {}

  void run() {
    each(Keyspace::meta, [&](BytesView key, BytesView value) { meta(key, value); });
    each(Keyspace::partitions, [&](BytesView key, BytesView value) { partition(key, value); });
    each(Keyspace::groups, [&](BytesView key, BytesView) { group(key); });
    each(Keyspace::queues, [&](BytesView key, BytesView value) { paused_partitions(key, value); });
    each(Keyspace::cursors, [&](BytesView key, BytesView value) { cursor(key, value); });
    each(Keyspace::redriven, [&](BytesView key, BytesView) { redriven(key); });
    each(Keyspace::erasures, [&](BytesView key, BytesView value) { erasure(key, value); });
    each(Keyspace::redrives, [&](BytesView key, BytesView) { redrive(key); });
    producers();
    append_rows();
    each(Keyspace::dlq, [&](BytesView key, BytesView value) { dead_letter(key, value); });
    each(Keyspace::dlq_by_pos, [&](BytesView key, BytesView value) { dead_letters_at(key, value); });
    each(Keyspace::kv, [&](BytesView key, BytesView value) { kv(key, value); });
    each(Keyspace::kv_expiry, [&](BytesView key, BytesView value) { kv_expiry(key, value); });
    each(Keyspace::timers, [&](BytesView key, BytesView value) { timer(key, value); });
    each(Keyspace::timers_due, [&](BytesView key, BytesView) { timer_due(key); });
    each(Keyspace::traces, [&](BytesView key, BytesView value) { trace(key, value); });
    each(Keyspace::trace_names, [&](BytesView key, BytesView value) { trace_name(key, value); });
    each(Keyspace::trace_expiry, [&](BytesView key, BytesView value) { trace_expiry(key, value); });
    each(Keyspace::streams_queries, [&](BytesView key, BytesView) { streams_query(key); });
    each(Keyspace::streams_state, [&](BytesView key, BytesView) { streams_state(key); });
    for (const auto& [queue, sums] : sums_of(view_)) counters(queue.first, queue.second, sums);
    for (const std::string& difference : view_.check_indexes())
      findings_.add(finding_of("store index: " + difference));
  }

 private:
  template <class Each>
  void each(Keyspace keyspace, Each one) {
    view_.scan_stored(keyspace, [&](BytesView key, BytesView value) {
      keyspace_ = keyspace;
      one(key, value);
      return true;
    });
  }

  Finding finding_of(std::string what) const {
    Finding finding;
    finding.kind = FindingKind::consistency;
    finding.path = path_;
    finding.what = std::move(what);
    return finding;
  }

  void report(BytesView key, std::string_view what) {
    Finding finding = finding_of(
        fmt::format("store keyspace {}, key {}: {}", name_of(keyspace_), store::describe_key(key), what));
    finding.keyspace = std::string(name_of(keyspace_));
    finding.key = Bytes(key);
    findings_.add(std::move(finding));
  }
  void expect(bool holds, BytesView key, std::string_view what) {
    if (!holds) report(key, what);
  }

  bool has(Keyspace keyspace, BytesView key) const { return view_.find(keyspace, key).has_value(); }
  bool is_garbage(Pid pid) const { return has(Keyspace::garbage, store::kGarbage.key(pid)); }
  std::optional<store::PartitionRow> partition_of(Pid pid) const {
    return store::named_partition(view_, pid);
  }

  void term_starts(BytesView key) {
    const auto starts = applied_terms(view_);
    const auto index = meta_number(view_, store::kMetaAppliedIndex, 0);
    const auto term = meta_number(view_, store::kMetaAppliedTerm, 0);
    if (!starts || starts->empty() || !index || !term) return;
    const TermStart& last = starts->back();
    expect(last.first.value <= *index && (*term == 0 || last.term == *term), key,
           fmt::format("the last term is {} from entry {}, but entry {} of term {} was applied last",
                       last.term, last.first.value, *index, *term));
  }

  void meta(BytesView key, BytesView value) {
    if (key == store::kMetaTermStarts) return term_starts(key);
    const auto number = store::decode_meta_u64(value);
    if (!number) return;
    if (key == store::kMetaNextPid) next_pid_ = *number;
    if (key == store::kMetaKvVersionNext) kv_version_next_ = *number;
    if (key == store::kMetaMaxCreatedAtUs) max_created_at_us_ = static_cast<std::int64_t>(*number);
  }

  void partition(BytesView key, BytesView value) {
    const auto pid = store::kPartitions.parse_last(key);
    const auto row = store::PartitionRow::decode(value);
    if (!pid || !row || is_garbage(*pid)) return;
    expect(pid->value < next_pid_, key, fmt::format("the pid is not below next_pid {}", next_pid_));
    const std::int64_t end = row->last_offset + 1;
    expect(row->last_offset >= -1 && 0 <= row->txns_start && row->txns_start <= row->log_start &&
               row->log_start <= end && row->txns_start <= row->rows_start && row->rows_start <= end,
           key,
           fmt::format("last_offset {}, log_start {}, txns_start {} and rows_start {} contradict each other",
                       row->last_offset, row->log_start, row->txns_start, row->rows_start));
    expect(row->last_created_at <= max_created_at_us_, key,
           fmt::format("its newest message has timestamp {}, later than max_created_at_us {}",
                       row->last_created_at, max_created_at_us_));
    expect(has(Keyspace::queues, store::kQueues.key(row->tenant, row->queue)), key,
           "its queue does not exist");
  }

  void group(BytesView key) {
    const auto name = store::kGroups.parse(key);
    if (!name) return;
    expect(has(Keyspace::queues, store::kQueues.key(name->tenant, name->queue)), key,
           "its queue does not exist");
  }

  // A deletion of the queue removes its partitions before its row, so a paused one may be gone.
  void paused_partitions(BytesView key, BytesView value) {
    const auto name = store::kQueues.parse(key);
    const auto row = store::QueueRow::decode(value);
    if (!name || !row) return;
    for (const store::PartitionPause& paused : row->pauses.partitions)
      if (const auto partition = partition_of(paused.pid))
        expect(partition->tenant == name->tenant && partition->queue == name->queue, key,
               fmt::format("it pauses partition {} of another queue", paused.pid.value));
  }

  void cursor(BytesView key, BytesView value) {
    const auto name = store::kCursors.parse(key);
    if (!name || is_garbage(name->pid)) return;
    expect(view_.partition(name->pid).has_value(), key, "its partition does not exist");
    const auto row = store::CursorRow::decode(value);
    if (!row || !row->redrive) return;
    const std::size_t rows =
        count_rows(view_, Keyspace::redriven, store::kRedriven.prefix(name->pid, name->group));
    expect(rows > 0 && rows == row->redrive->waiting, key,
           fmt::format("it counts {} redriven messages, but there are {}", row->redrive->waiting, rows));
    if (!row->on_redriven()) return;
    for (const std::int64_t offset :
         {row->redrive->head, row->worker ? row->redrive->batch_end : row->redrive->head})
      expect(has(Keyspace::redriven, store::kRedriven.key(name->pid, name->group, offset)), key,
             fmt::format("it delivers offset {}, which is not redriven", offset));
    expect(!row->worker || row->batch_end == row->committed, key,
           "it leases both redriven and unread messages");
  }

  void redriven(BytesView key) {
    const auto name = store::kRedriven.parse(key);
    if (!name || is_garbage(name->pid)) return;
    const auto partition = view_.partition(name->pid);
    if (!partition || name->offset > partition->last_offset) return report(key, "its message does not exist");
    const auto row = store::cursor_of(view_, name->pid, name->group);
    expect(row && row->redrive, key, "no cursor counts it, so it will not be delivered");
  }

  void erasure(BytesView key, BytesView value) {
    const auto name = store::kErasures.parse(key);
    const auto row = store::ErasureRow::decode(value);
    if (name && row)
      expect(name->stage == row->stage() && name->partition_hash == erasure_hash(row->partition), key,
             "its key does not match its row");
  }

  void redrive(BytesView key) {
    if (const auto name = store::kRedrives.parse(key))
      expect(has(Keyspace::queues, store::kQueues.key(name->tenant, name->queue)), key,
             "its queue does not exist");
  }

  template <class Row>
  void expiring_rows(Keyspace table) {
    each(table, [&](BytesView key, BytesView value) {
      if (const auto row = Row::decode(value))
        expect(has(Keyspace::producer_expiry, store::kProducerExpiry.key(table, row->expires_at, key)), key,
               "producer_expiry has no row for it");
    });
    each(Keyspace::producer_expiry, [&](BytesView key, BytesView) {
      const auto due = store::kProducerExpiry.parse(key);
      if (!due || due->table != table) return;
      if (const auto row = read_row<Row>(view_, table, due->key))
        expect(*row && (*row)->expires_at == due->expires_at, key,
               "its row does not exist, or has a different expiry");
    });
  }

  void producers() {
    each(Keyspace::topics, [&](BytesView key, BytesView) {
      expect(has(Keyspace::queues, key), key, "its queue does not exist");
    });
    expiring_rows<store::SequenceRow>(Keyspace::sequences);
    expiring_rows<store::TransactorRow>(Keyspace::transactors);
    std::set<Bytes, std::less<>> owned;
    each(Keyspace::transactors, [&](BytesView key, BytesView value) {
      const auto name = store::kTransactors.parse(key);
      const auto row = store::TransactorRow::decode(value);
      if (!name || !row) return;
      const std::vector<Bytes> staged = staged_keys_of(view_, name->tenant, *row);
      expect(staged.size() == row->staged.rows, key, "its number of staged rows is wrong");
      owned.insert(staged.begin(), staged.end());
    });
    each(Keyspace::staged,
         [&](BytesView key, BytesView) { expect(owned.contains(key), key, "it belongs to no transaction"); });
  }

  // Checks that each partition's append rows are contiguous from rows_start to last_offset.
  void append_rows() {
    std::optional<Pid> pid;
    std::optional<store::PartitionRow> row;
    std::int64_t next = 0;
    std::unordered_map<std::uint64_t, std::int64_t> ends;
    each(Keyspace::txns, [&](BytesView key, BytesView value) {
      const auto name = store::kTxns.parse(key);
      const auto append = store::AppendRowView::decode(value);
      if (!name || !append) return;
      if (pid != name->pid) {
        pid = name->pid;
        row = is_garbage(*pid) ? std::nullopt : partition_of(*pid);
        if (!row && !is_garbage(*pid)) report(key, "its partition does not exist");
        // The first row may start below rows_start.
        if (row && name->base_offset > row->rows_start)
          report(key, fmt::format("append rows begin here, rows_start is {}", row->rows_start));
        next = name->base_offset;
      }
      if (!row) return;
      expect(name->base_offset == next, key, fmt::format("the append row before it ends at {}", next));
      expect(append->end >= name->base_offset && append->end <= row->last_offset &&
                 append->count() == static_cast<std::uint64_t>(append->end - name->base_offset + 1),
             key,
             fmt::format("it ends at {} with {} hashes, the partition at {}", append->end, append->count(),
                         row->last_offset));
      next = append->end + 1;
      ends[pid->value] = next;
    });
    each(Keyspace::partitions, [&](BytesView key, BytesView value) {
      const auto name = store::kPartitions.parse_last(key);
      const auto partition = store::PartitionRow::decode(value);
      if (!name || !partition || is_garbage(*name) || partition->rows_start > partition->last_offset) return;
      const auto found = ends.find(name->value);
      expect(found != ends.end() && found->second == partition->last_offset + 1, key,
             fmt::format("its append rows end before its last offset {}", partition->last_offset));
    });
  }

  void dead_letter(BytesView key, BytesView value) {
    const auto name = store::kDlq.parse(key);
    const auto row = store::DeadLetterRow::decode(value);
    if (!name || !row) return;
    if (row->in_log) {
      const auto partition = partition_of(row->pid);
      expect(partition && partition->tenant == name->tenant && partition->queue == name->queue &&
                 row->offset <= partition->last_offset,
             key, "its message is not in a partition of its queue");
    }
    if (is_garbage(row->pid)) return;
    const auto ids = view_.get(Keyspace::dlq_by_pos, store::kDlqByPos.key(row->pid, row->group, row->offset));
    const auto list = ids ? store::decode_uuids_row(*ids) : Result<std::vector<Uuid>>(std::vector<Uuid>{});
    expect(!list || std::ranges::find(*list, name->dlq_id) != list->end(), key,
           "dlq_by_pos has no entry for it");
  }

  void dead_letters_at(BytesView key, BytesView value) {
    const auto name = store::kDlqByPos.parse(key);
    const auto ids = store::decode_uuids_row(value);
    if (!name || !ids || is_garbage(name->pid)) return;
    const auto row = partition_of(name->pid);
    if (!row) return;  // a dead letter can outlive its partition
    for (const Uuid& id : *ids)
      expect(has(Keyspace::dlq, store::kDlq.key(row->tenant, row->queue, id)), key,
             fmt::format("dead letter {} does not exist", id.str()));
  }

  void kv(BytesView key, BytesView value) {
    const auto row = store::KvRow::decode(value);
    if (!row) return;
    expect(row->version < kv_version_next_, key,
           fmt::format("version {} is not below kv_version_next {}", row->version, kv_version_next_));
    if (!row->expires_at) return;
    const auto found = view_.get(Keyspace::kv_expiry, store::kKvExpiry.key(*row->expires_at, row->version));
    expect(found && *found == store::encode_bytes_row(key), key, "kv_expiry has no entry for it");
  }

  void kv_expiry(BytesView key, BytesView value) {
    const auto name = store::kKvExpiry.parse(key);
    const auto target = store::decode_bytes_row(value);
    if (!name || !target) return;
    const auto row = read_row<store::KvRow>(view_, Keyspace::kv, *target);
    if (!row) return;
    expect(*row && (*row)->version == name->version && (*row)->expires_at == name->expires_at, key,
           "the KV row it refers to does not exist, or has a different expiry");
  }

  void timer(BytesView key, BytesView value) {
    const auto name = store::kTimers.parse(key);
    const auto row = store::TimerRow::decode(value);
    if (!name || !row) return;
    expect(
        has(Keyspace::timers_due, store::kTimersDue.key(row->due(), name->tenant, name->queue, name->timer)),
        key, "timers_due has no row for it");
  }

  void timer_due(BytesView key) {
    const auto name = store::kTimersDue.parse(key);
    if (!name) return;
    const auto& [due, tenant, queue, timer] = *name;
    const auto row =
        read_row<store::TimerRow>(view_, Keyspace::timers, store::kTimers.key(tenant, queue, timer));
    if (!row) return;
    expect(*row && (*row)->due() == due, key, "the timer does not exist, or has a different due time");
  }

  void trace(BytesView key, BytesView value) {
    const auto name = store::kTraces.parse(key);
    const auto row = store::TraceRow::decode(value);
    if (!name || !row) return;
    const auto refers_to_key = [&](Keyspace keyspace, const Bytes& target) {
      const auto found = view_.get(keyspace, target);
      return found && *found == store::encode_bytes_row(key);
    };
    expect(refers_to_key(Keyspace::trace_expiry, store::kTraceExpiry.key(row->created_at, row->id)), key,
           "trace_expiry has no entry for it");
    for (const std::string& one : row->names)
      expect(refers_to_key(Keyspace::trace_names,
                           store::kTraceNames.key(name->tenant, one, row->created_at, row->id)),
             key, fmt::format("trace_names has no entry for it under {}", one));
  }

  // Returns the event that a `trace_names` or `trace_expiry` row refers to.
  std::optional<store::TraceRow> trace_at(BytesView value) const {
    const auto target = store::decode_bytes_row(value);
    if (!target) return std::nullopt;
    const auto row = read_row<store::TraceRow>(view_, Keyspace::traces, *target);
    return row ? *row : std::nullopt;
  }

  void trace_name(BytesView key, BytesView value) {
    const auto name = store::kTraceNames.parse(key);
    if (!name) return;
    const auto row = trace_at(value);
    expect(row && row->id == name->id && row->created_at == name->created_at &&
               std::ranges::find(row->names, name->name) != row->names.end(),
           key, "the trace it refers to does not exist, or does not have this name");
  }

  void trace_expiry(BytesView key, BytesView value) {
    const auto name = store::kTraceExpiry.parse(key);
    if (!name) return;
    const auto row = trace_at(value);
    expect(row && row->id == name->id && row->created_at == name->created_at, key,
           "the trace it refers to does not exist, or was stored at another time");
  }

  void streams_query(BytesView key) {
    if (const auto name = store::kStreamsQueries.parse(key)) streams_tenants_[name->query_id] = name->tenant;
  }

  void streams_state(BytesView key) {
    const auto name = store::kStreamsState.parse(key);
    if (!name || is_garbage(name->pid)) return;
    const auto query = streams_tenants_.find(name->query_id);
    if (query == streams_tenants_.end()) return report(key, "its query does not exist");
    const auto partition = partition_of(name->pid);
    expect(partition && partition->tenant == query->second, key,
           "its partition does not exist or belongs to another tenant");
  }

  // Consumer statistics are computed from cursors and have no counters.
  void counters(std::string_view tenant, std::string_view name, const Sums& sums) {
    keyspace_ = Keyspace::counters;
    const store::Queue* queue = view_.find_queue(tenant, name);
    const store::QueueCounters counted =
        queue != nullptr ? view_.counters(queue->id) : store::QueueCounters{};
    const auto key = [&](Counter counter) {
      return store::kCounters.key(CounterScope::queue, store::counter_id(tenant, name), counter);
    };
    expect(counted.dead_letters == sums.dead_letters, key(Counter::dlq_count),
           fmt::format("the counter is {} but there are {} dead letters", counted.dead_letters,
                       sums.dead_letters));
    expect(counted.retained_bytes == sums.retained_bytes, key(Counter::retained_bytes),
           fmt::format("the counter is {} but the partitions retain {} bytes", counted.retained_bytes,
                       sums.retained_bytes));
    // The counter may be later if the most recently written partition was deleted.
    expect(counted.last_push_us >= sums.last_push_us, key(Counter::last_push_us),
           fmt::format("the last push time is {} but a partition was written at {}", counted.last_push_us,
                       sums.last_push_us));
  }

  const store::Store& view_;
  const std::string& path_;
  Findings& findings_;
  Keyspace keyspace_ = Keyspace::meta;
  std::map<Uuid, std::string> streams_tenants_;  // by query
  std::uint64_t next_pid_ = 1, kv_version_next_ = 1;
  std::int64_t max_created_at_us_ = 0;
};

}  // namespace

void check_state(const store::Store& rows, const std::string& path, Findings& findings) {
  StateCheck(rows, path, findings).run();
}

}  // namespace queen::machine
