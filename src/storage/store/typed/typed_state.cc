#include "store/typed/typed_state.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::store::detail {
namespace {

// Hashes a struct field by field (those in BOOST_DESCRIBE_STRUCT), so that padding and the contents of empty
// optionals do not count.
class FieldHash {
 public:
  [[gnu::flatten]] static std::uint32_t of(const auto&... values) {
    FieldHash hash;
    (hash.add(values), ...);
    const BytesView bytes(reinterpret_cast<const char*>(hash.words_.data()),
                          hash.count_ * sizeof(std::uint64_t));
    return static_cast<std::uint32_t>(xxh3_64(bytes));
  }

 private:
  void add(std::integral auto number) { words_.at(count_++) = static_cast<std::uint64_t>(number); }
  void add(BytesView bytes) { add(bytes.empty() ? 0 : xxh3_64(bytes)); }
  void add(const std::vector<Hash128>& hashes) {
    add(BytesView(reinterpret_cast<const char*>(hashes.data()), hashes.size() * sizeof(Hash128)));
  }
  void add(const Uuid& id) {
    add(load_le<std::uint64_t>(id.view().data()));
    add(load_le<std::uint64_t>(id.view().data() + 8));
  }
  template <class T>
  void add(const std::optional<T>& value) {
    add(value.has_value());
    if (value) add(*value);
  }
  template <class Row>
    requires boost::describe::has_describe_members<Row>::value
  void add(const Row& row) {
    boost::mp11::mp_for_each<boost::describe::describe_members<Row, boost::describe::mod_public>>(
        [&](auto field) { this->add(row.*field.pointer); });
  }

  std::array<std::uint64_t, 64> words_;
  std::size_t count_ = 0;
};

const CursorRow kIdleCursor;

std::int64_t charged_slot_bytes(const CursorSlot& slot) {
  return charged_bytes(slot.active ? slot.active->row : kIdleCursor);
}

auto cursor_position(auto& slot, const GroupSlot& owner) {
  return std::ranges::lower_bound(slot.cursors, owner.group.name.view(), {}, &CursorSlot::name);
}

}  // namespace

void NameIndex::insert(std::uint64_t hash, std::uint64_t id) {
  constexpr std::size_t kUnsplitMax = 50'000, kShards = 256;
  if (size_ == kUnsplitMax && shards_.size() == 1) {
    const Shard all = std::exchange(shards_.front(), Shard());
    shards_.resize(kShards);
    for (const Entry& entry : all) shards_[shard_of(entry.hash)].insert(entry);
  }
  size_ += shards_[shard_of(hash)].insert(entry_of(hash, id)).second ? 1 : 0;
}

void NameIndex::erase(std::uint64_t hash, std::uint64_t id) {
  Shard& shard = shards_[shard_of(hash)];
  size_ -= shard.erase(entry_of(hash, id));
  if (shard.size() * 16 < shard.bucket_count()) shard.rehash(0);
}

std::uint32_t checksum_of(const QueueSlot& slot) {
  return FieldHash::of(slot.queue.hash, slot.counters);
}
std::uint32_t checksum_of(Pid pid, const Queue& queue, const PartitionSlot& slot) {
  return FieldHash::of(pid.value, queue.hash, slot.name, slot.row);
}
std::uint32_t checksum_of(Pid pid, std::string_view group, const CursorRow& cursor) {
  return FieldHash::of(pid.value, group, cursor);
}
std::uint32_t checksum_of(Pid pid, const AppendView& append) {
  return FieldHash::of(pid.value, append);
}

CursorRow CursorSlot::row() const {
  CursorRow out = active ? active->row : kIdleCursor;
  out.committed = committed;
  out.total_consumed = total_consumed;
  out.created_at = created_at;
  out.released = has_released ? std::optional(released) : std::nullopt;
  out.rate_empty_at = rate_empty_at;
  return out;
}

QueueSlot* TypedRows::queue(QueueId id) const {
  const auto* slot = queues.find(id.value);
  return slot != nullptr ? slot->get() : nullptr;
}

GroupSlot* TypedRows::group(GroupId id) const {
  const auto* slot = groups.find(id.value);
  return slot != nullptr ? slot->get() : nullptr;
}

