#include "machine/apply/apply.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>

#include "base/hash.h"
#include "machine/apply/run_effect.h"
#include "machine/model/coalescing_view.h"
#include "machine/model/control_entry.h"
#include "machine/model/row_lookup.h"
#include "machine/plan/planner.h"
#include "store/integrity.h"
#include "store/overlay.h"

namespace queen::machine {
namespace {

using namespace detail;

Error apply_error(EntryIndex index, std::string_view what) {
  return {Errc::corrupt, fmt::format("entry {} cannot be applied: {}", index.value, what)};
}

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
    if (std::holds_alternative<PartitionCreate>(effect)) ++state.next_pid;
    if (std::holds_alternative<KvPut>(effect)) ++state.kv_version_next;
    if (const auto* append = std::get_if<Append>(&effect))
      state.max_created_at_us = std::max(state.max_created_at_us, append->created_at);
  }
}

// A view that accumulates a checksum of all writes for digest_chain(). The checksum is independent of the
// order of the writes.
class DigestingView final : public store::View {
 public:
  explicit DigestingView(store::Store& under) : under_(under) {}

  std::optional<BytesView> find(store::Keyspace keyspace, BytesView key) const override {
    return under_.find(keyspace, key);
  }
  void put(store::Keyspace keyspace, BytesView key, BytesView value) override {
    const std::uint64_t checksum = store::row_checksum(keyspace, key, value);
    sum_ += checksum;
    under_.put(keyspace, key, value, checksum);
  }
  bool erase(store::Keyspace keyspace, BytesView key) override {
    const bool was = under_.erase(keyspace, key);
    if (was) sum_ -= store::row_checksum(keyspace, key, {}) | 1;
    return was;
  }
  void scan(store::Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const override {
    under_.scan(keyspace, prefix, from, visit);
  }
  std::optional<Row> last_at_or_below(store::Keyspace keyspace, BytesView prefix,
                                      BytesView to) const override {
    return under_.last_at_or_below(keyspace, prefix, to);
  }

  std::uint64_t sum() const { return sum_; }

 private:
  store::Store& under_;
  std::uint64_t sum_ = 0;
};

// Collects the queues whose waiting readers must be woken, now or later.
class WakeUpCollector final : public PendingWatch {
 public:
  WakeUpCollector(const View& view, std::int64_t now_us) : view_(view), now_us_(now_us) {}

  // Every effect that makes a partition ready for a registered group writes a pending row.
  void pending(BytesView key, std::int64_t ready_at) override {
    const std::int64_t at = std::max(ready_at, now_us_);
    const auto group = store::pending_group(key);
    if (!group || (at == last_at_ && group->group_key == last_group_)) return;
    last_at_ = at;
    last_group_ = group->group_key;
    auto name = store::parse_pending_key(key);
    if (!name) return;
    if (at > now_us_)
      later_.push_back({std::move(name->tenant), std::move(name->queue), at});
    else
      found_.push_back({std::move(name->tenant), std::move(name->queue)});
  }
  Status add(const Effect& effect) {
    if (const auto* timer = std::get_if<TimerUpsert>(&effect))
      timer_due_ = std::min(timer_due_.value_or(timer->row.due()), timer->row.due());
    if (const auto* queue = std::get_if<QueueUpsert>(&effect))
      found_.push_back({queue->tenant, queue->queue});
    if (const auto* group = std::get_if<GroupUpsert>(&effect))
      found_.push_back({group->tenant, group->queue});
    if (const auto* queue = std::get_if<QueueDelete>(&effect))
      found_.push_back({queue->tenant, queue->queue});
    if (const auto* group = std::get_if<GroupDelete>(&effect))
      found_.push_back({group->tenant, group->queue});
    if (const auto* cursor = std::get_if<CursorDelete>(&effect)) return add(cursor->pid, 0, -1);
    if (const auto* append = std::get_if<Append>(&effect)) return add(append->pid, append->queue_id, -1);
    const auto* cursor = std::get_if<CursorSet>(&effect);
    if (cursor == nullptr || cursor->row.worker) return {};
    return add(cursor->pid, cursor->queue_id, cursor->row.committed);
  }
  std::vector<Applied::QueueTouched> take() {
    const auto less = [](const auto& a, const auto& b) {
      return std::tie(a.tenant, a.queue) < std::tie(b.tenant, b.queue);
    };
    std::sort(found_.begin(), found_.end(), less);
    found_.erase(std::unique(found_.begin(), found_.end()), found_.end());
    return std::move(found_);
  }
  std::optional<std::int64_t> timer_due() const { return timer_due_; }
  std::vector<Applied::ScheduledWakeUp> take_later() {
    std::sort(later_.begin(), later_.end());
    later_.erase(std::unique(later_.begin(), later_.end()), later_.end());
    return std::move(later_);
  }

 private:
  // Adds the partition's queue if it has messages above `committed`. `queue_id` is 0 if unknown.
  Status add(Pid pid, std::uint64_t queue_id, std::int64_t committed) {
    if (queue_id != 0 && queue_id == last_queue_id_) return {};
    auto partition = partition_row(view_, pid);
    if (!partition) return partition.error();
    if (!*partition || (*partition)->last_offset <= committed) return {};
    last_queue_id_ = queue_id;
    found_.push_back({std::move((*partition)->tenant), std::move((*partition)->queue)});
    return {};
  }

