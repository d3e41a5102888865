#include "store/typed/typed_overlay.h"

#include <array>
#include <utility>

#include "base/small_vector.h"
#include "base/table_hash.h"
#include "store/typed/lookups.h"
#include "store/typed/shadow.h"

namespace queen::store {
namespace detail {

// A secondary index of the rows that unapplied log entries have changed. It maps a search key to ids, or
// pairs of ids, that may match; the caller must check each against the current row. Elements are sorted only
// when a search happens, because most are dropped before that. rollback() undoes the writes since
// savepoint(), and prune() drops those of applied entries.
class Candidates {
 public:
  using Key = std::array<std::uint64_t, 3>;  // the search key, followed by the one or two ids listed under it

  std::size_t size() const { return written_.size(); }
  void write(const Key& key, std::uint64_t epoch) { written_.push_back({key, epoch, {}}); }
  void savepoint() { written_before_ = written_.size(); }
  void rollback() {
    while (sorted_count_ > written_before_) unsort(written_[--sorted_count_]);
    written_.resize(written_before_);
  }
  void prune(std::uint64_t applied) {
    const auto kept = std::ranges::upper_bound(written_, applied, {}, &Written::epoch);
    for (auto at = written_.begin(); at != kept && sorted_count_ > 0; --sorted_count_) unsort(*at++);
    erase_front(written_, kept);
    savepoint();
  }

  // Calls `visit` with each pair of ids that this index lists under `key`, until it returns false. The pairs
  // come in ascending order, beginning with those whose first id is at least `from`.
  void scan(std::uint64_t key, std::uint64_t from, const auto& visit) const {
    for (; sorted_count_ < written_.size(); ++sorted_count_) {
      const Written& next = written_[sorted_count_];
      next.place = sorted_.insert(next.key).first;
      ++next.place->second.row;
    }
    for (auto at = sorted_.map.lower_bound({key, from, 0}); at != sorted_.map.end() && at->first[0] == key;
         ++at)
      if (!visit(at->first[1], at->first[2])) return;
  }
  // Returns the lowest id that this index lists under `key` and that `matches` accepts, or 0 if there is
  // none.
  std::uint64_t first(std::uint64_t key, const auto& matches) const {
    std::uint64_t found = 0;
    scan(key, 0, [&](std::uint64_t id, std::uint64_t) {
      if (matches(id)) found = id;
      return found == 0;
    });
    return found;
  }

 private:
  // A sorted map from each element of this index to the number of times that it was added.
  using Sorted = SortedRows<Key, std::size_t>;
  struct Written {
    Key key;
    std::uint64_t epoch;
    mutable Sorted::Map::iterator place;
  };

  void unsort(const Written& written) {
    if (--written.place->second.row == 0) sorted_.erase(written.place);
  }

  // Every (search key, ids) element that was added and not yet pruned, oldest first.
  std::vector<Written> written_;
  std::size_t written_before_ = 0;
  // A sorted copy of the oldest `sorted_count_` elements of `written_`. Each search first adds the rest.
  mutable Sorted sorted_;
  mutable std::size_t sorted_count_ = 0;
};

// The appends (one push's messages in one partition) of log entries that are not yet applied. An append never
// changes, so they are kept in the order of planning. rollback() undoes the writes since savepoint(), and
// prune() drops those of applied entries.
class PlannedAppends {
 public:
  std::size_t size() const { return written_.size(); }
  void write(Pid pid, const AppendView& append, std::uint64_t epoch) {
    numbers_[pid.value].push_back(pruned_ + written_.size());
    written_.push_back({pid, epoch, append, pruned_bytes_ + hashes_.size()});
    hashes_ += append.hashes;
  }
  // Returns the first append that ends at or after `offset`.
  std::optional<AppendView> next(Pid pid, std::int64_t offset) const {
    const auto found = numbers_.find(pid.value);
    if (found == numbers_.end()) return std::nullopt;
    const auto end_of = [this](std::size_t number) { return written_[number - pruned_].view.end; };
    const auto number = std::ranges::lower_bound(found->second, offset, {}, end_of);
    if (number == found->second.end()) return std::nullopt;
    const Written& append = written_[*number - pruned_];
    AppendView view = append.view;
    view.hashes = BytesView(hashes_).substr(append.hashes_at - pruned_bytes_, view.hashes.size());
    return view;
  }

