#include "machine/apply/apply.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>

#include "base/hash.h"
#include "base/prefetch.h"
#include "machine/model/control_entry.h"
#include "machine/model/retention_policy.h"
#include "machine/model/row_lookup.h"

namespace queen::machine {
namespace {

using namespace detail;

Error apply_error(EntryIndex index, std::string_view what) {
  return {Errc::corrupt, fmt::format("entry {} cannot be applied: {}", index.value, what)};
}

// Checks that the log entry is well formed and follows on from `state`: its timestamp must not go back, and
// its first partition id and KV version must be the next unused ones.
Status check_against(const LogState& state, EntryIndex index, const Entry& entry) {
  if (Status status = validate_entry(entry); !status) return apply_error(index, status.error().what);
  if (entry.now_us < state.last_now_us)
    return apply_error(index, fmt::format("its timestamp {} is before the previous entry's {}", entry.now_us,
                                          state.last_now_us));
  if (entry.pid_base != state.next_pid)
    return apply_error(index, fmt::format("its pid base is {}, expected {}", entry.pid_base, state.next_pid));
  if (entry.kv_version_base != state.kv_version_next)
    return apply_error(index, fmt::format("its KV version base is {}, expected {}", entry.kv_version_base,
                                          state.kv_version_next));
  return {};
}

void advance(LogState& state, const Entry& entry) {
  state.last_now_us = entry.now_us;
  for (const Effect& effect : entry.effects) {
    if (allocated_pid(effect)) ++state.next_pid;
    if (const auto* put = std::get_if<KvPut>(&effect)) state.kv_version_next = put->row.version + 1;
    if (const auto* append = std::get_if<Append>(&effect))
      state.max_created_at_us = std::max(state.max_created_at_us, append->created_at);
  }
}

// Collects the queues whose waiting pops must be woken after a log entry, now or later. The store reports
// which queues have become poppable, but only for registered consumer groups. A pop that names a partition
// may use an unregistered group and wait for a rate or concurrency limit, so the entry's own changes are
// examined too.
class WakeUpCollector {
 public:
  explicit WakeUpCollector(store::Store& store) : store_(store), by_id_(store.take_ready_changes()) {}

  void operator()(const TimerAdvance& timer) {
    out_.timer_due = std::min(out_.timer_due.value_or(store::kNever), timer.deliver_at);
  }
  void operator()(const TimerUpsert& timer) {
    out_.timer_due = std::min(out_.timer_due.value_or(store::kNever), timer.row.due());
  }
  void operator()(const QueueUpsert& effect) { out_.queues.push_back({effect.tenant, effect.queue}); }
  void operator()(const QueueDelete& effect) { out_.queues.push_back({effect.tenant, effect.queue}); }
  void operator()(const GroupUpsert& effect) { out_.queues.push_back({effect.tenant, effect.queue}); }
  void operator()(const GroupDelete& effect) { out_.queues.push_back({effect.tenant, effect.queue}); }
  void operator()(const Append& append) {
    const auto partition = add_if_unread(append.pid, -1);
    const store::Queue* queue = partition ? store_.queue(partition->queue) : nullptr;
    if (queue != nullptr && queue->row && RetentionLimits(*queue->row).exceeded_by(*partition))
      out_.over_limit.push_back(append.pid);
  }
  void operator()(const CursorDelete& cursor) { add_if_unread(cursor.pid, -1); }
  void operator()(const CursorSet& cursor) {
    if (!cursor.row.worker) add_if_unread(cursor.pid, cursor.row.redrive ? -1 : cursor.row.committed);
  }
  void operator()(const auto&) {}

