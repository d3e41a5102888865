// Typed row lookups, and store scans that release the read lock between batches of rows, so that apply is not
// blocked for long.
#pragma once

#include <cstdint>
#include <source_location>
#include <string>

#include "base/invariant.h"
#include "store/schema/tables.h"
#include "store/store.h"
#include "store/typed/lookups.h"

namespace queen::broker {

inline constexpr std::size_t kRowsPerStep = 1024;
inline constexpr std::size_t kPartitionsPerStep = 256;

template <class Row>
Row decode_row(BytesView bytes) {
  auto row = Row::decode(bytes);
  INVARIANT(row.has_value(), "a row in RAM does not decode: {}", row.error().what);
  return std::move(*row);
}

// Unwraps a parsed key or a decoded row. The store is verified on load, so a failure means corrupt memory.
template <class Decoded>
auto intact(Decoded decoded, std::source_location at = std::source_location::current()) {
  INVARIANT(decoded.has_value(), "a key or row in RAM does not decode at {}:{}", at.file_name(), at.line());
  return *std::move(decoded);
}

// These require the store's read lock, and return nullopt if there is no such row.
template <class Row>
std::optional<Row> find_row(const store::Store& store, store::Keyspace keyspace, BytesView key) {
  const auto bytes = store.find(keyspace, key);
  return bytes ? std::optional(decode_row<Row>(*bytes)) : std::nullopt;
}
inline std::optional<store::QueueRow> row_of_queue(const store::Store& store, std::string_view tenant,
                                                   std::string_view queue) {
  const store::Queue* found = store.find_queue(tenant, queue);
  return found != nullptr ? found->row : std::nullopt;
}
inline std::optional<store::GroupRow> row_of_group(const store::Store& store, std::string_view tenant,
                                                   std::string_view queue, std::string_view group) {
  const store::Group* found = store::group_of(store, tenant, queue, group);
  return found != nullptr ? found->row : std::nullopt;
}

// Returns null for a deleted partition. Requires the store's read lock.
inline const store::Queue* queue_of_partition(const store::Store& store, Pid pid) {
  const auto partition = store.partition(pid);
  return partition ? store.queue(partition->queue) : nullptr;
}

// Scans an ordered table. Rows that are added or removed during the scan may or may not be seen.
class RowScan {
 public:
  RowScan(const store::Store& store, store::Keyspace keyspace, BytesView prefix, std::size_t rows_per_step)
      : store_(store), keyspace_(keyspace), rows_per_step_(rows_per_step), prefix_(prefix), from_(prefix) {}
  // The first row is at or above `from`.
  void start_at(BytesView from) { from_ = Bytes(from); }

  // Takes the read lock and calls `visit(key, value)` for the next batch. Returns false when the scan has
  // ended, because no rows remain or `visit` returned false.
  template <class Visit>
  bool step(const Visit& visit) {
    bool more = false;
    std::size_t scanned = 0;
    const auto store_lock = store_.read_lock();
    store_.scan(keyspace_, prefix_, from_, [&](BytesView key, BytesView value) {
      if (scanned++ >= rows_per_step_) {
        from_ = Bytes(key);
        more = true;
        return false;
      }
      return static_cast<bool>(visit(key, value));
    });
    return more;
  }

 private:
  const store::Store& store_;
  const store::Keyspace keyspace_;
  const std::size_t rows_per_step_;
  const Bytes prefix_;
  Bytes from_;
};

// Scans partitions in creation order: those of all queues, or of one.
class PartitionScan {
 public:
  explicit PartitionScan(const store::Store& store) : store_(store) {}
  PartitionScan(const store::Store& store, store::QueueId queue) : store_(store), queue_(queue) {}
  // Takes the read lock. The scan ends if the queue is deleted, even if another gets its name.
  PartitionScan(const store::Store& store, std::string_view tenant, std::string_view queue) : store_(store) {
    const auto store_lock = store.read_lock();
    const store::Queue* found = store.find_queue(tenant, queue);
    queue_ = found != nullptr ? found->id : store::QueueId{};
  }

  // The first partition is at or above `from`.
  void start_at(Pid from) { from_ = from; }

  // As RowScan::step(), with `visit(pid, partition)`.
  template <class Visit>
  bool step(const Visit& visit) {
    const auto store_lock = store_.read_lock();
    for (std::size_t scanned = 0;; ++scanned) {
      const auto pid = queue_ ? store_.next_partition(*queue_, from_) : store_.next_pid(from_);
      if (!pid || scanned == kPartitionsPerStep) return pid.has_value();
      from_ = Pid{pid->value + 1};
      if (const auto partition = store_.partition(*pid); partition && !visit(*pid, *partition)) return false;
    }
  }

 private:
  const store::Store& store_;
  std::optional<store::QueueId> queue_;
  Pid from_;
};

// Returns the first key above all keys that start with `prefix`, which must end with an encoded name.
inline Bytes after_name(Bytes prefix) {
  prefix.back() = '\1';  // 00 00 ends a name; a longer name has 00 FF or a non-zero byte there
  return prefix;
}

// Run a scan to completion.
template <class Visit>
void each_row(const store::Store& store, store::Keyspace keyspace, BytesView prefix, const Visit& visit) {
  RowScan scan(store, keyspace, prefix, kRowsPerStep);
  while (scan.step(visit)) {
  }
}
template <class Visit>
void each_partition(const store::Store& store, std::string_view tenant, std::string_view queue,
                    const Visit& visit) {
  PartitionScan scan(store, tenant, queue);
  while (scan.step(visit)) {
  }
}
// These two call `visit(name, row bytes)`.
template <class Visit>
void each_queue(const store::Store& store, std::string_view tenant, const Visit& visit) {
  each_row(store, store::Keyspace::queues, store::kQueues.prefix(tenant),
           [&](BytesView key, BytesView row) { return visit(intact(store::kQueues.parse(key)).queue, row); });
}
template <class Visit>
void each_group(const store::Store& store, std::string_view tenant, std::string_view queue,
                const Visit& visit) {
  each_row(store, store::Keyspace::groups, store::kGroups.prefix(tenant, queue),
           [&](BytesView key, BytesView row) { return visit(intact(store::kGroups.parse(key)).group, row); });
}

}  // namespace queen::broker
