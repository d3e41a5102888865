// Second orders and totals of ordered tables, for reads that would otherwise visit every row.
//
// They are a function of the rows, and exist only in memory: the store updates them with each write, and
// builds them at boot. The planner does not use them, so an overlay has none.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>

#include "base/function_ref.h"
#include "store/schema/key_codec.h"
#include "store/schema/keys.h"
#include "store/schema/keyspace.h"
#include "store/schema/rows.h"

namespace queen::store {

namespace detail {
class Table;
}

// A dead letter among those of its group, newest first. Those of one time are in descending order of
// partition and offset, so that a client that resends a page from last to first keeps each partition's order.
struct FailureKey {
  std::string tenant, queue, group;
  std::int64_t inverted_time = 0;  // ~failed_at; the next two likewise
  std::uint64_t inverted_pid = 0;
  std::int64_t inverted_offset = 0;
  Uuid dlq_id;

  static FailureKey of(DlqKey key, const DeadLetterHead& row);
};
BOOST_DESCRIBE_STRUCT(FailureKey, (),
                      (tenant, queue, group, inverted_time, inverted_pid, inverted_offset, dlq_id))

// A state of a stream query that is a window, by its end.
struct WindowKey {
  Uuid query_id;
  Pid pid;
  std::int64_t end_ms = 0;
  std::string key;
};
BOOST_DESCRIBE_STRUCT(WindowKey, (), (query_id, pid, end_ms, key))

// Returns the field `windowEnd` of a stream's state, if that is an object and the field an integer.
std::optional<std::int64_t> window_end_of(BytesView json);

// A sorted set of encoded keys.
class KeySet {
 public:
  KeySet();
  ~KeySet();

  void insert(BytesView key);
  void erase(BytesView key);
  // The keys from `from` on and before `end`. It takes about a nanosecond for every 50 of them.
  std::size_t count(BytesView from, BytesView end) const;
  // Visits the keys with `prefix` from `from` on, except the first `skipped`, until `visit` returns false.
  void scan(BytesView prefix, BytesView from, std::size_t skipped, FunctionRef<bool(BytesView)> visit) const;

 private:
  const std::unique_ptr<detail::Table> table_;
};

// The size of each tenant's rows in one table.
class TenantBytes {
 public:
  void add(std::string_view tenant, std::int64_t bytes);
  std::uint64_t of(std::string_view tenant) const;

 private:
  std::map<std::string, std::int64_t, std::less<>> bytes_;  // never 0
};

// Counts the distinct messages that have events under each trace name.
class TracedMessages {
 public:
  // `key` and `value` are those of a row of kTraceNames.
  void add(BytesView key, BytesView value);
  void remove(BytesView key, BytesView value);
  // `prefix` is the encoded tenant and name.
  std::size_t count(BytesView prefix) const;

 private:
  using Events = std::unordered_map<std::uint64_t, std::uint32_t>;  // by the hash of their message
  std::map<Bytes, Events, std::less<>> names_;
};

struct RowIndexes {
  KeySet failures, windows;
  TenantBytes kv_bytes;     // of keys and values
  TenantBytes timer_bytes;  // of keys and rows
  TracedMessages traced;

  static bool cover(Keyspace keyspace) {
    return keyspace == Keyspace::dlq || keyspace == Keyspace::streams_state || keyspace == Keyspace::kv ||
           keyspace == Keyspace::timers || keyspace == Keyspace::trace_names;
  }
  // `before` and `after` are the row's values, if it exists. One that does not decode is in no index.
  void update(Keyspace keyspace, BytesView key, std::optional<BytesView> before,
              std::optional<BytesView> after);
};

}  // namespace queen::store