  void savepoint() { written_before_ = written_.size(); }
  void rollback() {
    for (; written_.size() > written_before_; written_.pop_back()) {
      const auto found = numbers_.find(written_.back().pid.value);
      found->second.pop_back();
      if (found->second.empty()) numbers_.erase(found);
      hashes_.resize(written_.back().hashes_at - pruned_bytes_);
    }
  }
  void prune(std::uint64_t applied) {
    const auto kept = std::ranges::upper_bound(written_, applied, {}, &Written::epoch);
    pruned_ += static_cast<std::size_t>(kept - written_.begin());
    for (const Written& append : std::span(written_.begin(), kept)) {
      const auto found = numbers_.find(append.pid.value);
      if (found == numbers_.end()) continue;
      found->second.erase(found->second.begin(), std::ranges::lower_bound(found->second, pruned_));
      if (found->second.empty()) numbers_.erase(found);
    }
    const std::size_t bytes = kept == written_.end() ? hashes_.size() : kept->hashes_at - pruned_bytes_;
    pruned_bytes_ += bytes;
    erase_front(hashes_, hashes_.begin() + static_cast<std::ptrdiff_t>(bytes));
    erase_front(written_, kept);
    shrink_table(numbers_);
    savepoint();
  }

 private:
  struct Written {
    Pid pid;
    std::uint64_t epoch;
    // The metadata of one push to the partition. `view.hashes` must not be read, except for its size: the
    // transaction id hashes were copied to `hashes_`.
    AppendView view;
    std::size_t hashes_at;
  };

  std::vector<Written> written_;
  Bytes hashes_;
  // How many elements and bytes have been dropped from the front of `written_` and `hashes_` after their log
  // entries were applied. Stored positions include these amounts, so dropping does not change them.
  std::size_t pruned_ = 0, pruned_bytes_ = 0;
  std::size_t written_before_ = 0;
  // For each partition id, the sequence numbers of its unapplied appends. Subtracting `pruned_`, the number
  // of appends dropped so far, gives their indexes in `written_`.
  boost::unordered_flat_map<std::uint64_t, SmallVector<std::size_t, 4>> numbers_;
};

}  // namespace detail

using detail::Candidates;
using detail::HashedRows;
using detail::Shadow;
using detail::SortedRows;

// The rows that planned but unapplied log entries have changed. Null or nullopt stands for an erased row.
struct TypedOverlay::Rows {
  Shadow<std::uint64_t, std::unique_ptr<const Queue>, HashedRows> queues;
  Shadow<std::uint64_t, QueueCounters, HashedRows> counters;
  Shadow<std::uint64_t, std::optional<BacklogCounters>, HashedRows> backlogs;
  Shadow<std::uint64_t, std::unique_ptr<const Group>, HashedRows> groups;
  Shadow<std::uint64_t, std::int64_t, HashedRows> cursor_counts;
  Shadow<std::uint64_t, std::optional<Partition>, HashedRows> partitions;
  // The names of the partitions that unapplied log entries create, by partition id.
  Shadow<std::uint64_t, std::string, SortedRows> names;
  // The cursors that unapplied log entries have changed, by partition id and group id; nullopt if erased.
  Shadow<std::pair<std::uint64_t, std::uint64_t>, std::optional<CursorRow>, HashedRows> cursors;
  detail::PlannedAppends appends;
  Shadow<std::uint64_t, std::int64_t, HashedRows> dropped_below;

  Candidates new_ids;  // ids of new queues and groups in unapplied log entries, by the hash of their names
  Candidates new_partitions;  // ids of new partitions in unapplied log entries, by the hash of their names
  // Ids of the groups that get a new cursor in unapplied log entries, by partition id.
  Candidates new_cursors;
  // Partition and group ids of the leases in unapplied log entries, by the lease's hash.
  Candidates new_claims;
  Candidates touched;  // partitions whose row or cursors unapplied log entries have changed, by queue id

