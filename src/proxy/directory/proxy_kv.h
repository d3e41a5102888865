// The KV of the proxy's own tenant.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "broker/query/state/kv_reads.h"
#include "broker/write_service.h"
#include "proxy/context.h"

namespace queen::proxy {

// Used on the proxy's executor. Commands bypass the KV switch and the tenants' quotas, and end within
// seconds.
class ProxyKv {
 public:
  virtual ~ProxyKv() = default;
  // Errors: as WriteService::submit().
  virtual Task<broker::RequestResult<machine::KvOutcome>> run(std::vector<machine::KvOp> ops) = 0;
  // Completes once list() sees every write that was acknowledged, on any node, before the call.
  virtual Task<broker::RequestResult<void>> barrier() = 0;
  // Reads this node's store. Needs no leader.
  virtual broker::KvListPage list(const broker::KvListQuery& query) = 0;
};

// `context` must outlive the result.
std::unique_ptr<ProxyKv> make_proxy_kv(Context& context);

}  // namespace queen::proxy
