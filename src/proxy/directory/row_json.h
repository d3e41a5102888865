// The JSON form of the directory's rows and enums: docs/formats/proxy.md. With this header,
// boost::json::value_from() accepts every type of model.h, and enums become their names.
#pragma once

#include <boost/describe.hpp>
#include <boost/json.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "proxy/directory/model.h"

namespace queen::proxy {

BOOST_DESCRIBE_ENUM(AccountStatus, active, grace, push_blocked, suspended, deleting)
BOOST_DESCRIBE_ENUM(Role, viewer, consumer, producer, admin)
BOOST_DESCRIBE_ENUM(Scope, read, consume, produce, admin)
BOOST_DESCRIBE_ENUM(Feature, kv, timers, ephemeral, streams, traces)

BOOST_DESCRIBE_STRUCT(Limits, (),
                      (max_req_per_sec, req_burst, max_msgs_per_sec, msgs_burst, max_queues,
                       max_partitions_per_queue, max_parked_pops, max_payload_bytes, max_batch_items,
                       max_retained_bytes, max_retention_seconds, monthly_msgs_quota))
BOOST_DESCRIBE_STRUCT(Plan, (), (code, limits, features))
BOOST_DESCRIBE_STRUCT(Tenant, (),
                      (id, slug, name, status, created_at_us, status_changed_at_us, removal_started))
BOOST_DESCRIBE_STRUCT(Cluster, (),
                      (id, slug, tenant_id, broker_tenant, plan, overrides, status, created_at_us))
BOOST_DESCRIBE_STRUCT(User, (),
                      (id, tenant_id, email, password_hash, managed_by_admin, logged_out, session_generation,
                       created_at_us))
BOOST_DESCRIBE_STRUCT(Member, (), (cluster_id, user_id, role))
BOOST_DESCRIBE_STRUCT(ApiKey, (), (id, cluster_id, name, hash, scopes, created_at_us, revoked_at_us))

template <class Enum>
const char* name_of(Enum value) {
  return boost::describe::enum_to_string(value, "");
}

// Returns the names of all values, separated by commas.
template <class Enum>
std::string names_of() {
  std::string names;
  boost::mp11::mp_for_each<boost::describe::describe_enumerators<Enum>>(
      [&](auto one) { names.append(names.empty() ? "" : ", ").append(one.name); });
  return names;
}

// Calls `visit(name, limit)` for each member of `limits`.
template <class Visit>
void for_each_limit(Limits& limits, Visit visit) {
  using Members = boost::describe::describe_members<Limits, boost::describe::mod_public>;
  boost::mp11::mp_for_each<Members>([&](auto member) { visit(member.name, limits.*member.pointer); });
}

}  // namespace queen::proxy