  Applied take(std::int64_t now_us) {
    for (auto& change : by_id_) change.at_us = std::max(change.at_us, now_us);
    sort_distinct(by_id_);
    for (const auto& [id, at_us] : by_id_) {
      const store::Queue* queue = store_.queue(id);
      if (queue == nullptr) continue;
      if (at_us > now_us)
        out_.later.push_back({queue->tenant, queue->name, at_us});
      else
        out_.queues.push_back({queue->tenant, queue->name});
    }

    sort_distinct(out_.queues);
    sort_distinct(out_.later);
    return std::move(out_);
  }

 private:
  static void sort_distinct(auto& list) {
    std::sort(list.begin(), list.end());
    list.erase(std::unique(list.begin(), list.end()), list.end());
  }

  // Wakes the pops that wait on the partition's queue if the partition has messages after the offset
  // `committed`. Returns the partition, if it exists.
  std::optional<store::Partition> add_if_unread(Pid pid, std::int64_t committed) {
    auto partition = store_.partition(pid);
    if (!partition || partition->last_offset <= committed) return partition;
    const store::Store::ReadyChange now{partition->queue, 0};
    if (by_id_.empty() || by_id_.back() != now) by_id_.push_back(now);
    return partition;
  }

  const store::Store& store_;
  std::vector<store::Store::ReadyChange>& by_id_;
  Applied out_;
};

// Adds to `error` which of the log entry's effects (state changes) failed, and which command produced it.
Error at_effect(const Error& error, const Entry& entry, std::uint32_t effect) {
  std::size_t command = 0;
  while (command < entry.commands.size() &&
         entry.commands[command].first_effect + entry.commands[command].effect_count <= effect)
    ++command;
  const std::string of = command < entry.commands.size() ? fmt::format("command {}", command) : "no command";
  return {
      error.code,
      fmt::format("effect {} of kind {}, of {}: {}", effect, kind_of(entry.effects[effect]), of, error.what),
      error.sys_errno};
}

// Adds the rows that this log entry wrote to the running hash of all writes. Replicas with the same hash at
// the same index have gone through the same states.
Status extend_chain(store::Store& store, EntryIndex index) {
  const auto before = meta_number(store, store::kMetaDigestChain, 0);
  if (!before) return before.error();
  char link[16];
  store_le(link, index.value);
  store_le(link + 8, store.take_write_sum());
  store.put(Keyspace::meta, store::kMetaDigestChain,
            store::encode_meta_u64(xxh3_64({link, sizeof link}, *before)));
  return {};
}

void prefetch_partitions(const store::Store& store, std::span<const Effect> effects) {
  SmallVector<Pid, kPrefetchedMax> pids;
  for (const Effect& effect : effects.first(std::min(effects.size(), kPrefetchedMax))) {
    if (const auto* append = std::get_if<Append>(&effect)) {
      pids.push_back(append->pid);
      __builtin_prefetch(append->hashes.data());
    }
    if (const auto* cursor = std::get_if<CursorSet>(&effect)) pids.push_back(cursor->pid);
  }
  store.prefetch(pids);
}

Result<Applied> apply_commands(store::Store& store, EntryIndex index, const Entry& entry,
                               CrashPoints* crash_points) {
  auto state = LogState::load(store);
  if (!state) return state.error();
  if (Status status = check_against(*state, index, entry); !status) return status.error();

  for (std::uint32_t i = 0; i < entry.effects.size(); ++i) {
    if (i % kPrefetchedMax == 0) prefetch_partitions(store, std::span(entry.effects).subspan(i));
    if (i > 0) reach_point(crash_points, CrashPoint::apply_mid_entry);
    if (Status status = machine::run_effect(store, entry.effects[i], index, i, entry.now_us); !status)
      return at_effect(status.error(), entry, i);
  }

  advance(*state, entry);
  state->save(store);
  if (Status status = extend_chain(store, index); !status) return status.error();

  WakeUpCollector wake_ups(store);
  for (const Effect& effect : entry.effects) std::visit(wake_ups, effect);
  return wake_ups.take(entry.now_us);
}

Result<Applied> apply_skip_marker(store::Store& store, EntryIndex index, std::uint64_t term,
                                  const Entry& marker) {
  auto state = LogState::load(store);
  if (!state) return state.error();
  state->last_now_us = std::max(state->last_now_us, marker.now_us);
  state->next_pid += marker.pid_base;
  state->kv_version_next += marker.kv_version_base;
  state->save(store);
  store.put(Keyspace::meta, store::meta_apply_skipped(index), store::encode_meta_u64(term));
  if (Status status = extend_chain(store, index); !status) return status.error();
  return Applied{};
}

// Applies a log entry without commands, such as a membership change. It was not planned against the store, so
// its timestamp and next ids are not checked against those of the previous entry.
Result<Applied> apply_control(store::Store& store, EntryIndex index, std::uint64_t term, const Entry& entry) {
  if (is_skip_marker(entry)) return apply_skip_marker(store, index, term, entry);
  if (entry.effects.empty()) return Applied{};
  if (Status status = validate_entry(entry); !status) return apply_error(index, status.error().what);
  if (Status status = machine::run_effect(store, entry.effects.front(), index, 0, entry.now_us); !status)
    return status.error();
  if (Status status = extend_chain(store, index); !status) return status.error();
  return Applied{};
}

// If the log entry is the first of its Raft term, adds it to the stored list of where each term starts.
Status record_term(store::Store& store, EntryIndex index, std::uint64_t term) {
  if (term == 0) return {};
  const auto applied_term = meta_number(store, store::kMetaAppliedTerm, 0);
  if (!applied_term) return applied_term.error();
  if (term == *applied_term) return {};

  auto starts = applied_terms(store);
  if (!starts) return starts.error();
  if (!starts->empty() && term <= starts->back().term)
    return apply_error(index, fmt::format("its term {} does not follow term {}", term, starts->back().term));

  starts->push_back({index, term});
  std::vector<std::uint64_t> numbers;
  for (const TermStart& start : std::span(*starts).last(std::min(starts->size(), kTermStartsMax))) {
    numbers.push_back(start.first.value);
    numbers.push_back(start.term);
  }
  store.put(Keyspace::meta, store::kMetaTermStarts, store::encode_meta_u64_list(numbers));
  return {};
}

}  // namespace

Result<Applied> apply_entry(store::Store& store, EntryIndex index, std::uint64_t term, const Entry& entry,
                            CrashPoints* crash_points) {
  const auto store_lock = store.write_lock();
  const auto applied = meta_number(store, store::kMetaAppliedIndex, 0);
  if (!applied) return applied.error();
  if (index.value <= *applied)
    return Applied{.queues = {}, .later = {}, .timer_due = std::nullopt, .over_limit = {}, .skipped = true};
  if (index.value != *applied + 1)
    return apply_error(index, fmt::format("the last applied index is {}", *applied));

  // Replicas compare a running hash of the rows that log entries write. Rows written between two entries are
  // local to this node, so discard their checksums before they enter that hash.
  store.take_write_sum();
  auto out = entry.commands.empty() ? apply_control(store, index, term, entry)
                                    : apply_commands(store, index, entry, crash_points);
  if (!out) return out;

  if (Status status = record_term(store, index, term); !status) return status.error();
  store.put(Keyspace::meta, store::kMetaAppliedTerm, store::encode_meta_u64(term));
  store.put(Keyspace::meta, store::kMetaAppliedIndex, store::encode_meta_u64(index.value));
  return out;
}

std::uint64_t digest_chain(const store::View& view) {
  return must(meta_number(view, store::kMetaDigestChain, 0));
}

EntryIndex applied_index(const store::View& view) {
  return EntryIndex{must(meta_number(view, store::kMetaAppliedIndex, 0))};
}

std::int64_t safe_time_us(const store::View& view) {
  const LogState state = must(LogState::load(view));
  return std::max(state.last_now_us, state.max_created_at_us);
}

}  // namespace queen::machine