const CursorSlot* TypedRows::cursor(const PartitionSlot& slot, GroupId id) const {
  constexpr std::size_t kLinearMax = 4;
  if (slot.cursors.size() <= kLinearMax) {
    const auto at =
        std::ranges::find(slot.cursors, id, [](const CursorSlot& one) { return one.owner->group.id; });
    return at != slot.cursors.end() ? &*at : nullptr;
  }
  const GroupSlot* owner = group(id);
  if (owner == nullptr) return nullptr;
  const auto at = cursor_position(slot, *owner);
  return at != slot.cursors.end() && at->owner == owner ? &*at : nullptr;
}

QueueSlot& TypedRows::put_queue(Queue row) {
  auto& slot = queues[row.id.value];
  if (slot) {
    slot->queue.row = std::move(row.row);
    return *slot;
  }
  INVARIANT(row.id.value == next_id, "new queue with id {}, expected {}", row.id.value, next_id);
  queue_names.insert(table_hash(row.tenant, row.name), next_id++);
  slot = std::make_unique<QueueSlot>();
  slot->queue = std::move(row);
  slot->checksum = checksum_of(*slot);
  return *slot;
}

GroupSlot& TypedRows::put_group(Group row) {
  auto& slot = groups[row.id.value];
  if (!slot) {
    INVARIANT(row.id.value == next_id, "new group with id {}, expected {}", row.id.value, next_id);
    group_names.insert(name_hash(row.queue, row.name), next_id++);
    slot = std::make_unique<GroupSlot>();
  }
  if (row.row && !slot->group.row) queue(row.queue)->registered.push_back(slot.get());
  if (!row.row && slot->group.row) std::erase(queue(row.queue)->registered, slot.get());
  if (row.row)
    unregistered.erase({row.queue, row.id});
  else
    unregistered.emplace(row.queue, row.id);
  slot->group = std::move(row);
  return *slot;
}

void TypedRows::erase_queue(QueueId id) {
  const QueueSlot& slot = *queue(id);
  INVARIANT(slot.registered.empty(), "queue {} is erased before its groups", slot.queue.name);
  INVARIANT(slot.partition_names.size() == 0, "queue {} is erased before its partitions", slot.queue.name);
  queue_names.erase(table_hash(slot.queue.tenant, slot.queue.name), id.value);
  queues.erase(id.value);
}

void TypedRows::erase_group(GroupId id) {
  GroupSlot* slot = group(id);
  INVARIANT(slot->cursors == 0, "group {} is erased before its cursors", slot->group.name.view());
  if (slot->group.row) std::erase(queue(slot->group.queue)->registered, slot);
  unregistered.erase({slot->group.queue, id});
  group_names.erase(name_hash(slot->group.queue, slot->group.name), id.value);
  groups.erase(id.value);
}

std::int64_t TypedRows::resize(Keyspace keyspace, std::int64_t rows, std::int64_t bytes) {
  TableSize& table = sizes_[static_cast<std::size_t>(keyspace)];
  table.rows += static_cast<std::size_t>(rows);
  table.bytes += static_cast<std::size_t>(bytes);
  return bytes;
}

std::int64_t TypedRows::add_partition(Pid pid, PartitionSlot& slot, std::string_view name,
                                      const Partition& row) {
  QueueSlot& owner = *queue(row.queue);
  slot.row = row;
  slot.name = std::string(name);
  slot.checksum = checksum_of(pid, owner.queue, slot);
  owner.pids.insert(pid.value);
  owner.write_times.note(pid, row.last_write_at);
  owner.partition_names.insert(table_hash(name), pid.value);
  return resize(Keyspace::partitions, 1, charged_partition_bytes(name));
}

std::int64_t TypedRows::erase_partition(Pid pid, PartitionSlot& slot) {
  QueueSlot& owner = *queue(slot.row.queue);
  const std::string name = std::exchange(slot.name, {});
  owner.pids.erase(pid.value);
  owner.write_times.erased(owner.pids, pid);
  owner.partition_names.erase(table_hash(name), pid.value);
  for (const CursorSlot& cursor : slot.cursors) ++cursor.owner->orphans;
  slot.row = {};
  return resize(Keyspace::partitions, -1, -charged_partition_bytes(name));
}

