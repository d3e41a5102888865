// The rows of the proxy's directory. Ids are UUIDs in text form; times are microseconds since the epoch.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

namespace queen::proxy {

// Ordered from least to most restricted. Only a tenant is in `grace`, and only a cluster is `push_blocked`.
enum class AccountStatus : std::uint8_t { active, grace, push_blocked, suspended, deleting };
enum class Role : std::uint8_t { viewer, consumer, producer, admin };
enum class Scope : std::uint8_t { read, consume, produce, admin };
enum class Feature : std::uint8_t { kv, timers, ephemeral, streams, traces };

using Limit = std::optional<std::int64_t>;  // empty = unlimited
struct Limits {
  Limit max_req_per_sec, req_burst, max_msgs_per_sec, msgs_burst;
  Limit max_queues, max_partitions_per_queue, max_parked_pops;
  Limit max_payload_bytes, max_batch_items;
  Limit max_retained_bytes, max_retention_seconds, monthly_msgs_quota;
};

struct Plan {
  std::string code;
  Limits limits;
  std::vector<Feature> features;
};

// A customer. It owns clusters and users.
struct Tenant {
  std::string id, slug, name;
  AccountStatus status = AccountStatus::active;
  std::int64_t created_at_us = 0, status_changed_at_us = 0;
  bool removal_started = false;  // a purge or a deletion has begun, so the status stays `deleting`
};

// A tenant's isolated set of queues and state. The name is that of the API; it is not a Raft cluster.
struct Cluster {
  std::string id, slug, tenant_id;
  std::string broker_tenant;  // the broker tenant that holds its data
  std::string plan;
  std::map<std::string, Limit> overrides;  // by the name of a member of Limits
  AccountStatus status = AccountStatus::active;
  std::int64_t created_at_us = 0;
};

struct User {
  std::string id, tenant_id;
  std::string email;          // in lower case; unique
  std::string password_hash;  // Argon2id, as a PHC string; empty if the user cannot log in
  // A cluster admin created this user or set the password, so the email proves nothing. Never an operator.
  bool managed_by_admin = false;
  std::map<std::string, std::int64_t> logged_out;  // expiry by session id; bounded by record_logout()
  std::int64_t session_generation = 0;             // a change ends all sessions, as does a new password
  std::int64_t created_at_us = 0;
};

struct Member {
  std::string cluster_id, user_id;
  Role role = Role::viewer;
};

struct ApiKey {
  std::string id, cluster_id, name;
  std::string hash;  // SHA-256 of the key, in lower-case hex; unique
  std::vector<Scope> scopes;
  std::int64_t created_at_us = 0;
  std::optional<std::int64_t> revoked_at_us;
};

using DirectoryRow = std::variant<Plan, Tenant, Cluster, User, Member, ApiKey>;

}  // namespace queen::proxy
