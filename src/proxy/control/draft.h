// Builds one atomic change that makes rows exist, so that repeating a provisioning call is harmless.
#pragma once

#include <optional>
#include <string>

#include "proxy/context.h"

namespace queen::proxy::control {

template <class Row>
struct Ensured {
  Row row;
  bool created = false;
};

// For use inside DirectoryStore::update(). Each method returns the existing row unchanged, or else adds
// `wanted`, with a new id if it has none. A row that belongs to another tenant or cluster rejects the draft.
class Draft {
 public:
  Draft(const Context& context, Changes& changes) : context_(context), changes_(changes) {}

  Ensured<Tenant> tenant(Tenant wanted);                          // by slug
  Ensured<Cluster> cluster(const Tenant& owner, Cluster wanted);  // by slug
  // By email and, if `wanted` has one, by id. A user whom a cluster admin created is taken over, which needs
  // a new password, because the admin knows the old one.
  Ensured<User> user(const Tenant& owner, User wanted);
  Ensured<ApiKey> key(const Cluster& cluster, ApiKey wanted);  // by hash

  // Returns `response`, or else the first rejection after discarding the changes.
  http::Response finish(http::Response response);

 private:
  template <class Row>
  Ensured<Row> add(Row row);
  void reject(http::Response response);
  void conflict(std::string_view text) { reject(error_response(409, "conflict", text)); }

  const Context& context_;
  Changes& changes_;
  std::optional<http::Response> rejection_;
};

}  // namespace queen::proxy::control
