// The HTTP API. Handlers parse requests into broker commands and render the outcomes as responses.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "api/access_rules.h"
#include "auth/access.h"
#include "base/async/executor.h"
#include "base/clock.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/response_budget.h"
#include "broker/broker.h"
#include "broker/quota/settings.h"
#include "ephemeral/options.h"
#include "http/server.h"
#include "machine/model/commands.h"
#include "peer/node_id.h"

namespace queen {
class FairPool;
}

namespace queen::config {
class Reader;
}

namespace queen::broker {
class Backups;
}

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::ephemeral {
class Engine;
}

namespace queen::api {

struct Context;
struct Route;
class ValueDecoder;

struct ApiSettings {
  std::int64_t default_timeout_ms = 30'000;  // clamped to 1..60,000
  std::int64_t stmt_timeout_ms = 30'000;     // 1..60,000
  // DEFAULT_SUBSCRIPTION_MODE: `all` or `fresh`.
  machine::Subscription::Mode default_subscription = machine::Subscription::Mode::fresh;
  std::shared_ptr<ResponseBudget> responses = std::make_shared<ResponseBudget>();  // for reads; never null
  std::shared_ptr<AccessRules> rules = std::make_shared<AccessRules>();            // of all ports; never null
  bool tenancy_header = false;                                                     // QUEEN_TENANCY_HEADER
  std::int64_t kv_value_bytes_max = 65'536;                                        // compact JSON bytes
  std::uint32_t kv_ops_max = 256;                                                  // per call, 1..256
  std::uint32_t kv_keys_max = 1024;                                                // per call, 1..4096
  broker::QuotaSettings quota;
  ephemeral::Settings ephemeral;
  std::int64_t ephemeral_member_ttl_ms = 4000;
  std::int64_t timers_horizon_s = 7'776'000;
  std::uint32_t timers_ops_max = 256;
  std::int64_t timers_payload_bytes_max = 1 << 20;  // decoded
  const crypto::PayloadCipher* cipher = nullptr;    // outlives the routes; null = no key
  broker::Backups* backups = nullptr;               // outlives the routes; null = no backups
  std::shared_ptr<const ValueDecoder> decoder;      // shared by the Raft groups; null = no sink
  std::size_t partitions_listed_max = 100'000;      // QUEEN_DASH_SIZES_MAX
  // Payload budget of one fetch. Once it is spent, each remaining entry returns at most one record.
  std::uint64_t fetch_bytes_max = 64ULL << 20;
  std::uint64_t body_bytes_max = 64ULL << 20;  // QUEEN_MAX_BODY_BYTES: also the limit after decompression
  NodeId node_id{1};
  std::string cell_id;                                         // QUEEN_CELL_ID; empty = unset
  std::string node_name;                                       // reported by the analytics routes
  std::uint16_t port = 0;                                      // reported by the analytics routes
  std::string version = "0";                                   // product version reported in /openapi.json
  std::vector<std::pair<std::string, std::string>> effective;  // see config::shareable_values()
};

// `memory_bytes` is the memory limit of the process.
ApiSettings read_settings(config::Reader& in, std::uint64_t memory_bytes);

// The Raft groups of a node, each of which has a broker of its own.
struct RaftGroups {
  std::vector<broker::Broker*> brokers;  // by group; not empty
  // Returns the group of a tenant. Thread-safe. Not called if there is only one group.
  std::function<std::size_t(std::string_view tenant)> group_of{};
};

// What the process needs from the routes after adding them.
struct ApiHandle {
  // The ephemeral engine of each Raft group. They live as long as the routes.
  std::vector<const ephemeral::Engine*> ephemeral;
  // The steps at shutdown, in order. Neither blocks.
  // Moves this node's ephemeral partitions to the other nodes, and then calls its argument.
  std::function<void(UniqueFunction<void()>)> hand_over;
  // Completes all waiting ephemeral pops and prevents new ones from waiting.
  std::function<void()> release_pops;
};

// Returns the routes that this module declares, except /openapi.json.
std::vector<Route> api_routes();

// Serves `table`, /openapi.json, and a 404 `no_such_route` fallback. Deadlines run on `timers` and large
// requests on `parsers`. All references must outlive the last response. Handlers block only for short disk
// reads.
ApiHandle add_routes(auth::RouteTable& routes, std::vector<Route> table, const RaftGroups& groups,
                     Clock& clock, Random& random, Executor& timers, FairPool& parsers,
                     const ApiSettings& settings, const Logger& log);
// Serves only `table`, with the given context for each Raft group and without Route::on_start().
void add_routes(http::Routes& routes, std::vector<Route> table,
                const std::vector<std::shared_ptr<Context>>& contexts, FairPool& parsers);

}  // namespace queen::api