  void each(const auto& visit) {
    [&](auto&... table) { (visit(table), ...); }(queues, counters, backlogs, groups, cursor_counts,
                                                 partitions, names, cursors, appends, dropped_below, new_ids,
                                                 new_partitions, new_cursors, new_claims, touched);
  }
};

TypedOverlay::TypedOverlay(const View& base) : base_(base), rows_(std::make_unique<Rows>()) {}
TypedOverlay::~TypedOverlay() = default;

const Queue* TypedOverlay::queue(QueueId id) const {
  const auto* planned = rows_->queues.find(id.value);
  return planned != nullptr ? planned->get() : base_.queue(id);
}

const Queue* TypedOverlay::find_queue(std::string_view tenant, std::string_view name) const {
  ++operations_;
  if (const Queue* applied = base_.find_queue(tenant, name))
    if (const Queue* current = queue(applied->id)) return current;
  return queue({rows_->new_ids.first(table_hash(tenant, name), [&](std::uint64_t id) {
    const Queue* found = queue({id});
    return found != nullptr && found->name == name && found->tenant == tenant;
  })});
}

QueueCounters TypedOverlay::counters(QueueId id) const {
  const auto* planned = rows_->counters.find(id.value);
  return planned != nullptr ? *planned : base_.counters(id);
}

const Group* TypedOverlay::group(GroupId id) const {
  const auto* planned = rows_->groups.find(id.value);
  return planned != nullptr ? planned->get() : base_.group(id);
}

const Group* TypedOverlay::find_group(QueueId queue, std::string_view name) const {
  if (const Group* applied = base_.find_group(queue, name))
    if (const Group* current = group(applied->id)) return current;
  return group({rows_->new_ids.first(name_hash(queue, name), [&](std::uint64_t id) {
    const Group* found = group({id});
    return found != nullptr && found->queue == queue && found->name == name;
  })});
}

std::size_t TypedOverlay::cursor_count(GroupId id) const {
  const auto* planned = rows_->cursor_counts.find(id.value);
  return planned != nullptr ? static_cast<std::size_t>(*planned) : base_.cursor_count(id);
}

std::optional<Partition> TypedOverlay::partition(Pid pid) const {
  ++operations_;
  const auto* planned = rows_->partitions.find(pid.value);
  return planned != nullptr ? *planned : base_.partition(pid);
}

std::string_view TypedOverlay::partition_name(Pid pid) const {
  if (const auto* row = rows_->partitions.find(pid.value); row != nullptr && !*row) return {};
  const auto* planned = rows_->names.find(pid.value);
  return planned != nullptr ? *planned : base_.partition_name(pid);
}

std::optional<Pid> TypedOverlay::find_partition(QueueId queue, std::string_view name) const {
  if (const auto pid = base_.find_partition(queue, name); pid && partition(*pid)) return pid;
  const Pid pid{rows_->new_partitions.first(name_hash(queue, name), [&](std::uint64_t id) {
    const auto found = partition({id});
    return found && found->queue == queue && partition_name({id}) == name;
  })};
  return pid != Pid{} ? std::optional(pid) : std::nullopt;
}

// Partitions of unapplied log entries have higher ids than all those in the underlying store, so the store is
// searched first.
std::optional<Pid> TypedOverlay::next_pid(Pid from) const {
  if (const auto applied = base_.next_pid(from)) return applied;
  const auto planned = rows_->names.map().lower_bound(from.value);
  return planned != rows_->names.map().end() ? std::optional(Pid{planned->first}) : std::nullopt;
}

std::optional<Pid> TypedOverlay::next_partition(QueueId queue, Pid from) const {
  std::optional<Pid> found;
  const auto is_erased = [&](Pid pid) {
    if (partition(pid)) found = pid;
    return !found;
  };
  each_pid(base_, queue, from, is_erased);
  if (found) return found;
  rows_->touched.scan(queue.value, from.value,
                      [&](std::uint64_t id, std::uint64_t) { return is_erased({id}); });
  return found;
}

std::optional<CursorRow> TypedOverlay::cursor(Pid pid, GroupId group) const {
  ++operations_;
  const auto* planned = rows_->cursors.find({pid.value, group.value});
  return planned != nullptr ? *planned : base_.cursor(pid, group);
}

void TypedOverlay::each_cursor(Pid pid, VisitCursor visit) const {
  // The consumer groups that get a new cursor in this partition from a log entry that is not yet applied, in
  // descending order of name.
  std::vector<const Group*> added;
  rows_->new_cursors.scan(pid.value, 0, [&](std::uint64_t id, std::uint64_t) {
    if (cursor(pid, {id}) && !base_.cursor(pid, {id})) added.push_back(group({id}));
    return true;
  });
  std::ranges::sort(added, std::greater(), [](const Group* one) { return one->name.view(); });

  bool more = true;
  const auto visit_current = [&](GroupId id) {
    if (const auto row = cursor(pid, id); more && row) more = visit(*group(id), *row);
  };
  base_.each_cursor(pid, [&](const Group& applied, const CursorRow&) {
    for (; !added.empty() && added.back()->name.view() < applied.name.view(); added.pop_back())
      visit_current(added.back()->id);
    visit_current(applied.id);
    return more;
  });
  for (; !added.empty(); added.pop_back()) visit_current(added.back()->id);
}

std::optional<TypedView::Claim> TypedOverlay::next_claim(const LeaseId& lease, Pid from) const {
  const auto holds = [&](const Claim& claim) {
    const auto row = cursor(claim.pid, claim.group);
    return row && row->worker == lease;
  };
  auto found = base_.next_claim(lease, from);
  while (found && !holds(*found)) found = base_.next_claim(lease, Pid{found->pid.value + 1});
  rows_->new_claims.scan(table_hash(lease.uuid.view()), from.value, [&](std::uint64_t pid, std::uint64_t id) {
    if (found && found->pid.value <= pid) return false;
    if (const Claim claim{{pid}, {id}}; holds(claim)) found = claim;
    return true;
  });
  return found;
}

LiveLeases TypedOverlay::live_leases(GroupId id, std::int64_t now_us) const {
  const Group* current = group(id);
  if (current == nullptr) return {};

  LiveLeases out = base_.live_leases(id, now_us);
  const auto is_live = [&](const std::optional<CursorRow>& row) {
    return row && row->worker && row->lease_expires > now_us;
  };
  // Count the leases that the store has just visited as work of the planner. It visits about as many as are
  // live or expired, whichever is fewer.
  operations_ += std::min(out.count, base_.live_leases(id, 0).count - out.count);

  rows_->touched.scan(current->queue.value, 0, [&](std::uint64_t pid, std::uint64_t) {
    ++operations_;
    const auto* planned = rows_->cursors.find({pid, id.value});
    if (planned == nullptr) return true;
    if (is_live(base_.cursor({pid}, id))) --out.count;
    if (is_live(*planned)) out = {out.count + 1, std::min(out.first_expiry_us, *(*planned)->lease_expires)};
    return true;
  });
  return out;
}

std::optional<AppendView> TypedOverlay::next_append(Pid pid, std::int64_t offset) const {
  ++operations_;
  if (const auto* dropped = rows_->dropped_below.find(pid.value)) offset = std::max(offset, *dropped);
  if (const auto applied = base_.next_append(pid, offset)) return applied;
  return rows_->appends.next(pid, offset);
}

NextDue TypedOverlay::next_ready(GroupId id, Pid from, Pid end, std::int64_t now_us) const {
  const Group* current = group(id);
  if (current == nullptr || !current->row) return {};
  if (changes_readiness(base_.group(id), *current) ||
      changes_readiness(base_.queue(current->queue), *queue(current->queue)))
    return scan_ready(*current, from, end, now_us);

  // The store's index of poppable partitions is out of date for the partitions that unapplied log entries
  // have changed. So evaluate each of those here, and use the index for the ranges of partition ids between
  // them.
  NextDue out;
  const auto found_in_base = [&](Pid below) {
    const NextDue applied = base_.next_ready(id, from, below, now_us);
    out = {applied.pid, std::min(out.later_us, applied.later_us), applied.partial};
    return out.pid.has_value();
  };
  rows_->touched.scan(current->queue.value, from.value, [&](std::uint64_t pid, std::uint64_t) {
    if (pid >= end.value || found_in_base({pid})) return false;
    from = {pid + 1};
    return !out.take({pid}, ready_at(*this, {pid}, *current), now_us);
  });
  if (!out.pid) found_in_base(end);
  return out;
}

// Finds a partition that the group may pop by visiting all partitions of the queue. This replaces the store's
// index while an unapplied change of the group or queue makes that unusable. A large queue would take too
// long and is not scanned: the result is marked `partial`, and the pop is repeated after the change has been
// applied.
NextDue TypedOverlay::scan_ready(const Group& group, Pid from, Pid end, std::int64_t now_us) const {
  NextDue out;
  if (!may_have_ready(*this, group)) return out;
  if (std::cmp_greater(counters(group.queue).partitions, index_step())) return {.pid = {}, .partial = true};
  each_pid(*this, group.queue, from,
           [&](Pid pid) { return pid < end && !out.take(pid, ready_at(*this, pid, group), now_us); });
  return out;
}

std::uint64_t TypedOverlay::next_id() const {
  return std::max(next_id_, base_.next_id());
}

// `operations_` measures the work that planning causes. This write and those below also add to it the updates
// of the indexes of poppable partitions that the store will make when it applies the change.
void TypedOverlay::put_queue(Queue row) {
  const QueueId id = row.id;
  const Queue* before = queue(id);
  typed_growth_.bytes += charged_bytes(row) - (before != nullptr ? charged_bytes(*before) : 0);
  if (changes_readiness(before, row))
    operations_ +=
        std::min(static_cast<std::size_t>(counters(id).partitions * counters(id).groups), index_step());
  if (before == nullptr) {
    rows_->new_ids.write({table_hash(row.tenant, row.name), id.value}, epoch_);
    next_id_ = id.value + 1;
  }
  rows_->queues.write(id.value, epoch_) = std::make_unique<const Queue>(std::move(row));
}

void TypedOverlay::put_counters(QueueId id, const QueueCounters& row) {
  typed_growth_.bytes += charged_bytes(row) - charged_bytes(counters(id));
  rows_->counters.write(id.value, epoch_) = row;
}

// A push may have thousands of appends to one queue. Only the first of them copies the counters.
void TypedOverlay::count_append(QueueId id, const AppendView& append) {
  if (QueueCounters* row = rows_->counters.last_written(id.value, epoch_))
    return add_to_counters(*row, append);
  TypedView::count_append(id, append);
}

void TypedOverlay::put_group(Group row) {
  const GroupId id = row.id;
  const Group* before = group(id);
  if (changes_readiness(before, row))
    operations_ += std::min(static_cast<std::size_t>(counters(row.queue).partitions), index_step());
  if (before == nullptr) {
    typed_growth_.bytes += charged_bytes(row);
    rows_->new_ids.write({name_hash(row.queue, row.name), id.value}, epoch_);
    next_id_ = id.value + 1;
  }
  rows_->groups.write(id.value, epoch_) = std::make_unique<const Group>(std::move(row));
}

void TypedOverlay::erase_queue(QueueId id) {
  typed_growth_.bytes -= charged_bytes(*queue(id));
  put_counters(id, {});
  rows_->queues.write(id.value, epoch_) = nullptr;
}

void TypedOverlay::erase_group(GroupId id) {
  typed_growth_.bytes -= charged_bytes(*group(id));
  rows_->groups.write(id.value, epoch_) = nullptr;
}

void TypedOverlay::touch(Pid pid) {
  if (const auto row = partition(pid)) rows_->touched.write({row->queue.value, pid.value}, epoch_);
}

void TypedOverlay::add_partition(Pid pid, std::string_view name, const Partition& row) {
  typed_growth_.bytes += charged_partition_bytes(name);
  rows_->names.write(pid.value, epoch_) = name;
  rows_->new_partitions.write({name_hash(row.queue, name), pid.value}, epoch_);
  put_partition(pid, row);
}

void TypedOverlay::put_partition(Pid pid, const Partition& row) {
  operations_ += static_cast<std::uint64_t>(counters(row.queue).groups);
  rows_->partitions.write(pid.value, epoch_) = row;
  rows_->touched.write({row.queue.value, pid.value}, epoch_);
}

void TypedOverlay::erase_partition(Pid pid) {
  operations_ += static_cast<std::uint64_t>(counters(partition(pid).value().queue).groups);
  typed_growth_.bytes -= charged_partition_bytes(partition_name(pid));
  touch(pid);
  rows_->partitions.write(pid.value, epoch_).reset();
}

void TypedOverlay::put_cursor(Pid pid, GroupId group, const CursorRow& row) {
  const auto before = cursor(pid, group);
  typed_growth_.bytes += charged_bytes(row) - (before ? charged_bytes(*before) : 0);
  if (!before) {
    typed_growth_.adds_cursor = true;
    const auto count = static_cast<std::int64_t>(cursor_count(group));
    rows_->cursor_counts.write(group.value, epoch_) = count + 1;
    rows_->new_cursors.write({pid.value, group.value}, epoch_);
  }

  if (row.worker)
    rows_->new_claims.write({table_hash(row.worker->uuid.view()), pid.value, group.value}, epoch_);
  rows_->cursors.write({pid.value, group.value}, epoch_) = row;
  touch(pid);
}

void TypedOverlay::erase_cursor(Pid pid, GroupId group) {
  typed_growth_.bytes -= charged_bytes(cursor(pid, group).value());
  const auto count = static_cast<std::int64_t>(cursor_count(group));
  rows_->cursor_counts.write(group.value, epoch_) = count - 1;
  rows_->cursors.write({pid.value, group.value}, epoch_).reset();
  // Mark the partition as changed, so that live_leases() stops counting the erased cursor's lease. touch()
  // cannot be used, because it ignores deleted partitions, whose leases count too.
  rows_->touched.write({this->group(group)->queue.value, pid.value}, epoch_);
}

void TypedOverlay::add_append(Pid pid, const AppendView& append) {
  ++operations_;
  typed_growth_.bytes += charged_bytes(append);
  rows_->appends.write(pid, append, epoch_);
}

void TypedOverlay::drop_appends(Pid pid, std::int64_t offset) {
  std::int64_t below = 0;
  each_append(*this, pid, 0, [&](const AppendView& append) {
    if (append.end >= offset) return false;
    typed_growth_.bytes -= charged_bytes(append);
    below = append.end + 1;
    return true;
  });
  if (below > 0) rows_->dropped_below.write(pid.value, epoch_) = below;
}

const BacklogCounters* TypedOverlay::backlog_counters(QueueId id) const {
  const auto* planned = rows_->backlogs.find(id.value);
  if (planned == nullptr) return base_.backlog_counters(id);
  return *planned ? &**planned : nullptr;
}

void TypedOverlay::put_backlog_counters(QueueId id, std::optional<BacklogCounters> row) {
  rows_->backlogs.write(id.value, epoch_) = std::move(row);
}

void TypedOverlay::prune_typed(std::uint64_t applied) {
  rows_->each([&](auto& table) { table.prune(applied); });
}

void TypedOverlay::clear_typed() {
  rows_ = std::make_unique<Rows>();
  next_id_ = 0;
}

void TypedOverlay::typed_savepoint() {
  rows_->each([](auto& table) { table.savepoint(); });
  saved_next_id_ = next_id_;
  typed_growth_ = {};
}

void TypedOverlay::rollback_typed() {
  rows_->each([](auto& table) { table.rollback(); });
  next_id_ = saved_next_id_;
  typed_growth_ = {};
}

std::size_t TypedOverlay::typed_changes() const {
  std::size_t count = 0;
  rows_->each([&](const auto& table) { count += table.size(); });
  return count;
}

}  // namespace queen::store
