// Reads and writes. typed_checkpoint.cc has deltas and loading, and typed_checks.cc verification.
#include "store/typed/typed_tables.h"

#include "base/invariant.h"
#include "base/prefetch.h"
#include "base/small_vector.h"
#include "store/schema/tables.h"
#include "store/typed/backlog.h"
#include "store/typed/lookups.h"
#include "store/typed/typed_state.h"

namespace queen::store {
namespace {

using detail::CursorSlot;
using detail::GroupSlot;
using detail::PartitionSlot;
using detail::QueueSlot;
using detail::TypedState;

// Estimates of the bytes that a changed row adds to a checkpoint, besides its names and deduplication hashes.
constexpr std::size_t kEncodedPartitionBytes = 80, kEncodedCursorBytes = 120, kEncodedAppendBytes = 28,
                      kEncodedKeyBytes = 12;

void abort_unless_intact(Keyspace keyspace, BytesView key, std::optional<BytesView>, bool intact) {
  INVARIANT(intact, "{}", row_corruption(keyspace, key, "checksum does not match in memory").what);
}

void verify_read(const TypedState& state, Pid pid, const CursorSlot& slot) {
  if (state.verify_reads == VerifyReads::yes) detail::RowEncoder().cursor(pid, slot, abort_unless_intact);
}

// Recomputes when each partition in the group's index of poppable partitions is due. That suffices after a
// change of delays, buffering windows or rate limits, which do not affect which partitions have something to
// read.
void retime_ready(const TypedView& view, GroupSlot& slot) {
  for (Pid from; const auto pid = slot.ready.next(from, kPidEnd, kNever).pid; from = Pid{pid->value + 1})
    slot.ready.set(*pid, ready_at(view, *pid, slot.group));
}

void forget_unread(QueueSlot& owner, Pid pid) {
  if (owner.unread_by_all.contains(pid.value)) owner.unread_by_all.erase(pid.value);
}

void erase_if_unused(TypedState& state, Pid pid, const PartitionSlot& slot) {
  if (!slot.exists() && slot.cursors.empty() && slot.appends.empty()) state.rows.partitions.erase(pid.value);
}

}  // namespace

void detail::TypedState::update_ready(const TypedView& view, Pid pid, GroupSlot& slot) {
  if (!slot.group.row) return;
  const TypedTables::ReadyChange ready{slot.group.queue, ready_at(view, pid, slot.group)};
  if (slot.ready.set(pid, ready.at_us) == ready.at_us) return;
  if (ready.at_us == kNever) return forget_unread(*rows.queue(slot.group.queue), pid);
  if (ready_changes.empty() || ready_changes.back() != ready) ready_changes.push_back(ready);
}

void detail::TypedState::add_to_ready_sets(const TypedView& view, Pid pid, QueueSlot& owner) {
  if (owner.unread_by_all.contains(pid.value)) return;

  // Only a partition that no group has caught up with is noted, since any other would soon be forgotten.
  bool was_in_all = true;
  for (GroupSlot* registered : owner.registered) {
    if (registered->ready.due_us(pid) != kNever) continue;
    was_in_all = false;
    update_ready(view, pid, *registered);
  }
  if (was_in_all) owner.unread_by_all.insert(pid.value);
}

void detail::TypedState::report_ended_lease(const GroupSlot& slot, std::size_t leases_before) {
  const QueueSlot* owner = slot.leases.size() < leases_before ? rows.queue(slot.group.queue) : nullptr;
  if (owner != nullptr && owner->queue.row &&
      owner->queue.row->limits_of(slot.group.name).max_concurrency > 0)
    ready_changes.push_back({slot.group.queue, 0});
}

// Starts rebuilding the group's index of poppable partitions. Also reports a change at time 0, which wakes
// the waiting pops so that they look at the new index.
void detail::TypedState::build_ready(const TypedView& view, GroupSlot& slot, std::size_t& visits) {
  if (PidSchedule old = std::exchange(slot.ready, {}); old.size() > visits)
    discarded.push_back(std::move(old));
  slot.ready_end = kPidEnd;
  if (!may_have_ready(view, slot.group)) return;
  slot.ready_end = {};
  extend_ready(view, slot, visits);
  ready_changes.push_back({slot.group.queue, 0});
}

void detail::TypedState::extend_ready(const TypedView& view, GroupSlot& slot, std::size_t& visits) {
  const QueueId queue = slot.group.queue;
  auto pid = view.next_partition(queue, slot.ready_end);
  for (; pid && visits > 0; --visits, pid = view.next_partition(queue, Pid{pid->value + 1}))
    slot.ready.set(*pid, ready_at(view, *pid, slot.group));
  slot.ready_end = pid.value_or(kPidEnd);
  if (pid) unindexed.insert(queue);
}

TypedTables::TypedTables(VerifyReads verify_reads) : typed_(std::make_unique<TypedState>()) {
  typed_->verify_reads = verify_reads;
}
TypedTables::~TypedTables() = default;

const Queue* TypedTables::queue(QueueId id) const {
  const QueueSlot* slot = typed_->rows.queue(id);
  return slot != nullptr ? &slot->queue : nullptr;
}

const Queue* TypedTables::find_queue(std::string_view tenant, std::string_view name) const {
  return queue({typed_->rows.queue_names.find(table_hash(tenant, name), [&](std::uint64_t id) {
    const Queue& found = *queue({id});
    return found.name == name && found.tenant == tenant;
  })});
}

QueueCounters TypedTables::counters(QueueId id) const {
  const QueueSlot* slot = typed_->rows.queue(id);
  if (slot == nullptr) return {};
  if (typed_->verify_reads == VerifyReads::yes) detail::RowEncoder::counters(*slot, abort_unless_intact);
  return slot->counters;
}

const Group* TypedTables::group(GroupId id) const {
  const GroupSlot* slot = typed_->rows.group(id);
  return slot != nullptr ? &slot->group : nullptr;
}

const Group* TypedTables::find_group(QueueId queue, std::string_view name) const {
  return group({typed_->rows.group_names.find(name_hash(queue, name), [&](std::uint64_t id) {
    const Group& found = *group({id});
    return found.queue == queue && found.name == name;
  })});
}

std::size_t TypedTables::cursor_count(GroupId id) const {
  const GroupSlot* slot = typed_->rows.group(id);
  return slot != nullptr ? slot->cursors : 0;
}

std::optional<Partition> TypedTables::partition(Pid pid) const {
  const PartitionSlot* slot = typed_->rows.partitions.find(pid.value);
  if (slot == nullptr || !slot->exists()) return std::nullopt;
  if (typed_->verify_reads == VerifyReads::yes)
    detail::RowEncoder().partition(pid, *queue(slot->row.queue), *slot, abort_unless_intact);
  return slot->row;
}

std::string_view TypedTables::partition_name(Pid pid) const {
  const PartitionSlot* slot = typed_->rows.partitions.find(pid.value);
  return slot != nullptr ? slot->name : std::string_view();
}

std::optional<Pid> TypedTables::find_partition(QueueId queue, std::string_view name) const {
  const QueueSlot* slot = typed_->rows.queue(queue);
  if (slot == nullptr) return std::nullopt;
  const Pid pid{slot->partition_names.find(table_hash(name),
                                           [&](std::uint64_t id) { return partition_name({id}) == name; })};
  return pid != Pid{} ? std::optional(pid) : std::nullopt;
}

std::optional<Pid> TypedTables::next_partition(QueueId queue, Pid from) const {
  const QueueSlot* slot = typed_->rows.queue(queue);
  const auto id = slot != nullptr ? slot->pids.next(from.value) : std::nullopt;
  return id ? std::optional(Pid{*id}) : std::nullopt;
}

std::optional<Pid> TypedTables::next_written(QueueId queue, Pid from, std::int64_t since_us) const {
  const QueueSlot* slot = typed_->rows.queue(queue);
  const auto first = slot != nullptr ? slot->write_times.next(slot->pids, from, since_us) : std::nullopt;
  if (!first) return std::nullopt;

  // The rows of a block are adjacent in memory, so reading all their times costs as much as a few lookups.
  constexpr std::uint64_t kBlockPids = detail::WriteTimes::kBlockPids;
  const std::uint64_t block_end = (*first / kBlockPids + 1) * kBlockPids;
  std::optional<std::uint64_t> found;
  typed_->rows.partitions.scan(*first, [&](std::uint64_t id, const PartitionSlot& partition) {
    if (id >= block_end) return false;
    if (partition.row.last_write_at >= since_us && partition.row.queue == queue) found = id;
    return !found;
  });

  if (!found) found = slot->write_times.next(slot->pids, Pid{block_end}, since_us);
  return found ? std::optional(Pid{*found}) : std::nullopt;
}

std::optional<Pid> TypedTables::next_held(QueueId queue, Pid from) const {
  const auto found = typed_->rows.holds.lower_bound({queue, from, GroupId{}});
  if (found == typed_->rows.holds.end() || std::get<QueueId>(*found) != queue) return std::nullopt;
  return std::get<Pid>(*found);
}

// A partition in which a registered group is behind is in its ready set, unless it is held or paused. Nothing
// is known of an unregistered group, or of one whose ready set is still being built.
std::optional<Pid> TypedTables::next_unsettled(QueueId queue, Pid from) const {
  const QueueSlot* slot = typed_->rows.queue(queue);
  const auto any = next_partition(queue, from);
  if (!any) return std::nullopt;
  const auto unregistered = typed_->rows.unregistered.lower_bound({queue, GroupId{}});
  if (unregistered != typed_->rows.unregistered.end() && unregistered->first == queue) return any;

  Pid lowest = next_held(queue, from).value_or(kPidEnd);
  for (const GroupSlot* group : slot->registered) {
    if (lowest == *any || group->ready_end != kPidEnd) return any;
    lowest = group->ready.next(from, lowest, kNever).pid.value_or(lowest);
  }

  if (slot->queue.row) {
    const auto& paused = slot->queue.row->pauses.partitions;
    const auto next = std::ranges::lower_bound(paused, from, {}, &PartitionPause::pid);
    if (next != paused.end()) lowest = std::min(lowest, next->pid);
  }
  return lowest != kPidEnd ? std::optional(lowest) : std::nullopt;
}

std::size_t TypedTables::partitions_read_by(GroupId id) const {
  const GroupSlot* slot = typed_->rows.group(id);
  return slot != nullptr ? slot->cursors - slot->orphans : 0;
}

void TypedTables::each_group(QueueId queue, FunctionRef<void(const Group&)> visit) const {
  if (const QueueSlot* slot = typed_->rows.queue(queue))
    for (const GroupSlot* registered : slot->registered) visit(registered->group);

  const auto& others = typed_->rows.unregistered;
  for (auto at = others.lower_bound({queue, GroupId{}}); at != others.end() && at->first == queue; ++at)
    visit(*group(at->second));
}

std::optional<Pid> TypedTables::next_pid(Pid from) const {
  std::optional<Pid> found;
  typed_->rows.partitions.scan(from.value, [&](std::uint64_t id, const PartitionSlot&) {
    found = Pid{id};
    return false;
  });
  return found;
}

std::optional<CursorRow> TypedTables::cursor(Pid pid, GroupId group) const {
  const PartitionSlot* slot = typed_->rows.partitions.find(pid.value);
  const CursorSlot* found = slot != nullptr ? typed_->rows.cursor(*slot, group) : nullptr;
  if (found == nullptr) return std::nullopt;
  verify_read(*typed_, pid, *found);
  // Converting from this helper builds the large CursorRow directly inside the returned optional, without a
  // move.
  struct LazyRow {
    const CursorSlot& slot;
    operator CursorRow() const { return slot.row(); }  // NOLINT(google-explicit-constructor)
  };
  return std::optional<CursorRow>(std::in_place, LazyRow{*found});
}

void TypedTables::each_cursor(Pid pid, VisitCursor visit) const {
  const PartitionSlot* slot = typed_->rows.partitions.find(pid.value);
  if (slot == nullptr) return;
  for (const CursorSlot& one : slot->cursors) {
    verify_read(*typed_, pid, one);
    if (!visit(one.owner->group, one.row())) return;
  }
}

std::optional<TypedView::Claim> TypedTables::next_claim(const LeaseId& lease, Pid from) const {
  const auto found = typed_->rows.leases.lower_bound({lease, from});
  if (found == typed_->rows.leases.end() || found->row.worker != lease) return std::nullopt;
  return Claim{found->pid, found->group};
}

// Counts the group's unexpired leases. It walks the expired and the unexpired ones side by side until either
// kind runs out, and so visits only as many as the smaller kind has. Writes wait for this, so it gives up
// after kStepsMax. Expired leases that it has not reached then count as unexpired, which can only make a
// concurrency limit stricter.
LiveLeases TypedTables::live_leases(GroupId group, std::int64_t now_us) const {
  constexpr std::size_t kStepsMax = 10'000;
  const GroupSlot* slot = typed_->rows.group(group);
  if (slot == nullptr) return {};
  const auto first = slot->leases.upper_bound(now_us);
  if (first == slot->leases.end()) return {};

  std::size_t steps = 0;
  auto expired = slot->leases.begin(), live = first;
  for (; expired != first && live != slot->leases.end() && steps < kStepsMax; ++expired, ++live) ++steps;
  return {live == slot->leases.end() ? steps : slot->leases.size() - steps, *first->row.lease_expires};
}

std::optional<AppendView> TypedTables::next_append(Pid pid, std::int64_t offset) const {
  const PartitionSlot* slot = typed_->rows.partitions.find(pid.value);
  if (slot == nullptr) return std::nullopt;
  const auto found = slot->appends.next(offset);
  if (!found) return std::nullopt;
  if (typed_->verify_reads == VerifyReads::yes) detail::RowEncoder().append(pid, *found, abort_unless_intact);
  return found->view;
}

NextDue TypedTables::next_ready(GroupId group, Pid from, Pid end, std::int64_t now_us) const {
  const GroupSlot* slot = typed_->rows.group(group);
  if (slot == nullptr) return {};
  NextDue out = slot->ready.next(from, end, now_us);
  out.partial = slot->ready_end != kPidEnd;
  return out;
}

// Prefetches into the CPU cache in several loops over the partitions, because each loop follows pointers in
// the memory that the previous one has requested.
void TypedTables::prefetch(std::span<const Pid> pids) const {
  if (pids.size() < 2) return;
  SmallVector<const PartitionSlot*, kPrefetchedMax> slots;
  for (const Pid pid : pids.first(std::min(pids.size(), kPrefetchedMax)))
    if (const PartitionSlot* slot = typed_->rows.partitions.find(pid.value)) slots.push_back(slot);

  for (const PartitionSlot* slot : slots) prefetch_bytes(slot, sizeof *slot);

  for (const PartitionSlot* slot : slots) {
    if (!slot->cursors.empty()) prefetch_bytes(slot->cursors.data(), sizeof(CursorSlot));
    prefetch_bytes(slot->name.data(), 1);
    slot->appends.prefetch_last_block();
  }

  for (const PartitionSlot* slot : slots) {
    if (!slot->cursors.empty() && slot->cursors.front().active)
      prefetch_bytes(slot->cursors.front().active.get(), sizeof(detail::ActiveCursor));
    slot->appends.prefetch_last_appends();
  }
}

void TypedTables::guess_pids(QueueId queue, std::span<const std::string_view> names,
                             std::span<Pid> pids) const {
  const detail::NameIndex& index = typed_->rows.queue(queue)->partition_names;
  SmallVector<std::uint64_t, kPrefetchedMax> hashes;
  for (const std::string_view name : names) hashes.push_back(table_hash(name));
  for (std::size_t i = 0; i < names.size(); ++i)
    pids[i] = {index.find(hashes[i], [](std::uint64_t) { return true; })};
}

std::uint64_t TypedTables::next_id() const {
  return typed_->rows.next_id;
}

TableSize TypedTables::typed_size(Keyspace keyspace) const {
  return typed_->rows.size(keyspace);
}

void TypedTables::put_queue(Queue row) {
  const Queue* before = queue(row.id);
  const bool rebuilds = changes_readiness(before, row);
  // Each consumer group has an index of when its partitions may be popped. A change of most queue options
  // only moves those times, which are updated in place. `read_beyond_retention` also affects which partitions
  // have something to read, so with that option the index is rebuilt.
  const auto has_history = [](const Queue* one) {
    return one != nullptr && one->row && one->row->read_beyond_retention;
  };
  const bool changes_members = has_history(before) || has_history(&row);

  accounts().charge(row.tenant, charged_bytes(row) - (before != nullptr ? charged_bytes(*before) : 0));
  QueueSlot& slot = typed_->rows.put_queue(std::move(row));
  if (!rebuilds) return;

  slot.unread_by_all = {};
  std::size_t visits = index_step();
  for (GroupSlot* registered : slot.registered) {
    if (changes_members || registered->ready.size() > visits) {
      typed_->build_ready(*this, *registered, visits);
    } else {
      visits -= registered->ready.size();
      retime_ready(*this, *registered);
    }
  }
  typed_->ready_changes.push_back({slot.queue.id, 0});
}

void TypedTables::put_counters(QueueId id, const QueueCounters& counters) {
  QueueSlot& slot = *typed_->rows.queue(id);
  accounts().charge(slot.queue.tenant, charged_bytes(counters) - charged_bytes(slot.counters));
  slot.counters = counters;
  slot.checksum = checksum_of(slot);
  typed_->write_sum += slot.checksum;
  if (std::exchange(slot.dirty, true)) return;
  typed_->changes.queues.push_back(id);
  typed_->changes.count(4 * (slot.queue.tenant.size() + slot.queue.name.size() + kEncodedKeyBytes));
}

void TypedTables::put_group(Group row) {
  const Group* before = group(row.id);
  const bool rebuilds = changes_readiness(before, row);
  if (before == nullptr) accounts().charge(row.tenant, charged_bytes(row));
  GroupSlot& slot = typed_->rows.put_group(std::move(row));
  if (!rebuilds) return;

  typed_->rows.queue(slot.group.queue)->unread_by_all = {};
  std::size_t visits = index_step();
  typed_->build_ready(*this, slot, visits);
}

void TypedTables::erase_queue(QueueId id) {
  const QueueSlot& slot = *typed_->rows.queue(id);
  accounts().charge(slot.queue.tenant, -charged_bytes(slot.queue) - charged_bytes(slot.counters));
  detail::RowEncoder::counters(slot, [&](Keyspace keyspace, BytesView key, std::optional<BytesView>, bool) {
    typed_->changes.erased_keys.emplace(keyspace, key);
    typed_->changes.count(key.size());
  });
  typed_->unindexed.erase(id);
  typed_->rows.erase_queue(id);
}

void TypedTables::erase_group(GroupId id) {
  const Group& erased = *group(id);
  accounts().charge(erased.tenant, -charged_bytes(erased));
  typed_->rows.erase_group(id);
}

void TypedTables::add_partition(Pid pid, std::string_view name, const Partition& row) {
  accounts().add_partition(pid, queue(row.queue)->tenant);
  accounts().charge(pid, typed_->rows.add_partition(pid, typed_->rows.partitions[pid.value], name, row));
  put_partition(pid, row);
}

void TypedTables::put_partition(Pid pid, const Partition& row) {
  PartitionSlot& slot = typed_->change(pid);
  QueueSlot& owner = *typed_->rows.queue(row.queue);
  if (detail::WriteTimes::rank_of(row.last_write_at) != detail::WriteTimes::rank_of(slot.row.last_write_at))
    owner.write_times.note(pid, row.last_write_at);

  // With one group, looking for the partition in its set costs as much as updating the set.
  const bool only_adds = owner.registered.size() > 1 && keeps_ready_times(owner.queue, slot.row, row);
  slot.row = row;
  slot.checksum = checksum_of(pid, owner.queue, slot);
  typed_->write_sum += slot.checksum;
  if (!std::exchange(slot.dirty, true))
    typed_->changes.count(kEncodedPartitionBytes + owner.queue.name.size() + slot.name.size());

  if (only_adds) return typed_->add_to_ready_sets(*this, pid, owner);
  for (GroupSlot* registered : owner.registered) typed_->update_ready(*this, pid, *registered);
}

void TypedTables::erase_partition(Pid pid) {
  PartitionSlot& slot = typed_->change(pid);
  QueueSlot& owner = *typed_->rows.queue(slot.row.queue);
  for (GroupSlot* registered : owner.registered) registered->ready.set(pid, kNever);
  forget_unread(owner, pid);
  accounts().charge(pid, typed_->rows.erase_partition(pid, slot));
  slot.dirty = false;
  typed_->write_sum -= slot.checksum;
  typed_->changes.erased_partitions.push_back(pid);
  typed_->changes.count(2 * kEncodedKeyBytes);
  erase_if_unused(*typed_, pid, slot);
}

void TypedTables::put_cursor(Pid pid, GroupId group, const CursorRow& row) {
  GroupSlot& owner = *typed_->rows.group(group);
  const std::size_t cursors_before = owner.cursors, leases_before = owner.leases.size();
  const auto [slot, bytes] = typed_->rows.put_cursor(pid, typed_->change(pid), owner, row);
  accounts().charge(pid, bytes);
  typed_->write_sum += slot.checksum;

  detail::TypedChanges& changes = typed_->changes;
  if (!std::exchange(slot.dirty, true))
    changes.count(kEncodedCursorBytes + slot.name().size() + row.metadata.size());
  if (owner.cursors > cursors_before && !changes.erased_keys.empty())
    changes.erased_keys.erase({Keyspace::cursors, kCursors.key(pid, slot.name())});

  typed_->update_ready(*this, pid, owner);
  typed_->report_ended_lease(owner, leases_before);
}

void TypedTables::erase_cursor(Pid pid, GroupId group) {
  PartitionSlot& slot = typed_->change(pid);
  GroupSlot& owner = *typed_->rows.group(group);
  const std::size_t leases_before = owner.leases.size();
  accounts().charge(pid, typed_->rows.erase_cursor(slot, owner));
  typed_->report_ended_lease(owner, leases_before);

  Bytes key = kCursors.key(pid, owner.group.name);
  typed_->write_sum -= xxh3_64(key);
  typed_->changes.count(key.size());
  typed_->changes.erased_keys.emplace(Keyspace::cursors, std::move(key));

  typed_->update_ready(*this, pid, owner);
  erase_if_unused(*typed_, pid, slot);
}

void TypedTables::add_append(Pid pid, const AppendView& append) {
  PartitionSlot& slot = typed_->change(pid);
  const std::uint32_t checksum = detail::checksum_of(pid, append);
  accounts().charge(pid, typed_->rows.add_append(slot, {append, checksum}));
  slot.unsaved_from = std::min(slot.unsaved_from, append.base);
  typed_->write_sum += checksum;
  typed_->changes.count(kEncodedAppendBytes + append.hashes.size());
}

void TypedTables::drop_appends(Pid pid, std::int64_t offset) {
  if (typed_->rows.partitions.find(pid.value) == nullptr) return;
  PartitionSlot& slot = typed_->change(pid);
  const std::int64_t bytes = typed_->rows.drop_appends(slot, offset, [&](std::int64_t base) {
    if (base >= slot.unsaved_from) return;
    typed_->changes.erased_appends.emplace_back(pid, base);
    typed_->changes.count(kEncodedKeyBytes);
  });
  accounts().charge(pid, bytes);
  typed_->write_sum += static_cast<std::uint64_t>(bytes);
  erase_if_unused(*typed_, pid, slot);
}

const BacklogCounters* TypedTables::backlog_counters(QueueId id) const {
  const QueueSlot* slot = typed_->rows.queue(id);
  return slot != nullptr && slot->backlog ? &*slot->backlog : nullptr;
}

void TypedTables::put_backlog_counters(QueueId id, std::optional<BacklogCounters> row) {
  if (row && row->counted_end() != kPidEnd) typed_->unindexed.insert(id);
  typed_->rows.queue(id)->backlog = std::move(row);
}

std::size_t TypedTables::index_step() const {
  return typed_->index_step;
}

void TypedTables::set_index_step(std::size_t visits) {
  typed_->index_step = visits;
}

bool TypedTables::indexing() const {
  return !typed_->unindexed.empty() || !typed_->discarded.empty();
}

bool TypedTables::continue_indexing() {
  TypedState& state = *typed_;
  if (!state.discarded.empty() && !state.discarded.back().drop_section()) state.discarded.pop_back();
  if (state.unindexed.empty()) return false;

  const auto next = state.unindexed.upper_bound(state.indexed_last);
  const QueueId id = state.indexed_last = next != state.unindexed.end() ? *next : *state.unindexed.begin();
  // Take the queue off the list of those with incomplete indexes or backlog counts. It is put back below if
  // this step does not finish them.
  state.unindexed.erase(id);

  QueueSlot& slot = *state.rows.queue(id);
  std::size_t visits = index_step();
  for (GroupSlot* registered : slot.registered) state.extend_ready(*this, *registered, visits);

  if (!slot.backlog) return false;
  continue_count(*this, id, *slot.backlog, index_step());
  if (slot.backlog->counted_end() != kPidEnd) state.unindexed.insert(id);
  return !state.unindexed.contains(id);
}

std::vector<TypedTables::ReadyChange>& TypedTables::take_ready_changes() {
  typed_->taken_ready_changes.swap(typed_->ready_changes);
  typed_->ready_changes.clear();
  return typed_->taken_ready_changes;
}

std::uint64_t TypedTables::take_typed_write_sum() {
  return std::exchange(typed_->write_sum, 0);
}

detail::MemoryAccounts& TypedTables::accounts() {
  return typed_->accounts;
}
const detail::MemoryAccounts& TypedTables::accounts() const {
  return typed_->accounts;
}

void TypedTables::charge_typed(detail::MemoryAccounts& to) const {
  typed_->rows.queues.each([&](std::uint64_t, const auto& slot) {
    to.charge(slot->queue.tenant, charged_bytes(slot->queue) + charged_bytes(slot->counters));
  });
  typed_->rows.groups.each(
      [&](std::uint64_t, const auto& slot) { to.charge(slot->group.tenant, charged_bytes(slot->group)); });
  typed_->rows.partitions.each([&](std::uint64_t id, const PartitionSlot& slot) {
    if (slot.exists()) to.add_partition({id}, queue(slot.row.queue)->tenant);
    std::int64_t bytes = slot.exists() ? charged_partition_bytes(slot.name) : 0;
    for (const CursorSlot& one : slot.cursors) bytes += charged_bytes(one.row());
    for (auto at = slot.appends.next(0); at; at = slot.appends.next(at->view.end + 1))
      bytes += charged_bytes(at->view);
    to.charge(Pid{id}, bytes);
  });
}

}  // namespace queen::store
