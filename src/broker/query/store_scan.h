// Typed row lookups, and store scans that release the read lock between batches of rows, so that apply is not
// blocked for long.
#pragma once

#include <cstdint>
#include <source_location>
#include <string>

#include "base/invariant.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"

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
inline auto row_of_queue(const store::Store& store, std::string_view tenant, std::string_view queue) {
  return find_row<store::QueueRow>(store, store::Keyspace::queues, store::queue_key(tenant, queue));
}
inline auto row_of_group(const store::Store& store, std::string_view tenant, std::string_view queue,
                         std::string_view group) {
  return find_row<store::GroupRow>(store, store::Keyspace::groups, store::group_key(tenant, queue, group));
}
inline auto row_of_partition(const store::Store& store, Pid pid) {
  return find_row<store::PartitionRow>(store, store::Keyspace::partitions, store::partition_key(pid));
}
inline auto row_of_cursor(const store::Store& store, Pid pid, std::string_view group) {
  return find_row<store::CursorRow>(store, store::Keyspace::cursors, store::cursor_key(pid, group));
}

// Scans a keyspace in key order. Rows that are added or removed during the scan may or may not be seen.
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

// Scans the partitions of a queue in creation order.
class PartitionScan {
 public:
  PartitionScan(const store::Store& store, std::string_view tenant, std::string_view queue)
      : store_(store),
        rows_(store, store::Keyspace::queue_partitions, store::queue_partitions_prefix(tenant, queue),
              kPartitionsPerStep) {}

  // As RowScan::step(), with `visit(pid, row)`.
  template <class Visit>
  bool step(const Visit& visit) {
    return rows_.step([&](BytesView key, BytesView) {
      const auto pid = intact(store::parse_queue_partition_key(key));
      const auto bytes = store_.get(store::Keyspace::partitions, store::partition_key(pid));
      return !bytes || visit(pid, decode_row<store::PartitionRow>(*bytes));
    });
  }

 private:
  const store::Store& store_;
  RowScan rows_;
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
  each_row(store, store::Keyspace::queues, store::queues_prefix(tenant), [&](BytesView key, BytesView row) {
    return visit(intact(store::parse_queue_key(key)).queue, row);
  });
}
template <class Visit>
void each_group(const store::Store& store, std::string_view tenant, std::string_view queue,
                const Visit& visit) {
  each_row(
      store, store::Keyspace::groups, store::groups_prefix(tenant, queue),
      [&](BytesView key, BytesView row) { return visit(intact(store::parse_group_key(key)).group, row); });
}

}  // namespace queen::broker
