// Finds out who sent a request and which cluster it is for. Used by the data plane and the console.
#pragma once

#include <optional>
#include <string>

#include "proxy/context.h"
#include "proxy/users/sessions.h"

namespace queen::proxy {

// Has either `key` or `session`.
struct Caller {
  Ref<Account> account;  // never null; may be suspended
  Ref<ApiKey> key;
  std::optional<Session> session;
  Role role = Role::viewer;  // of the session's user in the cluster; admin for an operator

  // Returns `key:<id>` or `user:<email>`, for the audit log.
  std::string actor() const;
  // Returns whether the key's scopes or the user's role open the routes of `scope`.
  bool may(auth::Scope scope) const;
};

// Authenticates the request and then resolves its cluster, so that only a valid credential learns whether a
// cluster exists. The cluster is the first of: `x-queen-act-cluster` (sessions only), the credential's own
// cluster (on a shared host), the first label of Host, and the default cluster.
//
// The error is the guard's verdict: 401 `unauthorized`, 403 `forbidden`, 421 `cluster_unknown` or 503
// `unavailable`. Unless `retried` is true, it is a wait instead if this node's directory may be behind.
// Thread-safe; does not block.
tl::expected<Caller, http::Verdict> resolve_caller(const Context& context, const Sessions& sessions,
                                                   const http::Request& head, bool retried);

// Returns the holder of an API key, or nullopt with this text for the client.
std::optional<Caller> caller_of_key(const Context& context, std::string_view text);
inline constexpr std::string_view kUnknownKey = "unknown or revoked API key";

// Returns 503 until the node has caught up with the leader once. Before that, its directory is as old as its
// last shutdown and may hold revoked credentials.
std::optional<http::Response> check_directory_loaded(const Context& context);
// Also returns 503 unless DirectoryStore::is_fresh(). Catching up may change that.
std::optional<http::Response> check_directory_fresh(const Context& context);

http::Response cluster_suspended();

}  // namespace queen::proxy
