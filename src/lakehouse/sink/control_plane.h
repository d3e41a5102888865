// Reads the tenant sink definitions that the control plane stores.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/task.h"
#include "base/result.h"
#include "broker/proxy_tenant.h"
#include "sink/io/broker_port.h"
#include "sink/io/calls.h"

namespace queen::sink {

// The rows are in machine::kProxySinksNamespace.
inline constexpr std::string_view kSinkRowPrefix = "#";  // a key is this and the workspace id

// The status of a workspace or its owner, ordered from least to most restricted.
enum class AccountStatus : std::uint8_t { active, push_blocked, suspended, deleting, unknown };
struct WorkspaceStatus {
  std::string slug;  // empty when unknown
  AccountStatus workspace = AccountStatus::unknown;
  AccountStatus owner = AccountStatus::unknown;
  bool provisional = false;  // the proxy is still starting, and may know an older status or none
};

// The stored definition of a tenant's sink.
struct StoredSink {
  std::string workspace_id;
  std::string tenant;  // broker tenant id
  bool enabled = true;
  std::string config;                // one JSON object: see tenant_document.h
  std::string encrypted_secret_key;  // envelope of crypto::PayloadCipher
  std::int64_t updated_at_us = 0;
  std::string encrypted_registry_password = {};  // empty without a registryUser
};
// Errors: corrupt. The message names the field but never its value.
Result<StoredSink> parse_sink_row(std::string_view json);
std::string encode_sink_row(const StoredSink& sink);

struct SinkRow {
  std::string key;
  std::string value;
  std::int64_t stored_at_us = 0;  // log time
  WorkspaceStatus workspace_status;
};
struct SinkRowPage {
  std::vector<SinkRow> rows;
  std::optional<std::string> next;  // `after` of the next page
};

// Provides sink rows and their workspace status. Used on the sink's executor.
class ControlPlanePort {
 public:
  virtual ~ControlPlanePort() = default;
  // Returns a page of the rows that follow the key `after`, in key order.
  virtual Task<CallOutcome<SinkRowPage>> page(std::string after) = 0;
};

using WorkspaceStatusLookup = std::function<WorkspaceStatus(const std::string& workspace_id)>;
// Reads pages of 1000 rows through `proxy`, the port for broker::kProxyTenant, which must outlive the result.
// `workspace_status` is called on the executor and must not block.
std::unique_ptr<ControlPlanePort> make_kv_control_plane(BrokerPort& proxy, Executor& executor,
                                                        WorkspaceStatusLookup workspace_status);

}  // namespace queen::sink
