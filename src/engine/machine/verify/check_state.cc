#include "machine/verify/check_state.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <unordered_map>

#include "machine/model/control_entry.h"
#include "machine/model/erasures.h"
#include "machine/model/row_lookup.h"
#include "store/typed/lookups.h"

namespace queen::machine {
namespace {

using namespace detail;

using store::Counter;
using store::CounterScope;

struct Sums {
  std::int64_t dead_letters = 0, retained_bytes = 0, last_push_us = 0;
};
// Totals recomputed from the rows of each queue, by tenant and queue name.
using SumsByQueue = std::map<std::pair<std::string, std::string>, Sums>;

// Recomputes each queue's number of dead letters, retained bytes and last push time from the rows. Skips keys
// that cannot be parsed, which store::check_row() reports.
SumsByQueue sums_of(const View& view) {
  SumsByQueue out;
  store::kQueues.each(view, {}, [&](const store::Stored<store::QueueKey, store::QueueRow>& row) {
    if (const auto name = store::kQueues.parse(row.encoded_key)) out[{name->tenant, name->queue}];
  });
  store::kDlq.each(view, {}, [&](const store::Stored<store::DlqKey, store::DeadLetterRow>& row) {
    if (const auto name = store::kDlq.parse(row.encoded_key)) ++out[{name->tenant, name->queue}].dead_letters;
  });

  for (auto pid = view.next_pid(Pid{}); pid; pid = view.next_pid(Pid{pid->value + 1})) {
    const auto partition = view.partition(*pid);
    if (!partition) continue;
    const store::Queue& queue = *view.queue(partition->queue);
    Sums& sums = out[{queue.tenant, queue.name}];
    sums.retained_bytes += partition->retained_bytes;
    if (const auto base = store::kBases.try_get(view, *pid); base && *base)
      sums.retained_bytes += (*base)->blocks.bytes;
    sums.last_push_us = std::max(sums.last_push_us, partition->last_created_at);
  }
  return out;
}

class StateCheck {
 public:
  StateCheck(const store::Store& view, const std::string& path, Findings& findings)
      : view_(view), path_(path), findings_(findings) {}

  void run() {
    each_stored(Keyspace::meta, [&](BytesView key, BytesView value) { meta(key, value); });
    for (const store::AnyTable& table : store::kTables) owners(table);

    each(store::kPartitions, &StateCheck::partition);
    each(store::kQueues, &StateCheck::paused_partitions);
    each(store::kCursors, &StateCheck::cursor);
    each(store::kRedriven, &StateCheck::redriven);
    each(store::kErasures, &StateCheck::erasure);
    each(store::kBases, &StateCheck::base);
    each(store::kBaseOwners, &StateCheck::base_owner);
    each(store::kTimeIndex, &StateCheck::time_range);
    remnants();
    producers();
    append_rows();

    each(store::kDlq, &StateCheck::dead_letter);
    each(store::kDlqByPos, &StateCheck::dead_letters_at);
    each(store::kKv, &StateCheck::kv);
    each(store::kKvExpiry, &StateCheck::kv_expiry);
    each(store::kTimers, &StateCheck::timer);
    each(store::kTimersDue, &StateCheck::timer_due);
    each(store::kTraces, &StateCheck::trace);
    each(store::kTraceNames, &StateCheck::trace_name);
    each(store::kTraceExpiry, &StateCheck::trace_expiry);
    each(store::kStreamsQueries, &StateCheck::streams_query);
    each(store::kStreamsState, &StateCheck::streams_state);

    for (const auto& [queue, sums] : sums_of(view_)) counters(queue.first, queue.second, sums);
    for (const std::string& difference : view_.check_indexes())
      findings_.add(finding_of("store index: " + difference));
  }

 private:
  // Calls `check` for each row of the table. During the call, report() and expect() attribute their findings
  // to that row.
  void each_stored(Keyspace keyspace, FunctionRef<void(BytesView key, BytesView value)> check) {
    view_.scan_stored(keyspace, [&](BytesView key, BytesView value) {
      keyspace_ = keyspace;
      key_ = key;
      check(key, value);
      return true;
    });
  }
  // Calls `check`, a lambda or a method, with the decoded key and row of each row of the table. Skips rows
  // that do not decode, which store::check_row() reports.
  void each(const auto& table, auto check) {
    each_stored(table.keyspace, [&](BytesView key, BytesView value) {
      const auto name = table.parse(key);
      const auto row = table.decode(value);
      if (!name || !row) return;
      if constexpr (std::is_member_function_pointer_v<decltype(check)>)
        (this->*check)(*name, *row);
      else
        check(*name, *row);
    });
  }

