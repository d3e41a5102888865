#include "query/browse/traces.h"

#include <algorithm>
#include <unordered_set>

#include "base/hash.h"
#include "base/table_hash.h"
#include "query/partition_lookup.h"
#include "query/store_scan.h"
#include "store/row_indexes.h"
#include "store/schema/tables.h"

namespace queen::query {
namespace {

std::optional<TraceEvent> read_trace(const store::View& view, BytesView key) {
  const auto name = store::kTraces.fields_of(key);
  auto row = store::kTraces.get(view, store::Encoded{key});
  if (!row) return std::nullopt;
  TraceEvent event{.pid = name.pid,
                   .queue = std::nullopt,
                   .partition = std::nullopt,
                   .transaction_id = name.transaction_id,
                   .row = *std::move(row)};
  if (!event.pid) return event;
  if (const store::Queue* queue = queue_of_partition(view, *event.pid)) {
    event.queue = queue->name;
    event.partition = view.partition_name(*event.pid);
  }
  return event;
}

// Returns the total size of the client-supplied fields of a trace event, each of which may be as long as a
// whole request.
std::size_t text_bytes(const store::TraceRow& row) {
  std::size_t bytes = row.data.size() + row.event_type.size();
  for (const auto* field : {&row.message_id, &row.group, &row.worker}) bytes += *field ? (*field)->size() : 0;
  for (const std::string& name : row.names) bytes += name.size();
  return bytes;
}

bool shows_trace(const Visibility& visible, const store::View& view, BytesView key) {
  if (visible.everything()) return true;
  const auto event = read_trace(view, key);
  return event && visible({event->queue, event->partition, event->row.group});
}

}  // namespace

std::optional<Pid> Traces::partition(const std::string& tenant, std::string_view text) const {
  return find_partition(store_, tenant, text);
}

// Returns one page of the trace events whose keys in `table` start with `prefix`, in descending order. The
// events are counted first, so that only the page is held in memory.
template <class Key, class Row>
TracePage Traces::page(const store::Table<Key, Row>& table, BytesView prefix, const PageRange& range) const {
  const auto key_of = [](const store::Stored<Key, Row>& stored) {
    if constexpr (std::is_same_v<Key, store::TraceKey>)
      return stored.encoded_key;
    else
      return stored.row();
  };

  TracePage out;
  each_row(store_, table, prefix, [&](const store::View& view, const store::Stored<Key, Row>& stored) {
    if (shows_trace(range.visible, view, key_of(stored))) ++out.total;
  });
  if (range.offset >= out.total) return out;

  // The index after the page's last event, counting in ascending order.
  const std::uint64_t end = out.total - range.offset;
  const std::uint64_t begin = end - std::min<std::uint64_t>(end, range.limit);
  std::vector<Bytes> keys;  // the keys of the page's trace events, in ascending order
  std::uint64_t at = 0;
  each_row(store_, table, prefix, [&](const store::View& view, const store::Stored<Key, Row>& stored) {
    if (!shows_trace(range.visible, view, key_of(stored)) || at++ < begin) return true;
    if (at > end) return false;
    keys.emplace_back(key_of(stored));
    return true;
  });

  std::size_t bytes = 0;
  for (auto key = keys.rbegin(); key != keys.rend(); ++key) {
    out.ended_early = bytes > range.bytes_max;
    if (out.ended_early) break;

    auto event = read_trace(store_.read(), *key);
    if (!event) continue;  // the trace event was deleted after its key was collected
    bytes += text_bytes(event->row);
    out.events.push_back(std::move(*event));
  }
  return out;
}

TracePage Traces::of_message(const std::string& tenant, Pid pid, const std::string& transaction_id,
                             const PageRange& range) const {
  return page(store::kTraces, store::kTraces.prefix(tenant, pid, transaction_id), range);
}

TracePage Traces::by_name(const std::string& tenant, const std::string& name, const PageRange& range) const {
  return page(store::kTraceNames, store::kTraceNames.prefix(tenant, name), range);
}

TraceName Traces::name_summary(const std::string& tenant, const std::string& name,
                               const Visibility& visible) const {
  constexpr std::size_t kSequenceBytes = 8;
  TraceName out;
  out.name = name;
  if (visible.everything()) {
    const Bytes prefix = store::kTraceNames.prefix(tenant, name), end = after_name(prefix);
    const auto view = store_.read();
    out.traces = view->count(store::kTraceNames.keyspace, prefix, end);
    out.messages = view->indexes().traced.count(prefix);
    if (const auto last = view->last_at_or_below(store::kTraceNames.keyspace, prefix, end))
      out.last_seen = store::kTraceNames.fields_of(last->key).created_at;
    return out;
  }

  std::unordered_set<Hash128, TableHash> messages;
  each_row(store_, store::kTraceNames, store::kTraceNames.prefix(tenant, name),
           [&](const store::View& view, const store::TraceNameKey& at, const Bytes& trace) {
             if (!shows_trace(visible, view, trace)) return;
             // Count the distinct messages. Without its trailing sequence number, the key of a trace event
             // identifies its message.
             messages.insert(xxh3_128(BytesView(trace).substr(0, trace.size() - kSequenceBytes)));
             ++out.traces;
             out.last_seen = at.created_at;
           });
  out.messages = messages.size();
  return out;
}

TraceNamesPage Traces::names(const std::string& tenant, const PageRange& range) const {
  TraceNamesPage out;
  std::vector<std::string> wanted;
  const auto add = [&](const std::string& name) {
    if (out.total >= range.offset && wanted.size() < range.limit) wanted.push_back(name);
    ++out.total;
  };

  if (range.visible.everything()) {
    each_name(store_, store::kTraceNames, tenant, &store::TraceNameKey::name, add);
  } else {
    std::string last;
    each_row(store_, store::kTraceNames, store::kTraceNames.prefix(tenant),
             [&](const store::View& view, const store::TraceNameKey& at, const Bytes& trace) {
               if (at.name != last && shows_trace(range.visible, view, trace)) add(last = at.name);
             });
  }

  for (const std::string& name : wanted) {
    TraceName summary = name_summary(tenant, name, range.visible);
    if (summary.traces > 0) out.names.push_back(std::move(summary));
  }
  return out;
}

}  // namespace queen::query
