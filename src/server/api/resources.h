// Translates ids and commands into the pairs of an action and a resource that they need, for
// Request::authorize(). A part of a transaction needs the same as its own route, so both use these functions.
#pragma once

#include "api/request.h"

namespace queen::api {

// `pid` is the partition that the client has `sent` as `partitionId`, or none if there is no such partition.
// Call it without the store's lock.
void require_partition(auth::Decision& decision, const Request& request, auth::Action action,
                       std::optional<Pid> pid, std::string_view sent, auth::Names group);
// For an ack in that partition. Without a group, it is for the group of its lease, as the planner finds it.
void require_ack(auth::Decision& decision, const Request& request, std::optional<Pid> pid,
                 std::string_view sent, std::string_view group, std::string_view lease_id);
// For a request that registers `group` if it is new. That decides its start and its conflation in every
// partition.
void require_registration(auth::Decision& decision, const Request& request, std::string_view queue,
                          std::string_view group);
// Returns those partitions of a lease that the caller may consume, in order.
std::vector<Pid> allowed_claims(const Request& request, std::string_view lease_id);

// Decides on a request that touches only that partition. It also resolves a UUID, which takes a scan.
// Errors: scope_denied.
[[nodiscard]] std::optional<RequestError> authorize_partition(const Request& request, auth::Action action,
                                                              std::string_view partition_id,
                                                              auth::Names group = auth::Names::every());

void require(auth::Decision& decision, const Request& request, std::span<const broker::PushItem> items);
void require(auth::Decision& decision, const Request& request, const machine::ConfigureCommand& configure);
void require(auth::Decision& decision, const Request& request, const machine::AckCommand& ack);
void require(auth::Decision& decision, const machine::KvCommand& kv);
void require(auth::Decision& decision, const Request& request, const machine::TimersCommand& timers);

}  // namespace queen::api