  Finding finding_of(std::string what) const {
    Finding finding;
    finding.kind = FindingKind::consistency;
    finding.path = path_;
    finding.what = std::move(what);
    return finding;
  }

  void report(std::string_view what) {
    Finding finding = finding_of(
        fmt::format("store keyspace {}, key {}: {}", name_of(keyspace_), store::describe_key(key_), what));
    finding.keyspace = std::string(name_of(keyspace_));
    finding.key = key_;
    findings_.add(std::move(finding));
  }
  void expect(bool holds, std::string_view what) {
    if (!holds) report(what);
  }

  // Returns whether the secondary index `index` maps the key `at` to the key of the row being checked.
  template <class Index>
  bool refers_here(const Index& index, const store::KeyOf<typename Index::KeyType>& at) const {
    return index.find(view_, at) == index.encode(key_);
  }
  bool is_garbage(Pid pid) const { return store::kGarbage.contains(view_, pid); }

  // Checks that the queue or partition that owns each row exists. A dead letter can outlive its partition.
  void owners(const store::AnyTable& table) {
    const bool of_partition =
        table.owner == store::Owner::partition && table.keyspace != Keyspace::dlq_by_pos;
    if (!table.ordered() || (!of_partition && table.owner != store::Owner::queue)) return;
    each_stored(table.keyspace, [&](BytesView key, BytesView) {
      store::KeyReader owner(key.substr(std::min(table.owner_field.offset, key.size())));
      if (of_partition) {
        const Pid pid{owner.u64()};
        return expect(view_.partition(pid) || is_garbage(pid), "its partition does not exist");
      }
      store::QueueKey queue;
      owner.read(queue.tenant);
      owner.read(queue.queue);
      expect(store::kQueues.contains(view_, queue), "its queue does not exist");
    });
  }

  void time_range(const store::TimeRangeKey& key, const store::TimeRange& range) {
    const auto partition = view_.partition(key.pid);
    expect(key.first == range.first, "it begins at another offset than its key");
    expect(!partition || range.end <= partition->last_offset + 1, "it ends after its partition");
  }

  void term_starts() {
    const auto starts = applied_terms(view_);
    const auto index = meta_number(view_, store::kMetaAppliedIndex, 0);
    const auto term = meta_number(view_, store::kMetaAppliedTerm, 0);
    if (!starts || starts->empty() || !index || !term) return;
    const TermStart& last = starts->back();
    expect(last.first.value <= *index && (*term == 0 || last.term == *term),
           fmt::format("the last term is {} from entry {}, but entry {} of term {} was applied last",
                       last.term, last.first.value, *index, *term));
  }

  void meta(BytesView key, BytesView value) {
    if (key == store::kMetaTermStarts) return term_starts();
    const auto number = store::decode_meta_u64(value);
    if (!number) return;
    if (key == store::kMetaNextPid) next_pid_ = *number;
    if (key == store::kMetaKvVersionNext) kv_version_next_ = *number;
    if (key == store::kMetaMaxCreatedAtUs) max_created_at_us_ = static_cast<std::int64_t>(*number);
  }

  void partition(const store::PidKey& name, const store::PartitionRow& row) {
    if (is_garbage(name.pid)) return;
    expect(name.pid.value < next_pid_, fmt::format("the pid is not below next_pid {}", next_pid_));
    const std::int64_t end = row.last_offset + 1;
    expect(row.last_offset >= -1 && 0 <= row.txns_start && row.txns_start <= row.log_start &&
               row.log_start <= end && row.txns_start <= row.rows_start && row.rows_start <= end,
           fmt::format("last_offset {}, log_start {}, txns_start {} and rows_start {} contradict each other",
                       row.last_offset, row.log_start, row.txns_start, row.rows_start));
    expect(row.last_created_at <= max_created_at_us_,
           fmt::format("its newest message has timestamp {}, later than max_created_at_us {}",
                       row.last_created_at, max_created_at_us_));
    expect(store::kQueues.contains(view_, {row.tenant, row.queue}), "its queue does not exist");
  }

  // Checks that the partitions that a queue has paused belong to it. They need not exist, because deleting a
  // queue removes its partitions before its row.
  void paused_partitions(const store::QueueKey& name, const store::QueueRow& row) {
    for (const store::PartitionPause& paused : row.pauses.partitions)
      if (const auto partition = store::named_partition(view_, paused.pid))
        expect(partition->tenant == name.tenant && partition->queue == name.queue,
               fmt::format("it pauses partition {} of another queue", paused.pid.value));
  }

