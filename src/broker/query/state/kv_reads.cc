#include "broker/query/state/kv_reads.h"

#include <algorithm>

#include "broker/query/store_scan.h"
#include "machine/apply/apply.h"
#include "store/schema/tables.h"

namespace queen::broker {
namespace {

using store::Keyspace;

constexpr std::size_t kPageValueBytesMax = 4ULL << 20;

std::int64_t last_applied_time(const store::Store& store) {
  const auto store_lock = store.read_lock();
  return machine::safe_time_us(store);
}

}  // namespace

std::vector<KvNamespace> KvReads::namespaces(const std::string& tenant) const {
  std::vector<KvNamespace> out;
  each_row(store_, Keyspace::kv, store::kKv.prefix(tenant), [&](BytesView key, BytesView) {
    auto name = intact(store::kKv.parse(key));
    if (out.empty() || out.back().name != name.ns) out.push_back({std::move(name.ns), 0});
    ++out.back().keys;
    return true;
  });
  return out;
}

KvListPage KvReads::list(const std::string& tenant, const KvListQuery& query, std::int64_t wall_us) const {
  KvListPage out;
  const Bytes ns = store::kKv.prefix(tenant, query.ns);
  const std::int64_t now = std::max(wall_us, last_applied_time(store_));
  RowScan scan(store_, Keyspace::kv, ns + query.prefix, kRowsPerStep);
  // The first key above `after` is `after` with a zero byte.
  if (!query.after.empty() && query.after >= query.prefix) scan.start_at(ns + query.after + '\0');
  while (scan.step([&](BytesView key, BytesView value) {
    auto row = decode_row<store::KvRow>(value);
    const bool expired = !row.live_at(now);
    if (expired && !query.include_expired) return true;
    out.truncated = out.rows.size() == query.limit || out.bytes >= kPageValueBytesMax;
    if (out.truncated) return false;
    if (!query.values) row.value.clear();
    out.rows.push_back({Bytes(key.substr(ns.size())), std::move(row), expired});
    out.bytes += out.rows.back().key.size() + out.rows.back().row.value.size();
    return true;
  })) {
  }
  return out;
}

}  // namespace queen::broker
