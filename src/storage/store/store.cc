#include "store/store.h"

#include <pthread.h>

#include <algorithm>
#include <atomic>
#include <span>
#include <utility>

#include "base/invariant.h"
#include "store/row_indexes.h"
#include "store/table/table.h"
#include "store/typed/memory_accounts.h"

namespace queen::store {
namespace {

// Returns whether typed_size() tracks the table. `counters` is not tracked, because in memory its rows are
// fields of partitions and queues.
bool has_typed_size(Keyspace keyspace) {
  return kind_of(keyspace) == TableKind::typed && keyspace != Keyspace::counters;
}

// A writer-preferring lock. libstdc++'s std::shared_mutex prefers readers, which would starve the thread that
// applies log entries.
class RwLock {
 public:
  RwLock() {
    pthread_rwlockattr_t attributes;
    pthread_rwlockattr_init(&attributes);
    pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    pthread_rwlock_init(&lock_, &attributes);
    pthread_rwlockattr_destroy(&attributes);
  }
  ~RwLock() { pthread_rwlock_destroy(&lock_); }
  RwLock(const RwLock&) = delete;
  RwLock& operator=(const RwLock&) = delete;

  void lock() {
    waiting_.fetch_add(1);
    check(pthread_rwlock_wrlock(&lock_));
    if (waiting_.fetch_sub(1) == 1) waiting_.notify_all();
  }
  // Takes the write lock, but first lets the threads that wait in lock() go ahead. Otherwise the calling
  // thread could keep reacquiring the lock before they wake up.
  void lock_low_priority() {
    for (int waiting = waiting_.load(); waiting != 0; waiting = waiting_.load()) waiting_.wait(waiting);
    check(pthread_rwlock_wrlock(&lock_));
  }
  void lock_shared() { check(pthread_rwlock_rdlock(&lock_)); }
  void unlock() { check(pthread_rwlock_unlock(&lock_)); }

 private:
  // Aborts if a pthread lock call has failed. EDEADLK means that a thread tried to lock recursively.
  static void check(int error) { INVARIANT(error == 0, "store lock failed: error {}", error); }
  pthread_rwlock_t lock_;
  std::atomic<int> waiting_{0};  // number of writers that are waiting in lock()
};

}  // namespace

struct Store::State {
  std::array<detail::Table, kKeyspaceCount> tables;
  RowIndexes indexes;
  // For each table, the changed keys whose rows the checkpoint in progress has yet to copy.
  std::array<detail::KeyList, kKeyspaceCount> changed;
  Delta delta;  // the changed rows that the checkpoint in progress has copied so far
  // Set if `delta` begins with the rows of a checkpoint that could not be written, so that it may have both
  // an old and a new version of a row.
  bool delta_repeats = false;
  std::optional<Delta> failed;
  std::uint64_t write_sum = 0;
  std::atomic<bool> delta_pending{false};
  mutable RwLock mutex;
  const VerifyReads verify_reads;