  void cursor(const store::CursorKey& name, const store::CursorRow& row) {
    if (is_garbage(name.pid)) return;
    expect(view_.partition(name.pid).has_value(), "its partition does not exist");
    if (!row.redrive) return;
    const std::size_t rows = store::kRedriven.count(view_, store::kRedriven.prefix(name.pid, name.group));
    expect(rows > 0 && rows == row.redrive->waiting,
           fmt::format("it counts {} redriven messages, but there are {}", row.redrive->waiting, rows));
    if (!row.on_redriven()) return;
    for (const std::int64_t offset :
         {row.redrive->head, row.worker ? row.redrive->batch_end : row.redrive->head})
      expect(store::kRedriven.contains(view_, {name.pid, name.group, offset}),
             fmt::format("it delivers offset {}, which is not redriven", offset));
    expect(!row.worker || row.batch_end == row.committed, "it leases both redriven and unread messages");
  }

  void redriven(const store::DlqByPosKey& name, const store::RedrivenRow&) {
    const auto partition = view_.partition(name.pid);
    if (!partition) return;
    if (name.offset > partition->last_offset) return report("its message does not exist");
    const auto counting = store::cursor_of(view_, name.pid, name.group);
    expect(counting && counting->redrive, "no cursor counts it, so it will not be delivered");
  }

  void erasure(const store::ErasureKey& name, const store::ErasureRow& row) {
    expect(name.stage == row.stage() && name.partition_hash == erasure_hash(row.partition),
           "its key does not match its row");
  }

  void base(const store::PidKey& name, const store::BaseRow& row) {
    const store::Partition partition = view_.partition(name.pid).value_or(store::Partition());
    expect(row.start <= partition.log_start && row.blocks.last_offset < partition.log_start &&
               partition.log_start <= partition.last_offset,
           fmt::format("it has offsets {} to {}, and the log {} to {}", row.start, row.blocks.last_offset,
                       partition.log_start, partition.last_offset));
    for (const Pid chain : {row.blocks.pid, row.pass.pid})
      expect(chain.value == 0 || (chain.value < next_pid_ && !view_.partition(chain) &&
                                  store::kBaseOwners.contains(view_, {chain.value, name.pid})),
             fmt::format("pid {} is not allocated to it", chain.value));
  }

  void base_owner(const store::BaseOwnerKey& name, store::EmptyRow) {
    if (const auto found = store::kBases.try_get(view_, name.pid))
      expect(*found && (*found)->names(Pid{name.chain}), "the partition's base does not have this pid");
  }

  void remnants() {
    std::map<Bytes, store::RemnantTotals> totals;
    each(store::kRemnants, [&](const store::RemnantKey& key, const store::RemnantRow& row) {
      const auto partition = view_.partition(key.pid);
      expect(row.deleted() ? !partition : partition && row.ranges.back().end <= partition->log_start,
             "it does not match its partition");
      expect(refers_here(store::kRemnantPids, key.pid.value) &&
                 store::kRemnantNames.contains(view_, store::name_key_of(key, row)) &&
                 store::kRemnantTotals.contains(view_, {key.tenant, key.queue}),
             "an index has no row for it");
      totals[store::kRemnantTotals.key(key.tenant, key.queue)].add(row, 1);
    });

    each(store::kRemnantPids, [&](const store::RemnantPidKey&, const Bytes& key) {
      expect(store::kRemnants.contains(view_, store::Encoded{key}), "its remnant does not exist");
    });
    each(store::kRemnantNames, [&](const store::RemnantNameKey& key, store::EmptyRow) {
      expect(store::kRemnants.contains(view_, {key.tenant, key.queue, key.pid}),
             "its remnant does not exist");
    });
    each(store::kRemnantTotals, [&](const store::QueueKey&, const store::RemnantTotals& stored) {
      const store::RemnantTotals& sum = totals[Bytes(key_)];
      expect(
          stored.partitions == sum.partitions && stored.messages == sum.messages && stored.bytes == sum.bytes,
          fmt::format("the remnants of {} partitions have {} messages and {} bytes", sum.partitions,
                      sum.messages, sum.bytes));
    });
  }