void TypedRows::activate(Pid pid, CursorSlot& slot, const CursorRow& row) {
  if (spare_cursors_.empty()) spare_cursors_.push_back(std::make_unique<ActiveCursor>());
  slot.active = std::move(spare_cursors_.back());
  spare_cursors_.pop_back();
  slot.active->pid = pid;
  slot.active->group = slot.owner->group.id;
  slot.active->row = row;
  if (row.held()) holds.emplace(slot.owner->group.queue, pid, slot.owner->group.id);
  if (!row.worker) return;
  leases.insert(*slot.active);
  // Insert into the group's leases, sorted by expiry, with the end as a hint: a new lease usually expires
  // last.
  slot.owner->leases.insert(slot.owner->leases.end(), *slot.active);
}

void TypedRows::deactivate(CursorSlot& slot) {
  auto active = std::move(slot.active);
  if (!active) return;
  if (active->row.held()) holds.erase({slot.owner->group.queue, active->pid, active->group});
  if (active->is_linked()) {
    leases.erase(leases.iterator_to(*active));
    slot.owner->leases.erase(slot.owner->leases.iterator_to(*active));
  }
  if (spare_cursors_.size() < kSpareCursorsMax && active->row.metadata.empty())
    spare_cursors_.push_back(std::move(active));
}

std::pair<CursorSlot&, std::int64_t> TypedRows::put_cursor(Pid pid, PartitionSlot& slot, GroupSlot& owner,
                                                           const CursorRow& row) {
  auto at = cursor_position(slot, owner);
  const bool is_new = at == slot.cursors.end() || at->owner != &owner;
  const std::int64_t bytes = charged_bytes(row) - (is_new ? 0 : charged_slot_bytes(*at));

  if (is_new) {
    // Grow the vector by an eighth. The usual doubling would waste a quarter of the memory of all cursors.
    if (const std::size_t count = slot.cursors.size(); count == slot.cursors.capacity())
      slot.cursors.reserve(count + 1 + count / 8);
    at = slot.cursors.emplace(cursor_position(slot, owner));
    at->owner = &owner;
    ++owner.cursors;
    if (!slot.exists()) ++owner.orphans;
  }

  deactivate(*at);
  at->committed = row.committed;
  at->total_consumed = row.total_consumed;
  at->created_at = row.created_at;
  at->has_released = row.released.has_value();
  at->released = row.released.value_or(ReleasedLease{});
  at->rate_empty_at = row.rate_empty_at;
  at->checksum = checksum_of(pid, at->name(), row);
  if (!is_idle(row)) activate(pid, *at, row);

  return {*at, resize(Keyspace::cursors, is_new ? 1 : 0, bytes)};
}

std::int64_t TypedRows::erase_cursor(PartitionSlot& slot, GroupSlot& owner) {
  const auto at = cursor_position(slot, owner);
  INVARIANT(at != slot.cursors.end() && at->owner == &owner, "group {} has no cursor to erase",
            owner.group.name.view());

  const std::int64_t bytes = charged_slot_bytes(*at);
  deactivate(*at);
  slot.cursors.erase(at);
  if (slot.cursors.size() * 4 <= slot.cursors.capacity() * 3) slot.cursors.shrink_to_fit();
  --owner.cursors;
  if (!slot.exists()) --owner.orphans;
  return resize(Keyspace::cursors, -1, -bytes);
}

std::int64_t TypedRows::add_append(PartitionSlot& slot, const StoredAppend& append) {
  const AppendView& view = append.view;
  INVARIANT(AppendIds{view.hashes}.has_count(view.count()), "{} messages have {} bytes of hashes",
            view.count(), view.hashes.size());
  slot.appends.add(append);
  return resize(Keyspace::txns, 1, charged_bytes(view));
}

std::int64_t TypedRows::drop_appends(PartitionSlot& slot, std::int64_t offset,
                                     FunctionRef<void(std::int64_t base)> dropped) {
  std::int64_t bytes = 0;
  for (auto at = slot.appends.next(0); at && at->view.end < offset;
       at = slot.appends.next(at->view.end + 1)) {
    bytes += resize(Keyspace::txns, -1, -charged_bytes(at->view));
    dropped(at->view.base);
  }
  slot.appends.drop(offset);
  return bytes;
}

}  // namespace queen::store::detail