  explicit State(VerifyReads verify) : verify_reads(verify) {}
  void verify_read(Keyspace keyspace, BytesView key, const detail::Table::RowRef& row) const;
  void take(Keyspace keyspace, std::span<const BytesView> keys);
  detail::Table& table(Keyspace keyspace) {
    INVARIANT(kind_of(keyspace) == TableKind::ordered, "{} is not an ordered table", name_of(keyspace));
    return tables[static_cast<std::size_t>(keyspace)];
  }
};

Store::Store(VerifyReads verify_reads, const Bounds& bounds)
    : TypedTables(verify_reads), SharedStore(bounds), state_(std::make_unique<State>(verify_reads)) {}
Store::~Store() = default;

ReadView SharedStore::read() const {
  return ReadView(static_cast<const Store&>(*this));
}
Store::WriteLock Store::write_lock() {
  return WriteLock(*this);
}

ReadView::ReadView(const Store& store) : store_(store) {
  store_.state_->mutex.lock_shared();
}
ReadView::~ReadView() {
  store_.state_->mutex.unlock();
}
Store::WriteLock::WriteLock(Store& store) : store_(store) {
  store.state_->mutex.lock();
}
Store::WriteLock::~WriteLock() {
  store_.state_->mutex.unlock();
}

void Store::State::verify_read(Keyspace keyspace, BytesView key, const detail::Table::RowRef& row) const {
  if (verify_reads == VerifyReads::no || row_checksum(keyspace, key, row.value) == row.checksum) return;
  INVARIANT(false, "{}", row_corruption(keyspace, key, "checksum does not match in memory").what);
}

std::optional<BytesView> Store::find(Keyspace keyspace, BytesView key) const {
  const auto found = state_->table(keyspace).find(key);
  if (!found) return std::nullopt;
  state_->verify_read(keyspace, key, *found);
  return found->value;
}

void Store::put(Keyspace keyspace, BytesView key, BytesView value) {
  INVARIANT(!key.empty() && key.size() <= kKeyBytesMax, "key of {} bytes in {}", key.size(),
            name_of(keyspace));

  detail::Table& table = state_->table(keyspace);
  const std::size_t rows = table.rows(), value_bytes = table.value_bytes();
  const std::uint64_t checksum = row_checksum(keyspace, key, value);
  state_->write_sum += checksum;
  if (RowIndexes::cover(keyspace)) state_->indexes.update(keyspace, key, find(keyspace, key), value);
  table.put(key, value, checksum);

  const bool inserted = table.rows() > rows;
  const std::int64_t bytes = inserted ? charged_bytes(key.size() + value.size())
                                      : static_cast<std::int64_t>(table.value_bytes() - value_bytes);
  if (bytes != 0) accounts().charge(keyspace, key, value, bytes);
}

bool Store::erase(Keyspace keyspace, BytesView key) {
  detail::Table& table = state_->table(keyspace);
  const bool needs_value = detail::MemoryAccounts::needs_value(keyspace);
  if (const auto value = needs_value ? find(keyspace, key) : std::nullopt)
    accounts().charge(keyspace, key, *value, -charged_bytes(key.size() + value->size()));

  if (RowIndexes::cover(keyspace)) state_->indexes.update(keyspace, key, find(keyspace, key), std::nullopt);

  const std::size_t value_bytes = table.value_bytes();
  if (!table.erase(key)) return false;
  state_->write_sum -= row_checksum(keyspace, key, {}) | 1;
  if (!needs_value)
    accounts().charge(keyspace, key, {}, -charged_bytes(key.size() + value_bytes - table.value_bytes()));
  return true;
}

std::uint64_t Store::take_write_sum() {
  return std::exchange(state_->write_sum, 0) + take_typed_write_sum();
}

detail::MemoryAccounts Store::count_accounts() const {
  detail::MemoryAccounts out;
  charge_typed(out);
  for (std::size_t i = 0; i < kKeyspaceCount; ++i) {
    state_->tables[i].scan({}, {}, [&](BytesView key, const detail::Table::RowRef& row) {
      out.charge(static_cast<Keyspace>(i), key, row.value, charged_bytes(key.size() + row.value.size()));
      return true;
    });
  }
  return out;
}

std::int64_t Store::memory_of(std::string_view tenant) const {
  return accounts().bytes_of(tenant);
}

MemoryByTenant Store::memory_by_tenant() const {
  return accounts().all();
}

MemoryByTenant Store::count_memory() const {
  return count_accounts().all();
}

void Store::end_load() {
  end_typed_load();
  accounts() = count_accounts();
}

void Store::scan(Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const {
  state_->table(keyspace).scan(prefix, from, [&](BytesView key, const detail::Table::RowRef& row) {
    state_->verify_read(keyspace, key, row);
    return visit(key, row.value);
  });
}

std::optional<View::Row> Store::last_at_or_below(Keyspace keyspace, BytesView prefix, BytesView to) const {
  auto row = state_->table(keyspace).last_at_or_below(prefix, to);
  if (row && state_->verify_reads == VerifyReads::yes)
    state_->verify_read(keyspace, row->key, *state_->table(keyspace).find(row->key));
  return row;
}

std::size_t Store::count(Keyspace keyspace, BytesView from, BytesView end) const {
  return state_->table(keyspace).count(from, end);
}

const RowIndexes& Store::indexes() const {
  return state_->indexes;
}

void Store::scan_stored(Keyspace keyspace, const Visit& visit) const {
  if (kind_of(keyspace) == TableKind::typed) return scan_typed(keyspace, visit);
  scan(keyspace, {}, {}, visit);
}

Status Store::load(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum) {
  INVARIANT(!key.empty() && key.size() <= kKeyBytesMax, "key of {} bytes in {}", key.size(),
            name_of(keyspace));
  if (kind_of(keyspace) == TableKind::typed)
    return decode_typed(std::array{DeltaRow{keyspace, key, value}})();
  state_->table(keyspace).append(key, value, checksum);
  if (RowIndexes::cover(keyspace)) state_->indexes.update(keyspace, key, std::nullopt, value);
  return {};
}

std::size_t Store::rows(Keyspace keyspace) const {
  if (kind_of(keyspace) == TableKind::ordered) return state_->table(keyspace).rows();
  if (has_typed_size(keyspace)) return typed_size(keyspace).rows;
  std::size_t out = 0;
  scan_stored(keyspace, [&](BytesView, BytesView) {
    ++out;
    return true;
  });
  return out;
}

std::size_t Store::bytes(Keyspace keyspace) const {
  if (kind_of(keyspace) == TableKind::ordered) return state_->table(keyspace).block_bytes();
  return has_typed_size(keyspace) ? typed_size(keyspace).bytes : 0;
}

TableSize Store::changes() const {
  TableSize out = typed_changes();
  if (state_->failed) {
    out.rows += state_->failed->count();
    out.bytes += state_->failed->bytes();
  }
  for (const detail::Table& table : state_->tables) {
    out.rows += table.dirty();
    out.bytes += table.dirty_bytes();
  }
  return out;
}

void Store::begin_delta() {
  INVARIANT(!state_->delta_pending, "the previous delta has not been collected");
  state_->delta_pending = true;
  for (std::size_t i = 0; i < kKeyspaceCount; ++i) state_->changed[i] = state_->tables[i].end_generation();
  state_->delta_repeats = state_->failed.has_value();
  if (state_->failed) state_->delta = std::move(*state_->failed);
  state_->failed.reset();
  begin_typed_delta(state_->delta);
}

void Store::State::take(Keyspace keyspace, std::span<const BytesView> keys) {
  for (const BytesView key : keys) {
    const auto then = table(keyspace).take_changed(key);
    if (then)
      delta.put(keyspace, key, then->value, then->checksum);
    else
      delta.erase(keyspace, key);
  }
}

Delta Store::collect(Locked locked) {
  INVARIANT(state_->delta_pending, "collect_delta() called without begin_delta()");
  const std::size_t slice_rows = bounds().delta_rows;
  const auto with_lock = [&](const auto& slice) {
    if (locked == Locked::no) state_->mutex.lock_low_priority();
    slice();
    if (locked == Locked::no) state_->mutex.unlock();
  };

  for (std::size_t i = 0; i < kKeyspaceCount; ++i) {
    const detail::KeyList changed = std::exchange(state_->changed[i], {});
    const std::vector<BytesView> keys = changed.sorted();
    for (std::size_t from = 0; from < keys.size(); from += slice_rows) {
      const auto some = std::span(keys).subspan(from, std::min(slice_rows, keys.size() - from));
      with_lock([&] { state_->take(static_cast<Keyspace>(i), some); });
    }
  }
  for (bool more = true; more;) with_lock([&] { more = collect_typed(slice_rows); });

  Delta out = std::exchange(state_->delta, {});
  // After a failed checkpoint, `out` may have both the old and the new version of a row. Drop the old ones,
  // or it would grow with every failed attempt while the volume is full.
  if (state_->delta_repeats) out.drop_replaced();
  state_->delta_pending = false;
  return out;
}

Delta Store::collect_delta() {
  return collect(Locked::no);
}

Delta Store::take_delta() {
  begin_delta();
  return collect(Locked::yes);
}

void Store::requeue_delta(Delta delta) {
  INVARIANT(!state_->delta_pending && !state_->failed, "only the last delta can be requeued");
  state_->failed = std::move(delta);
}

Result<VerifyProgress> Store::verify(const ScanPosition& from, std::size_t rows_max) const {
  if (kind_of(from.keyspace) == TableKind::typed) return verify_typed(from, rows_max);

  VerifyProgress out;
  std::optional<Error> damage;
  Bytes last = from.after;
  state_->table(from.keyspace).scan({}, from.after, [&](BytesView key, const detail::Table::RowRef& row) {
    if (key == from.after) return true;
    if (out.rows == rows_max) {
      out.next = ScanPosition{from.keyspace, last};
      return false;
    }

    if (row_checksum(from.keyspace, key, row.value) != row.checksum)
      damage = row_corruption(from.keyspace, key, "checksum does not match in memory");
    else if (key <= last)
      damage = row_corruption(from.keyspace, key, "keys are out of order in memory");
    ++out.rows;
    last = key;
    return !damage;
  });

  if (damage) return std::move(*damage);
  if (!out.next) out.next = next_table(from.keyspace);
  return out;
}

void SharedStore::poison() const {
  static_cast<const Store&>(*this).state_->mutex.lock();
}

}  // namespace queen::store
