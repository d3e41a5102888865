// The rows of the proxy's directory (docs/formats/proxy.md). Ids are UUIDs in text form; times are
// microseconds since the epoch.
#pragma once

#include <boost/describe.hpp>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "auth/access.h"
#include "auth/grants.h"

namespace queen::proxy {

// Ordered from least to most restricted. Only a tenant is in `grace`, and only a workspace is `push_blocked`.
enum class AccountStatus : std::uint8_t { active, grace, push_blocked, suspended, deleting };
BOOST_DESCRIBE_ENUM(AccountStatus, active, grace, push_blocked, suspended, deleting)
enum class Role : std::uint8_t { viewer, consumer, producer, admin };
BOOST_DESCRIBE_ENUM(Role, viewer, consumer, producer, admin)
enum class Scope : std::uint8_t { read, consume, produce, admin };
BOOST_DESCRIBE_ENUM(Scope, read, consume, produce, admin)
using auth::Feature;

template <class Enum>
const char* name_of(Enum value) {
  return boost::describe::enum_to_string(value, "");
}

using Limit = std::optional<std::int64_t>;       // empty = unlimited
using Overrides = std::map<std::string, Limit>;  // by the name of a member of Limits
struct Limits {
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  Limit max_req_per_sec, req_burst, max_msgs_per_sec, msgs_burst;
  Limit max_queues, max_partitions_per_queue, max_parked_pops;
  Limit max_payload_bytes, max_batch_items;
  Limit max_retained_bytes, max_retention_seconds, monthly_msgs_quota;
};
BOOST_DESCRIBE_STRUCT(Limits, (),
                      (max_req_per_sec, req_burst, max_msgs_per_sec, msgs_burst, max_queues,
                       max_partitions_per_queue, max_parked_pops, max_payload_bytes, max_batch_items,
                       max_retained_bytes, max_retention_seconds, monthly_msgs_quota))

// Returns null if Limits has no member of this name.
inline Limit* find_limit(Limits& limits, std::string_view name) {
  Limit* found = nullptr;
  boost::mp11::mp_for_each<boost::describe::describe_members<Limits, boost::describe::mod_public>>(
      [&](auto member) {
        if (name == member.name) found = &(limits.*member.pointer);
      });
  return found;
}

struct Plan {
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  std::string code;
  Limits limits;
  std::vector<Feature> features;
};
BOOST_DESCRIBE_STRUCT(Plan, (), (code, limits, features))

// A customer. It owns workspaces and users.
struct Tenant {
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  std::string id, slug, name;
  AccountStatus status = AccountStatus::active;
  std::int64_t created_at_us = 0, status_changed_at_us = 0;
  bool removal_started = false;  // a purge or a deletion has begun, so the status stays `deleting`
};
BOOST_DESCRIBE_STRUCT(Tenant, (),
                      (id, slug, name, status, created_at_us, status_changed_at_us, removal_started))

// A tenant's isolated set of queues and state. The API and the stored rows call it a cluster, so the members
// of described structs that refer to a workspace have names such as `cluster_id`.
struct Workspace {
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  std::string id, slug, tenant_id;
  std::string broker_tenant;  // the broker tenant that holds its data
  std::string plan;
  Overrides overrides;
  AccountStatus status = AccountStatus::active;
  std::int64_t created_at_us = 0;
};
BOOST_DESCRIBE_STRUCT(Workspace, (),
                      (id, slug, tenant_id, broker_tenant, plan, overrides, status, created_at_us))

struct User {
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  std::string id, tenant_id;
  std::string email;          // in lower case; unique
  std::string password_hash;  // Argon2id, as a PHC string; empty if the user cannot log in
  // A workspace admin created this user or set the password, so the email proves nothing. Never an operator.
  bool managed_by_admin = false;
  std::map<std::string, std::int64_t> logged_out;  // expiry by session id; bounded by record_logout()
  std::int64_t session_generation = 0;             // a change ends all sessions, as does a new password
  std::int64_t created_at_us = 0;
};
BOOST_DESCRIBE_STRUCT(User, (),
                      (id, tenant_id, email, password_hash, managed_by_admin, logged_out, session_generation,
                       created_at_us))

struct Member {
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  std::string cluster_id, user_id;
  Role role = Role::viewer;
};
BOOST_DESCRIBE_STRUCT(Member, (), (cluster_id, user_id, role))

// Grants that are parsed when their row is loaded. Those that this build cannot read allow nothing. The row
// stays, because provisioning would create a missing key again without grants.
struct StoredGrants {
  static constexpr std::string_view kSchema = R"("type":"array")", kExpected = "an array of grants";
  bool read(const JsonValue& json);
  void write(JsonWriter& out) const;
  auth::SharedGrants parsed = auth::Grants::make({}).value();  // never null
};

// What a key has once it has been given grants. It is never taken away.
struct KeyPolicy {
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  StoredGrants grants;
  std::string token_secret;  // signs the key's client tokens; random, and in no response or log
  std::map<std::string, std::int64_t> blocked;  // since when, by the subject of client tokens
};
BOOST_DESCRIBE_STRUCT(KeyPolicy, (), (grants, token_secret, blocked))

struct ApiKey {
  static constexpr std::array kFields{wire::field("policy").not_null()};
  static constexpr bool kSnakeCase = true, kAllRequired = true;
  std::string id, cluster_id, name;
  std::string hash;  // SHA-256 of the key, in lower-case hex; unique
  std::vector<Scope> scopes;
  std::int64_t created_at_us = 0;
  std::optional<std::int64_t> revoked_at_us;
  wire::Omitted<KeyPolicy> policy{};
};
BOOST_DESCRIBE_STRUCT(ApiKey, (), (id, cluster_id, name, hash, scopes, created_at_us, revoked_at_us, policy))

using DirectoryRow = std::variant<Plan, Tenant, Workspace, User, Member, ApiKey>;

// The plans that are written to the directory at the first start.
std::vector<Plan> initial_plans();
std::string initial_plan_codes();  // separated by commas

// A DNS label in lower case (RFC 1123, section 2.1).
bool is_slug(std::string_view text);
inline constexpr std::string_view kSlugRule =
    "1 to 63 characters of a-z, 0-9 and -, not starting or ending with -";

// Returns the address in lower case. It must be `local@domain`, at most 254 bytes of printable ASCII without
// spaces (RFC 5321, section 4.5.3.1).
std::optional<std::string> parse_email(std::string_view text);

}  // namespace queen::proxy
