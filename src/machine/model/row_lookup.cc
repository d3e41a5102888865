#include "machine/model/row_lookup.h"

#include <algorithm>
#include <limits>

#include "base/invariant.h"
#include "machine/model/effects.h"
#include "store/schema/tables.h"

namespace queen::machine::detail {

const store::QueueRow* queue_row(const View& view, std::string_view tenant, std::string_view queue) {
  const store::Queue* found = view.find_queue(tenant, queue);
  return found != nullptr && found->row ? &*found->row : nullptr;
}

const store::GroupRow* group_row(const View& view, std::string_view tenant, std::string_view queue,
                                 std::string_view group) {
  const store::Group* found = store::group_of(view, tenant, queue, group);
  return found != nullptr && found->row ? &*found->row : nullptr;
}

const store::Queue* tenants_queue_of(const View& view, std::string_view tenant, Pid pid) {
  const auto partition = view.partition(pid);
  const store::Queue* queue = partition ? view.queue(partition->queue) : nullptr;
  return queue != nullptr && queue->tenant == tenant ? queue : nullptr;
}

Result<std::uint64_t> meta_number(const View& view, std::string_view name, std::uint64_t otherwise) {
  const auto bytes = view.find(Keyspace::meta, name);
  if (!bytes) return otherwise;
  return store::decode_meta_u64(*bytes);
}

Result<LogState> LogState::load(const View& view) {
  LogState out;
  const auto pid = meta_number(view, store::kMetaNextPid, out.next_pid);
  const auto version = meta_number(view, store::kMetaKvVersionNext, out.kv_version_next);
  const auto now = meta_number(view, store::kMetaLastNowUs, 0);
  const auto created = meta_number(view, store::kMetaMaxCreatedAtUs, 0);
  for (const auto* value : {&pid, &version, &now, &created})
    if (!*value) return value->error();
  out.next_pid = *pid;
  out.kv_version_next = *version;
  out.last_now_us = static_cast<std::int64_t>(*now);
  out.max_created_at_us = static_cast<std::int64_t>(*created);
  return out;
}

void LogState::save(View& view) const {
  view.put(Keyspace::meta, store::kMetaNextPid, store::encode_meta_u64(next_pid));
  view.put(Keyspace::meta, store::kMetaKvVersionNext, store::encode_meta_u64(kv_version_next));
  view.put(Keyspace::meta, store::kMetaLastNowUs, store::encode_meta_i64(last_now_us));
  view.put(Keyspace::meta, store::kMetaMaxCreatedAtUs, store::encode_meta_i64(max_created_at_us));
}

std::uint64_t data_version(const View& view) {
  return must(meta_number(view, store::kMetaClusterVersion, kDataVersion));
}

std::optional<RequestError> require_data_version(const View& view, std::string_view feature,
                                                 std::uint32_t needed) {
  const std::uint64_t version = data_version(view);
  if (version >= needed) return std::nullopt;
  return RequestError{ErrorCode::retry,
                      fmt::format("the request needs data version {} for {}, and the cluster has {}; every "
                                  "node must be upgraded first; nothing was changed",
                                  needed, feature, version)};
}

std::size_t count_rows(const View& view, Keyspace keyspace, BytesView prefix, std::size_t count_max) {
  std::size_t count = 0;
  view.scan(keyspace, prefix, {}, [&](BytesView, BytesView) { return ++count < count_max; });
  return count;
}

namespace {

// Returns the smallest key greater than every key with `prefix`, or an empty key if there is none.
Bytes prefix_successor(Bytes prefix) {
  while (!prefix.empty() && prefix.back() == '\xFF') prefix.pop_back();
  if (!prefix.empty()) prefix.back() = static_cast<char>(static_cast<unsigned char>(prefix.back()) + 1);
  return prefix;
}

}  // namespace

std::vector<Bytes> streams_state_of(const store::View& view, Pid pid, std::size_t limit) {
  std::vector<Bytes> found;
  Bytes from;
  bool more = limit > 0;
  while (more) {
    Bytes next;
    view.scan(Keyspace::streams_state, {}, from, [&](BytesView key, BytesView) {
      const auto name = store::kStreamsState.parse(key);
      INVARIANT(name.has_value(), "a key of streams_state is damaged");
      if (name->pid == pid) {
        found.emplace_back(key);
        return found.size() < limit;
      }
      // Seek to the partition's rows in this query, or to the next query if the scan is past them.
      next = name->pid < pid ? store::kStreamsState.prefix(name->query_id, pid)
                             : prefix_successor(store::kStreamsState.prefix(name->query_id));
      return false;
    });
    more = !next.empty() && found.size() < limit;
    from = std::move(next);
  }
  return found;
}

std::vector<Bytes> staged_keys_of(const View& view, std::string_view tenant,
                                  const store::TransactorRow& row) {
  std::vector<Bytes> keys;
  const auto add = [&](std::string_view group) {
    view.scan(Keyspace::staged, store::kStaged.prefix(tenant, group, row.producer.id), {},
              [&](BytesView key, BytesView) {
                keys.emplace_back(key);
                return true;
              });
  };
  add({});
  for (const std::string& group : row.staged.groups) add(group);
  return keys;
}

}  // namespace queen::machine::detail