  template <class Key, class Row>
  void expiring_rows(const store::Table<Key, Row>& table) {
    each(table, [&](const Key&, const Row& row) {
      expect(store::kProducerExpiry.contains(view_, {table.keyspace, row.expires_at, key_}),
             "producer_expiry has no row for it");
    });
    each(store::kProducerExpiry, [&](const store::ProducerExpiryKey& due, store::EmptyRow) {
      if (due.table != table.keyspace) return;
      if (const auto found = table.try_get(view_, store::Encoded{due.key}))
        expect(*found && (*found)->expires_at == due.expires_at,
               "its row does not exist, or has a different expiry");
    });
  }

  void producers() {
    expiring_rows(store::kSequences);
    expiring_rows(store::kTransactors);
    std::set<Bytes, std::less<>> owned;
    each(store::kTransactors, [&](const store::TransactorKey& name, const store::TransactorRow& row) {
      const std::vector<Bytes> staged = staged_keys_of(view_, name.tenant, row);
      expect(staged.size() == row.staged.rows, "its number of staged rows is wrong");
      owned.insert(staged.begin(), staged.end());
    });
    each_stored(Keyspace::staged, [&](BytesView key, BytesView) {
      expect(owned.contains(key), "it belongs to no transaction");
    });
  }

  // Checks that each partition's append rows, one per push, cover its offsets without gaps: from the first
  // that has not been evicted (rows_start) to the last.
  void append_rows() {
    std::optional<Pid> pid;
    std::optional<store::PartitionRow> row;
    std::int64_t next = 0;
    std::unordered_map<std::uint64_t, std::int64_t> ends;
    each_stored(Keyspace::txns, [&](BytesView key, BytesView value) {
      const auto name = store::kAppends.parse(key);
      const auto append = store::decode_row<store::AppendRowView>(value);
      if (!name || !append) return;
      if (pid != name->pid) {
        pid = name->pid;
        row = is_garbage(*pid) ? std::nullopt : store::named_partition(view_, *pid);
        if (!row && !is_garbage(*pid)) report("its partition does not exist");
        // The store must describe every push from the offset rows_start on. So a partition's first row may
        // begin below that offset, but not above it.
        if (row && name->base_offset > row->rows_start)
          report(fmt::format("append rows begin here, rows_start is {}", row->rows_start));
        next = name->base_offset;
      }
      if (!row) return;
      expect(name->base_offset == next, fmt::format("the append row before it ends at {}", next));
      expect(append->end >= name->base_offset && append->end <= row->last_offset &&
                 append->count() == static_cast<std::uint64_t>(append->end - name->base_offset + 1),
             fmt::format("it ends at {} with {} hashes, the partition at {}", append->end, append->count(),
                         row->last_offset));
      next = append->end + 1;
      ends[pid->value] = next;
    });

    each(store::kPartitions, [&](const store::PidKey& name, const store::PartitionRow& partition) {
      if (is_garbage(name.pid) || partition.rows_start > partition.last_offset) return;
      const auto found = ends.find(name.pid.value);
      expect(found != ends.end() && found->second == partition.last_offset + 1,
             fmt::format("its append rows end before its last offset {}", partition.last_offset));
    });
  }

  void dead_letter(const store::DlqKey& name, const store::DeadLetterRow& row) {
    if (row.in_log) {
      const auto partition = store::named_partition(view_, row.pid);
      expect(partition && partition->tenant == name.tenant && partition->queue == name.queue &&
                 row.offset <= partition->last_offset,
             "its message is not in a partition of its queue");
    }
    if (is_garbage(row.pid)) return;
    const auto ids = store::kDlqByPos.try_get(view_, {row.pid, row.group, row.offset});
    expect(!ids || (*ids && std::ranges::count(**ids, name.dlq_id) > 0), "dlq_by_pos has no entry for it");
  }

  void dead_letters_at(const store::DlqByPosKey& name, const std::vector<Uuid>& ids) {
    const auto partition = is_garbage(name.pid) ? std::nullopt : store::named_partition(view_, name.pid);
    if (!partition) return;
    for (const Uuid& id : ids)
      expect(store::kDlq.contains(view_, {partition->tenant, partition->queue, id}),
             fmt::format("dead letter {} does not exist", id.str()));
  }

  void kv(const store::KvKey&, const store::KvRow& row) {
    expect(row.version < kv_version_next_,
           fmt::format("version {} is not below kv_version_next {}", row.version, kv_version_next_));
    if (row.expires_at)
      expect(refers_here(store::kKvExpiry, {*row.expires_at, row.version}), "kv_expiry has no entry for it");
  }

