// Scans of the store that release its lock between batches of rows, so that apply is not blocked for long.
// A visitor runs under the lock, and may take the store::View as its first parameter.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "store/schema/tables.h"
#include "store/store.h"
#include "store/typed/lookups.h"

namespace queen::query {

// Returns the queue to which the partition belongs, or null if the partition has been deleted.
inline const store::Queue* queue_of_partition(const store::View& view, Pid pid) {
  const auto partition = view.partition(pid);
  return partition ? view.queue(partition->queue) : nullptr;
}

// Scans an ordered table of the store, releasing its lock between batches. Rows that are added or removed
// during the scan may or may not be seen.
template <class Key, class Row>
class RowScan {
 public:
  // Scans the rows whose keys start with `prefix`. At most store::Bounds::scan_rows rows are visited each
  // time the store's lock is taken; pass a lower `rows_per_step` if the rows are large.
  RowScan(const store::SharedStore& store, const store::Table<Key, Row>& table, BytesView prefix,
          std::size_t rows_per_step = SIZE_MAX)
      : store_(store),
        table_(table),
        rows_per_step_(std::min(rows_per_step, store.bounds().scan_rows.get())),
        prefix_(prefix),
        from_(prefix) {}
  // Makes the scan begin with the first key at or above `from`.
  void start_at(BytesView from) { from_ = Bytes(from); }

  // Calls `visit` for the next batch of rows under the store's lock, with the arguments of
  // store::Table::each(). Returns false when the scan has ended, because no rows remain or `visit` returned
  // false.
  bool step(const auto& visit) {
    bool more = false;
    std::size_t scanned = 0;
    const auto view = store_.read();
    view->scan(table_.keyspace, prefix_, from_, [&](BytesView key, BytesView value) {
      more = scanned++ == rows_per_step_;
      if (more) from_ = Bytes(key);
      return !more && table_.visit_one(view, visit, key, value);
    });
    return more;
  }
  // Visits all remaining rows, releasing the store's lock between batches.
  void run(const auto& visit) {
    while (step(visit)) {
    }
  }

 private:
  const store::SharedStore& store_;
  const store::Table<Key, Row>& table_;
  const std::size_t rows_per_step_;
  const Bytes prefix_;
  Bytes from_;
};

// Scans partitions in creation order: those of all queues, or of one.
class PartitionScan {
 public:
  explicit PartitionScan(const store::SharedStore& store) : store_(store) {}
  PartitionScan(const store::SharedStore& store, store::QueueId queue) : store_(store), queue_(queue) {}
  // Scans the partitions of one queue. The scan ends if the queue is deleted, even if a new queue is created
  // with the same name.
  PartitionScan(const store::SharedStore& store, std::string_view tenant, std::string_view queue)
      : store_(store) {
    const auto view = store.read();
    const store::Queue* found = view->find_queue(tenant, queue);
    queue_ = found != nullptr ? found->id : store::QueueId{};
  }

  // Makes the scan begin with the first partition whose id is at or above `from`.
  void start_at(Pid from) { from_ = from; }
  // Lets the scan of a queue pass over partitions that were last written before this time.
  void skip_older_than(std::optional<std::int64_t> us) { since_us_ = us; }
  // Lets it pass over partitions that the store's indexes show to be of no interest; see TypedTables.
  enum class Only : std::uint8_t { all, unsettled, held };
  void visit_only(Only kind) { only_ = kind; }

  // Calls `visit(pid, partition)` for the next batch of partitions under the store's lock. Returns false when
  // none remain or `visit` returned false.
  template <class Visit>
  bool step(const Visit& visit) {
    const auto view = store_.read();
    for (std::size_t scanned = 0;; ++scanned) {
      const auto pid = next(*view);
      if (!pid || scanned == store_.bounds().scan_partitions) return pid.has_value();
      from_ = Pid{pid->value + 1};
      if (const auto partition = view->partition(*pid);
          partition && !store::call_visitor(view, visit, *pid, *partition))
        return false;
    }
  }
  void run(const auto& visit) {
    while (step(visit)) {
    }
  }

 private:
  std::optional<Pid> next(const store::Store& rows) const {
    if (!queue_) return rows.next_pid(from_);
    if (only_ == Only::unsettled) return rows.next_unsettled(*queue_, from_);
    if (only_ == Only::held) return rows.next_held(*queue_, from_);
    return since_us_ ? rows.next_written(*queue_, from_, *since_us_) : rows.next_partition(*queue_, from_);
  }

  const store::SharedStore& store_;
  std::optional<store::QueueId> queue_;
  std::optional<std::int64_t> since_us_;
  Only only_ = Only::all;
  Pid from_;
};

// Returns a store key just above all keys that start with `prefix`, which must end with an encoded name.
inline Bytes after_name(Bytes prefix) {
  // In a key, a name is terminated by the bytes 00 00. A longer name continues there with 00 FF (an escaped
  // zero) or a non-zero byte. So 00 01 sorts after all keys with this name, and before any with a longer one.
  prefix.back() = '\1';
  return prefix;
}

// Visits the distinct values of `field`, the name that follows the tenant in the table's key, until `visit`
// returns false. It seeks past the other rows of each name.
template <class Key, class Row>
void each_name(const store::SharedStore& store, const store::Table<Key, Row>& table, std::string_view tenant,
               std::string Key::* field, const auto& visit) {
  const Bytes prefix = table.prefix(tenant);
  for (Bytes from = prefix;;) {
    const auto view = store.read();
    for (std::size_t step = 0; step < store.bounds().scan_rows; ++step) {
      const auto key = table.first(view, prefix, from);
      if (!key || !store::call_visitor(view, visit, (*key).*field)) return;
      from = after_name(table.prefix(tenant, (*key).*field));
    }
  }
}

// Each of the functions below visits all matching rows, partitions, queues or groups, releasing the store's
// lock between batches.
void each_row(const store::SharedStore& store, const auto& table, BytesView prefix, const auto& visit) {
  RowScan(store, table, prefix).run(visit);
}
void each_partition(const store::SharedStore& store, std::string_view tenant, std::string_view queue,
                    const auto& visit) {
  PartitionScan(store, tenant, queue).run(visit);
}
void each_queue(const store::SharedStore& store, std::string_view tenant, const auto& visit) {
  each_row(store, store::kQueues, store::kQueues.prefix(tenant), visit);
}
void each_group(const store::SharedStore& store, std::string_view tenant, std::string_view queue,
                const auto& visit) {
  each_row(store, store::kGroups, store::kGroups.prefix(tenant, queue), visit);
}

}  // namespace queen::query
