#include "query/state/streams_reads.h"

#include <algorithm>

#include "machine/model/row_lookup.h"
#include "query/partition_lookup.h"
#include "query/store_scan.h"
#include "store/row_indexes.h"

namespace queen::query {
namespace {

// Returns the keys of the windows that `filter` selects, or enough of them to exceed its size.
std::vector<std::string> ripe_keys(const store::Store& rows, const Uuid& query, Pid pid,
                                   const StreamsStateFilter& filter) {
  using Codec = store::KeyCodec<store::WindowKey>;
  std::vector<std::string> keys;
  std::uint64_t bytes = 0;
  rows.indexes().windows.scan(Codec::prefix(query, pid), {}, 0, [&](BytesView encoded) {
    store::WindowKey window = Codec::parse(encoded).value();
    if (window.end_ms > *filter.ripe_at_ms) return false;
    if (!window.key.starts_with(filter.key_prefix)) return true;

    bytes += sizeof(StreamsState) + window.key.size();
    keys.push_back(std::move(window.key));
    return bytes <= filter.bytes_max || keys.size() == 1;
  });
  std::ranges::sort(keys);
  return keys;
}

}  // namespace

bool StreamsReads::tenant_owns(const store::View& view, const std::string& tenant, const Uuid& query,
                               Pid pid) const {
  return store::kStreamsQueries.contains(view, {tenant, query}) &&
         machine::detail::tenants_queue_of(view, tenant, pid) != nullptr;
}

std::optional<Pid> StreamsReads::resolve_partition(const std::string& tenant, const Uuid& query,
                                                   std::string_view text) const {
  const auto pid = find_partition(store_, tenant, text);
  if (!pid) return std::nullopt;
  const auto view = store_.read();
  return tenant_owns(view, tenant, query, *pid) ? pid : std::nullopt;
}

std::expected<std::vector<StreamsState>, StreamsStateError> StreamsReads::state(
    const std::string& tenant, const Uuid& query, Pid pid, const StreamsStateFilter& filter) const {
  std::vector<std::string> keys = filter.keys;
  std::erase_if(keys, [&](const std::string& key) { return !key.starts_with(filter.key_prefix); });
  std::ranges::sort(keys);
  keys.erase(std::unique(keys.begin(), keys.end()), keys.end());

  std::vector<StreamsState> out;
  std::uint64_t bytes = 0;
  // Returns false if the result is full. Only a row that is selected has its key decoded.
  const auto add = [&](BytesView encoded, const auto& key_of) {
    store::StreamsStateRow row = store::kStreamsState.row_of(encoded);
    if (filter.ripe_at_ms && !filter.keys.empty()) {
      const auto end_ms = store::window_end_of(row.value);
      if (!end_ms || *end_ms > *filter.ripe_at_ms) return true;
    }

    std::string key = key_of();
    bytes += sizeof(StreamsState) + key.size() + encoded.size();
    if (bytes > filter.bytes_max && !out.empty()) return false;
    out.push_back({std::move(key), std::move(row)});
    return true;
  };

  const auto view = store_.read();
  if (!tenant_owns(view, tenant, query, pid)) return std::unexpected(StreamsStateError::not_found);
  if (filter.keys.empty() && filter.ripe_at_ms) keys = ripe_keys(*view, query, pid, filter);
  if (!filter.keys.empty() || filter.ripe_at_ms) {
    for (std::string& key : keys) {
      const auto row = store::kStreamsState.find(view, {query, pid, key});
      if (row && !add(*row, [&key] { return std::move(key); }))
        return std::unexpected(StreamsStateError::too_large);
    }
    return out;
  }

  // In a store key, a name ends with a two-byte terminator. Removing the terminator gives a prefix that
  // matches every name starting with `key_prefix`.
  Bytes start = store::kStreamsState.key(query, pid, filter.key_prefix);
  start.resize(start.size() - 2);
  bool fits = true;
  store::kStreamsState.each(view, start,
                            [&](const store::Stored<store::StreamsStateKey, store::StreamsStateRow>& stored) {
                              fits = add(stored.value, [&stored] { return stored.key().key; });
                              return fits;
                            });
  if (!fits) return std::unexpected(StreamsStateError::too_large);
  return out;
}

std::optional<StreamsPartitionPage> StreamsReads::partitions(const std::string& tenant, const Uuid& query,
                                                             const StreamsPartitionFilter& filter) const {
  if (!store::kStreamsQueries.contains(store_.read(), {tenant, query})) return std::nullopt;

  StreamsPartitionPage page;
  std::optional<Pid> skipped = filter.after;
  const auto visit = [&](const store::View& view,
                         const store::Stored<store::StreamsStateKey, store::StreamsStateRow>& stored) {
    const Pid pid = stored.key().pid;
    if (pid == skipped) return true;

    if (page.partitions.empty() || page.partitions.back().pid != pid) {
      page.more = page.partitions.size() == filter.limit;
      if (page.more) return false;
      auto row = store::named_partition(view, pid);
      if (!row) return true;  // skip the partition, because its queue is being deleted
      page.partitions.push_back(
          {.pid = pid, .queue = std::move(row->queue), .name = std::move(row->partition), .updated_us = 0});
    }

    // If the caller asks only for partitions whose stream state is unchanged since some time, one newer row
    // removes the partition from the result, and its remaining rows are skipped.
    std::int64_t& newest = page.partitions.back().updated_us;
    newest = std::max(newest, stored.row().updated);
    if (filter.untouched_since_us && newest > *filter.untouched_since_us) {
      page.partitions.pop_back();
      skipped = pid;
    }
    return true;
  };

  RowScan scan(store_, store::kStreamsState, store::kStreamsState.prefix(query));
  if (filter.after) scan.start_at(store::kStreamsState.prefix(query, *filter.after));
  scan.run(visit);
  return page;
}

}  // namespace queen::query
