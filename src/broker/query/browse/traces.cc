#include "broker/query/browse/traces.h"

#include <algorithm>
#include <unordered_set>

#include "base/hash.h"
#include "base/table_hash.h"
#include "broker/query/partition_lookup.h"
#include "broker/query/store_scan.h"
#include "store/schema/tables.h"

namespace queen::broker {
namespace {

using store::Keyspace;

Bytes named_key(BytesView value) {
  return intact(store::decode_bytes_row(value));
}

// One page of the rows under a prefix, in descending key order. The rows are counted first, so that only the
// page is held in memory.
struct PageRows {
  std::vector<store::View::Row> rows;
  std::uint64_t total = 0;
};
PageRows last_rows(const store::Store& store, Keyspace keyspace, const Bytes& prefix,
                   const PageRange& range) {
  PageRows out;
  each_row(store, keyspace, prefix, [&](BytesView, BytesView) {
    ++out.total;
    return true;
  });
  if (range.offset >= out.total) return out;
  const std::uint64_t end = out.total - range.offset;  // of the page, in ascending order
  const std::uint64_t begin = end - std::min<std::uint64_t>(end, range.limit);
  std::uint64_t at = 0;
  each_row(store, keyspace, prefix, [&](BytesView key, BytesView value) {
    if (at++ < begin) return true;
    if (at > end) return false;
    // Traces are read later by key. The value of a trace_names row is that key.
    out.rows.push_back({Bytes(key), keyspace == Keyspace::trace_names ? Bytes(value) : Bytes()});
    return true;
  });
  std::reverse(out.rows.begin(), out.rows.end());
  return out;
}

}  // namespace

std::optional<Pid> Traces::partition(const std::string& tenant, std::string_view text) const {
  return find_partition(store_, tenant, text);
}

std::optional<TraceEvent> Traces::read(BytesView key) const {
  const auto name = intact(store::kTraces.parse(key));
  const auto store_lock = store_.read_lock();
  const auto bytes = store_.get(Keyspace::traces, key);
  if (!bytes) return std::nullopt;
  TraceEvent event{name.pid, std::nullopt, std::nullopt, name.transaction_id,
                   decode_row<store::TraceRow>(*bytes)};
  if (!event.pid) return event;
  if (const store::Queue* queue = queue_of_partition(store_, *event.pid)) {
    event.queue = queue->name;
    event.partition = store_.partition_name(*event.pid);
  }
  return event;
}

TracePage Traces::page(const std::vector<Bytes>& keys, std::uint64_t total, std::size_t bytes_max) const {
  TracePage out;
  out.total = total;
  std::size_t bytes = 0;
  for (const Bytes& key : keys) {
    if (bytes > bytes_max) break;
    auto event = read(key);
    if (!event) continue;  // deleted meanwhile
    bytes += event->row.data.size();
    out.events.push_back(std::move(*event));
  }
  return out;
}

TracePage Traces::of_message(const std::string& tenant, Pid pid, const std::string& transaction_id,
                             const PageRange& range) const {
  PageRows found =
      last_rows(store_, Keyspace::traces, store::kTraces.prefix(tenant, pid, transaction_id), range);
  std::vector<Bytes> keys;
  keys.reserve(found.rows.size());
  for (auto& row : found.rows) keys.push_back(std::move(row.key));
  return page(keys, found.total, range.bytes_max);
}

TracePage Traces::by_name(const std::string& tenant, const std::string& name, const PageRange& range) const {
  const PageRows found =
      last_rows(store_, Keyspace::trace_names, store::kTraceNames.prefix(tenant, name), range);
  std::vector<Bytes> keys;
  keys.reserve(found.rows.size());
  for (const auto& row : found.rows) keys.push_back(named_key(row.value));
  return page(keys, found.total, range.bytes_max);
}

TraceName Traces::name_summary(const std::string& tenant, const std::string& name) const {
  constexpr std::size_t kSequenceBytes = 8;
  TraceName out;
  out.name = name;
  std::unordered_set<Hash128, TableHash> messages;
  each_row(store_, Keyspace::trace_names, store::kTraceNames.prefix(tenant, name),
           [&](BytesView key, BytesView value) {
             const auto at = intact(store::kTraceNames.parse(key));
             const Bytes trace = named_key(value);
             messages.insert(xxh3_128(BytesView(trace).substr(0, trace.size() - kSequenceBytes)));
             ++out.traces;
             out.last_seen = at.created_at;
             return true;
           });
  out.messages = messages.size();
  return out;
}

// Seeks from one name to the next, skipping the rows in between.
TraceNamesPage Traces::names(const std::string& tenant, const PageRange& range) const {
  TraceNamesPage out;
  std::vector<std::string> wanted;
  const Bytes prefix = store::kTraceNames.prefix(tenant);
  Bytes from = prefix;
  bool more = true;
  while (more) {
    const auto store_lock = store_.read_lock();
    for (std::size_t step = 0; more && step < kRowsPerStep; ++step) {
      more = false;
      store_.scan(Keyspace::trace_names, prefix, from, [&](BytesView key, BytesView) {
        auto at = intact(store::kTraceNames.parse(key));
        from = after_name(store::kTraceNames.prefix(tenant, at.name));
        if (out.total >= range.offset && wanted.size() < range.limit) wanted.push_back(std::move(at.name));
        ++out.total;
        more = true;
        return false;
      });
    }
  }
  for (const std::string& name : wanted) {
    TraceName summary = name_summary(tenant, name);
    if (summary.traces > 0) out.names.push_back(std::move(summary));
  }
  return out;
}

}  // namespace queen::broker
