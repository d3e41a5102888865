// What the control plane and the console need to know about a cluster's quotas.
#pragma once

#include <cstdint>
#include <optional>

#include "proxy/directory/directory.h"

namespace queen::proxy {

struct QuotaStatus {
  std::optional<std::int64_t> retained_bytes;  // empty until it has been measured
  bool over_storage = false, over_monthly = false;
  std::int64_t memory_bytes = 0;                   // see QUEEN_TENANT_MEMORY_MB
  std::optional<std::int64_t> memory_bytes_max{};  // empty = unlimited
};

class Quotas {
 public:
  virtual ~Quotas() = default;
  virtual QuotaStatus status(const Account& account) const = 0;  // thread-safe
};

}  // namespace queen::proxy
