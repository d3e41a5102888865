#include "broker/quota/tenant_usage.h"

#include "broker/query/store_scan.h"

namespace queen::broker {

using store::Keyspace;

TenantUsage count_usage(const StateReads& state, const std::string& tenant, UsageKind what) {
  TenantUsage out;
  if (what != UsageKind::timers) {
    each_row(state.rows(), Keyspace::kv, store::kv_prefix(tenant), [&](BytesView, BytesView value) {
      ++out.kv_rows;
      out.kv_bytes += static_cast<std::int64_t>(decode_row<store::KvRow>(value).value.size());
      return true;
    });
  }
  if (what != UsageKind::kv) {
    each_row(state.rows(), Keyspace::timers, store::timers_prefix(tenant), [&](BytesView, BytesView) {
      ++out.timers;
      return true;
    });
  }
  return out;
}

}  // namespace queen::broker