  void kv_expiry(const store::KvExpiryKey& name, const Bytes& target) {
    if (const auto found = store::kKv.try_get(view_, store::Encoded{target}))
      expect(*found && (*found)->version == name.version && (*found)->expires_at == name.expires_at,
             "the KV row it refers to does not exist, or has a different expiry");
  }

  void timer(const store::TimerKey& name, const store::TimerRow& row) {
    expect(store::kTimersDue.contains(view_, {row.due(), name.tenant, name.queue, name.timer}),
           "timers_due has no row for it");
  }

  void timer_due(const store::TimerDueKey& name, store::EmptyRow) {
    if (const auto found = store::kTimers.try_get(view_, {name.tenant, name.queue, name.timer}))
      expect(*found && (*found)->due() == name.due, "the timer does not exist, or has a different due time");
  }

  void trace(const store::TraceKey& name, const store::TraceRow& row) {
    expect(refers_here(store::kTraceExpiry, {row.created_at, row.id}), "trace_expiry has no entry for it");
    for (const std::string& one : row.names)
      expect(refers_here(store::kTraceNames, {name.tenant, one, row.created_at, row.id}),
             fmt::format("trace_names has no entry for it under {}", one));
  }

  std::optional<store::TraceRow> trace_at(BytesView target) const {
    return store::kTraces.try_get(view_, store::Encoded{target}).value_or(std::nullopt);
  }

  void trace_name(const store::TraceNameKey& name, const Bytes& target) {
    const auto event = trace_at(target);
    expect(event && event->id == name.id && event->created_at == name.created_at &&
               std::ranges::count(event->names, name.name) > 0,
           "the trace it refers to does not exist, or does not have this name");
  }

  void trace_expiry(const store::TraceExpiryKey& name, const Bytes& target) {
    const auto event = trace_at(target);
    expect(event && event->id == name.id && event->created_at == name.created_at,
           "the trace it refers to does not exist, or was stored at another time");
  }

  void streams_query(const store::StreamsQueryKey& name, const store::StreamsQueryRow&) {
    streams_tenants_[name.query_id] = name.tenant;
  }

  void streams_state(const store::StreamsStateKey& name, const store::StreamsStateRow&) {
    if (is_garbage(name.pid)) return;
    const auto query = streams_tenants_.find(name.query_id);
    if (query == streams_tenants_.end()) return report("its query does not exist");
    const auto partition = store::named_partition(view_, name.pid);
    expect(!partition || partition->tenant == query->second, "its partition belongs to another tenant");
  }

  // Compares a queue's stored counters with the totals recomputed from its rows. Consumer statistics are not
  // checked: they are computed from cursors and have no counters.
  void counters(std::string_view tenant, std::string_view name, const Sums& sums) {
    keyspace_ = Keyspace::counters;
    const store::Queue* queue = view_.find_queue(tenant, name);
    const store::QueueCounters counted =
        queue != nullptr ? view_.counters(queue->id) : store::QueueCounters{};
    const auto check = [&](Counter counter, bool holds, std::string_view what) {
      key_ = store::kCounters.key(CounterScope::queue, store::counter_id(tenant, name), counter);
      expect(holds, what);
    };
    check(Counter::dlq_count, counted.dead_letters == sums.dead_letters,
          fmt::format("the counter is {} but there are {} dead letters", counted.dead_letters,
                      sums.dead_letters));
    check(Counter::retained_bytes, counted.retained_bytes == sums.retained_bytes,
          fmt::format("the counter is {} but the partitions retain {} bytes", counted.retained_bytes,
                      sums.retained_bytes));
    // The queue's last push time may be later than that of all its partitions, if the most recently written
    // one was deleted.
    check(Counter::last_push_us, counted.last_push_us >= sums.last_push_us,
          fmt::format("the last push time is {} but a partition was written at {}", counted.last_push_us,
                      sums.last_push_us));
  }

  const store::Store& view_;
  const std::string& path_;
  Findings& findings_;
  Keyspace keyspace_ = Keyspace::meta;
  Bytes key_;
  std::map<Uuid, std::string> streams_tenants_;  // the tenant of each stream-processing query, by query id
  std::uint64_t next_pid_ = 1, kv_version_next_ = 1;
  std::int64_t max_created_at_us_ = 0;
};

}  // namespace

void check_state(const store::Store& rows, const std::string& path, Findings& findings) {
  StateCheck(rows, path, findings).run();
}

}  // namespace queen::machine