  const View& view_;
  const std::int64_t now_us_;
  std::vector<Applied::QueueTouched> found_;
  std::vector<Applied::ScheduledWakeUp> later_;
  Bytes last_group_;
  std::int64_t last_at_ = 0;
  std::uint64_t last_queue_id_ = 0;
  std::optional<std::int64_t> timer_due_;
};

// Adds the effect's and command's indexes to `error`.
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

Status run_effects(View& rows, PendingWatch& watch, EntryIndex index, const Entry& entry, LogState state,
                   CrashPoints* crash_points) {
  CoalescingView view(rows, &watch);
  for (std::uint32_t i = 0; i < entry.effects.size(); ++i) {
    if (i > 0) reach_point(crash_points, CrashPoint::apply_mid_entry);
    if (Status status = detail::run_effect(view, entry.effects[i], index, i, entry.now_us); !status)
      return at_effect(status.error(), entry, i);
    if (const auto key = view.take_invalid_key())
      return at_effect(
          apply_error(index, fmt::format("key of {} bytes in {}", key->bytes, name_of(key->keyspace))), entry,
          i);
  }
  view.flush();
  advance(state, entry);
  state.save(rows);
  return {};
}

// The planner made these writes by running the same effects on the same state.
void write_planned(View& rows, PendingWatch& watch, const store::WriteSet& planned, const Entry& entry,
                   CrashPoints* crash_points) {
  std::size_t done = 0;
  for (const auto& [keyspace, key, value] : planned.all()) {
    if (done > 0 && done < entry.effects.size()) reach_point(crash_points, CrashPoint::apply_mid_entry);
    ++done;
    if (!value) {
      rows.erase(keyspace, key);
      continue;
    }
    rows.put(keyspace, key, *value);
    if (keyspace == Keyspace::pending) watch.pending(key, must(store::decode_i64_row(*value)));
  }
}

// Nodes with the same digest at the same index have gone through the same states.
Status extend_chain(store::Store& store, EntryIndex index, std::uint64_t changes) {
  const auto before = meta_number(store, store::kMetaDigestChain, 0);
  if (!before) return before.error();
  Bytes link;
  append_le(link, *before);
  append_le(link, index.value);
  append_le(link, changes);
  store.put(Keyspace::meta, store::kMetaDigestChain, store::encode_meta_u64(xxh3_64(link)));
  return {};
}

Result<Applied> apply_commands(store::Store& store, EntryIndex index, const Entry& entry,
                               CrashPoints* crash_points, const store::WriteSet* planned) {
  const auto state = LogState::load(store);
  if (!state) return state.error();
  if (Status status = check_against(*state, index, entry); !status) return status.error();
  DigestingView changes(store);
  WakeUpCollector wake_ups(changes, entry.now_us);
  if (planned != nullptr)
    write_planned(changes, wake_ups, *planned, entry, crash_points);
  else if (Status status = run_effects(changes, wake_ups, index, entry, *state, crash_points); !status)
    return status.error();
  for (const Effect& effect : entry.effects)
    if (Status status = wake_ups.add(effect); !status) return apply_error(index, status.error().what);
  if (Status status = extend_chain(store, index, changes.sum()); !status) return status.error();
  return Applied{wake_ups.take(), wake_ups.take_later(), wake_ups.timer_due(), false};
}

Result<Applied> apply_skip_marker(store::Store& store, EntryIndex index, std::uint64_t term,
                                  const Entry& marker) {
  auto state = LogState::load(store);
  if (!state) return state.error();
  state->last_now_us = std::max(state->last_now_us, marker.now_us);
  state->next_pid += marker.pid_base;
  state->kv_version_next += marker.kv_version_base;
  DigestingView changes(store);
  state->save(changes);
  changes.put(Keyspace::meta, store::meta_apply_skipped(index), store::encode_meta_u64(term));
  if (Status status = extend_chain(store, index, changes.sum()); !status) return status.error();
  return Applied{};
}

// A control entry is not planned, so it need not continue the clock and the id allocators.
Result<Applied> apply_control(store::Store& store, EntryIndex index, std::uint64_t term, const Entry& entry) {
  if (is_skip_marker(entry)) return apply_skip_marker(store, index, term, entry);
  if (entry.effects.empty()) return Applied{};
  if (Status status = validate_entry(entry); !status) return apply_error(index, status.error().what);
  DigestingView changes(store);
  if (Status status = machine::run_effect(changes, entry.effects.front(), index, 0, entry.now_us); !status)
    return status.error();
  if (Status status = extend_chain(store, index, changes.sum()); !status) return status.error();
  return Applied{};
}

// Adds the entry to the term starts if it is the first of its term.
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
                            CrashPoints* crash_points, const store::WriteSet* planned) {
  const auto store_lock = store.write_lock();
  const auto applied = meta_number(store, store::kMetaAppliedIndex, 0);
  if (!applied) return applied.error();
  if (index.value <= *applied) return Applied{{}, {}, std::nullopt, true};
  if (index.value != *applied + 1)
    return apply_error(index, fmt::format("the last applied index is {}", *applied));

  auto out = entry.commands.empty() ? apply_control(store, index, term, entry)
                                    : apply_commands(store, index, entry, crash_points, planned);
  if (!out) return out;
  if (Status status = record_term(store, index, term); !status) return status.error();
  store.put(Keyspace::meta, store::kMetaAppliedTerm, store::encode_meta_u64(term));
  store.put(Keyspace::meta, store::kMetaAppliedIndex, store::encode_meta_u64(index.value));
  return out;
}

std::uint64_t digest_chain(const store::Store& store) {
  return must(meta_number(store, store::kMetaDigestChain, 0));
}

EntryIndex applied_index(const store::Store& store) {
  return EntryIndex{must(meta_number(store, store::kMetaAppliedIndex, 0))};
}

std::int64_t safe_time_us(const store::Store& store) {
  const LogState state = must(LogState::load(store));
  return std::max(state.last_now_us, state.max_created_at_us);
}

}  // namespace queen::machine
