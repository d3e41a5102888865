// Where the meter keeps its rows.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/task.h"
#include "base/result.h"
#include "machine/model/state_commands.h"

namespace queen::proxy {

class UsageStore {
 public:
  static constexpr std::size_t kPageRows = 200;
  using Page = std::vector<std::pair<std::string, std::string>>;  // keys and values

  virtual ~UsageStore() = default;
  // Applies at most kPageRows operations; durable on success. After an error they may have been applied.
  virtual Task<Status> write(std::vector<machine::KvOp> ops) = 0;
  // Returns the first rows with the prefix that sort after `after`, as this node has applied them. An empty
  // page means that there are no more. Thread-safe.
  virtual Page read(const std::string& prefix, const std::string& after) const = 0;
  // Returns true if the cluster is known not to exist. Thread-safe.
  virtual bool is_deleted(std::string_view cluster_id) const = 0;
  // Returns true if the API key exists, even if it is revoked. Thread-safe.
  virtual bool has_key(std::string_view key_id) const = 0;
};

struct Context;
// Uses the KV of the proxy's tenant. `context` must outlive the result.
std::unique_ptr<UsageStore> make_usage_store(Context& context);

}  // namespace queen::proxy
