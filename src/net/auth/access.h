// Access levels of routes, and the roles that pass them.
#pragma once

#include <boost/describe/enum.hpp>
#include <cstdint>
#include <optional>

#include "http/server.h"

namespace queen::auth {

// Levels are not ordered: `write_only` does not include `read_only`.
enum class Access : std::uint8_t { open, read_only, write_only, read_write, admin };

// What a route acts on. All but `node` concern only the caller's tenant, and decide which API keys and users
// the proxy admits.
enum class Scope : std::uint8_t {
  produce,
  consume,
  queue_admin,
  read,
  state_read,   // reads of KV, timers and ephemeral queues
  state_write,  // their other operations, locks, streams and traces
  node,         // describes, names or changes the node, or takes a tenant as an argument
};
// How the proxy meters a call. `configure` changes a configuration or discards data. Usage rows store the
// numbers.
enum class Operation : std::uint8_t { push, delivery, txn, configure, read };
BOOST_DESCRIBE_ENUM(Operation, push, delivery, txn, configure, read)
enum class Feature : std::uint8_t { kv, timers, ephemeral, streams, traces };
BOOST_DESCRIBE_ENUM(Feature, kv, timers, ephemeral, streams, traces)

// Who may call a route, with a token or through the proxy. A token that is bound to a tenant never reaches
// Scope::node. The proxy lets its operators read there, and lets nobody do more.
struct Permission {
  constexpr Permission(Access level, Scope acts_on, Operation metered_as, std::optional<Feature> needs = {})
      : access(level),
        scope(acts_on),
        operation(metered_as),
        feature(needs),
        proxied(scope != Scope::node || access == Access::read_only) {}

  constexpr Permission growing() const {
    Permission changed = *this;
    changed.always_grows = true;
    return changed;
  }
  constexpr Permission unproxied() const {
    Permission changed = *this;
    changed.proxied = false;
    return changed;
  }
  constexpr bool audited() const { return access == Access::admin || operation == Operation::configure; }

  Access access;
  Scope scope;
  Operation operation;
  std::optional<Feature> feature;  // that the tenant's plan must have
  bool proxied;                    // otherwise the proxy responds with 404
  bool always_grows = false;       // a push block rejects it before its body is read
};

struct RouteAccess {
  http::Method method;
  std::string_view pattern;  // static storage
  Permission permission;
};

// The broker's routes with their permissions, from which the guards of both listeners are made.
struct RouteTable : http::Routes {
  void add(const RouteAccess& route, http::Handler handler) {
    Routes::add(route.method, route.pattern, std::move(handler));
    access.push_back(route);
  }
  std::vector<RouteAccess> access;
};

struct Roles {
  bool read_only = false, write_only = false, read_write = false, admin = false;

  constexpr bool any() const { return read_only || write_only || read_write || admin; }
  constexpr bool allow(Access level) const {
    if (level == Access::open || admin) return true;
    if (level == Access::admin) return false;
    return read_write || (level == Access::read_only && read_only) ||
           (level == Access::write_only && write_only);
  }
};

}  // namespace queen::auth
