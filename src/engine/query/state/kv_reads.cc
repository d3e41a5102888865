#include "query/state/kv_reads.h"

#include <algorithm>

#include "machine/apply/apply.h"
#include "machine/model/system_namespaces.h"
#include "query/store_scan.h"
#include "store/schema/tables.h"

namespace queen::query {
namespace {

constexpr std::size_t kPageValueBytesMax = 4ULL << 20;

}  // namespace

std::vector<KvNamespace> KvReads::namespaces(
    const std::string& tenant, const std::function<bool(std::string_view, std::string_view)>& keep) const {
  std::vector<KvNamespace> out;
  each_name(store_, store::kKv, tenant, &store::KvKey::ns, [&](const std::string& name) {
    if (machine::access_to(name).read != machine::KvCallers::nobody) out.push_back({name, 0});
  });

  for (KvNamespace& one : out) {
    const Bytes prefix = store::kKv.prefix(tenant, one.name);
    if (!keep) {
      one.keys = store_.read()->count(store::kKv.keyspace, prefix, after_name(prefix));
      continue;
    }
    each_row(store_, store::kKv, prefix, [&](const store::Stored<store::KvKey, store::KvRow>& stored) {
      one.keys += keep(one.name, stored.encoded_key.substr(prefix.size())) ? 1 : 0;
    });
  }
  std::erase_if(out, [](const KvNamespace& one) { return one.keys == 0; });
  return out;
}

KvListPage KvReads::list(const std::string& tenant, const KvListQuery& query, std::int64_t wall_us) const {
  KvListPage out;
  const Bytes ns = store::kKv.prefix(tenant, query.ns);
  const std::int64_t now = std::max(wall_us, machine::safe_time_us(store_.read()));
  RowScan scan(store_, store::kKv, ns + query.prefix);
  // The lowest possible key above `after` is `after` followed by a zero byte.
  if (!query.after.empty() && query.after >= query.prefix) scan.start_at(ns + query.after + '\0');

  scan.run([&](const store::Stored<store::KvKey, store::KvRow>& stored) {
    if (query.keep && !query.keep(stored.encoded_key.substr(ns.size()))) return true;
    auto row = stored.row();
    const bool expired = !row.live_at(now);
    if (expired && !query.include_expired) return true;

    out.truncated = out.rows.size() == query.limit || out.bytes >= kPageValueBytesMax;
    if (out.truncated) return false;
    if (!query.values) row.value.clear();
    out.rows.push_back(
        {.key = Bytes(stored.encoded_key.substr(ns.size())), .row = std::move(row), .expired = expired});
    out.bytes += out.rows.back().key.size() + out.rows.back().row.value.size();
    return true;
  });
  return out;
}

}  // namespace queen::query
