// Why a request failed: the error codes that clients see, with their HTTP status.
#pragma once

#include <array>
#include <cstdint>
#include <expected>
#include <string>
#include <string_view>
#include <utility>

namespace queen {

// ROW(name, HTTP status, Retry-After in seconds or 0). Responses, peer messages and recorded outcomes carry
// the name, so the order may change and a name may not.
#define QUEEN_ERROR_CODES(ROW)                                                       \
  /* The request is at fault. */                                                     \
  ROW(bad_body, 400, 0)                                                              \
  ROW(bad_request, 400, 0)                                                           \
  ROW(bad_where, 400, 0)                                                             \
  ROW(where_mismatch, 400, 0)                                                        \
  ROW(queue_not_found, 400, 0)                                                       \
  ROW(too_many_readers, 400, 0)                                                      \
  ROW(encryption_required, 400, 0)                                                   \
  ROW(too_large, 400, 0)                                                             \
  ROW(auth_required, 401, 0)                                                         \
  ROW(forbidden, 403, 0)                                                             \
  ROW(scope_denied, 403, 0)                                                          \
  ROW(host_not_allowed, 403, 0)                                                      \
  ROW(cross_site_request, 403, 0)                                                    \
  ROW(reserved_tenant, 403, 0)                                                       \
  ROW(no_such_route, 404, 0)                                                         \
  ROW(no_such_backup, 404, 0)                                                        \
  ROW(request_timeout, 408, 0)                                                       \
  ROW(name_too_long, 413, 0)                                                         \
  ROW(body_too_large, 413, 0)                                                        \
  ROW(payload_too_large, 413, 0)                                                     \
  /* A limit of the tenant. */                                                       \
  ROW(feature_gated, 403, 0)                                                         \
  ROW(memory_quota_exceeded, 403, 0)                                                 \
  ROW(quota_exceeded, 403, 0)                                                        \
  ROW(storage_quota_exceeded, 403, 0)                                                \
  ROW(too_many_groups, 403, 0)                                                       \
  ROW(rate_limited, 429, 0)                                                          \
  /* A limit of the queue. */                                                        \
  ROW(queue_full, 429, 1)                                                            \
  /* The node or the cluster. Two seconds give a full write budget time to drain. */ \
  ROW(overloaded, 429, 2)                                                            \
  ROW(internal, 500, 0)                                                              \
  ROW(retry, 503, 1)                                                                 \
  ROW(no_leader, 503, 1)                                                             \
  ROW(not_leader, 503, 1)                                                            \
  ROW(timeout, 503, 1)                                                               \
  ROW(outcome_unknown, 503, 1)                                                       \
  ROW(encryption_key_missing, 503, 1)                                                \
  ROW(memory_pressure, 503, 1)                                                       \
  ROW(standby, 503, 1)                                                               \
  ROW(starting, 503, 1)                                                              \
  ROW(raft_phase1_unsupported, 503, 1)                                               \
  ROW(storage_full, 507, 0)                                                          \
  /* Membership changes. */                                                          \
  ROW(address_mismatch, 409, 0)                                                      \
  ROW(already_voter, 409, 0)                                                         \
  ROW(in_flight, 409, 0)                                                             \
  ROW(last_voter, 409, 0)                                                            \
  ROW(learner_behind, 409, 0)                                                        \
  ROW(learner_unreachable, 409, 0)                                                   \
  ROW(no_quorum, 409, 0)                                                             \
  ROW(not_a_cluster, 409, 0)                                                         \
  ROW(not_a_member, 409, 0)                                                          \
  ROW(version, 409, 0)                                                               \
  /* Keys, locks and timers. */                                                      \
  ROW(kv_bad_request, 400, 0)                                                        \
  ROW(kv_forbidden, 403, 0)                                                          \
  ROW(kv_error, 500, 0)                                                              \
  ROW(kv_unavailable, 503, 1)                                                        \
  ROW(locks_bad_request, 400, 0)                                                     \
  ROW(timer_horizon_exceeded, 400, 0)                                                \
  ROW(timers_bad_request, 400, 0)                                                    \
  ROW(timers_error, 500, 0)                                                          \
  ROW(timers_unavailable, 503, 1)                                                    \
  /* Ephemeral queues. */                                                            \
  ROW(ephemeral_bad_request, 400, 0)                                                 \
  ROW(ephemeral_peer_only, 403, 0)                                                   \
  ROW(ephemeral_quota_exceeded, 403, 0)                                              \
  ROW(ephemeral_queue_not_found, 404, 0)                                             \
  ROW(ephemeral_forward_failed, 503, 1)                                              \
  ROW(ephemeral_unavailable, 503, 1)                                                 \
  ROW(owner_moved, 503, 1)                                                           \
  /* The lake. */                                                                    \
  ROW(lake_not_configured, 404, 0)                                                   \
  ROW(queue_not_mirrored, 404, 0)                                                    \
  ROW(columns_conflict, 409, 0)                                                      \
  ROW(lake_not_parquet, 409, 0)                                                      \
  ROW(lake_not_maintained, 409, 0)                                                   \
  ROW(table_conflict, 409, 0)                                                        \
  ROW(not_mirrored_yet, 409, 0)                                                      \
  ROW(lake_range_lost, 410, 0)                                                       \
  ROW(lake_unavailable, 503, 1)                                                      \
  /* Connectors. */                                                                  \
  ROW(bad_connector_name, 400, 0)                                                    \
  ROW(egress_refused, 400, 0)                                                        \
  ROW(invalid_connector, 400, 0)                                                     \
  ROW(not_a_source, 400, 0)                                                          \
  ROW(connector_not_found, 404, 0)                                                   \
  ROW(connectors_unsupported, 409, 0)                                                \
  ROW(kind_change, 409, 0)                                                           \
  ROW(too_many_connectors, 409, 0)                                                   \
  /* The proxy. */                                                                   \
  ROW(invalid, 400, 0)                                                               \
  ROW(unauthorized, 401, 0)                                                          \
  ROW(client_blocked, 403, 0)                                                        \
  ROW(cluster_suspended, 403, 0)                                                     \
  ROW(push_blocked, 403, 0)                                                          \
  ROW(key_unknown, 404, 0)                                                           \
  ROW(not_found, 404, 0)                                                             \
  ROW(route_blocked, 404, 0)                                                         \
  ROW(s3_unavailable, 404, 0)                                                        \
  ROW(s3_unset, 404, 0)                                                              \
  ROW(user_unknown, 404, 0)                                                          \
  ROW(conflict, 409, 0)                                                              \
  ROW(deleting, 409, 0)                                                              \
  ROW(last_admin, 409, 0)                                                            \
  ROW(not_deleting, 409, 0)                                                          \
  ROW(not_purged, 409, 0)                                                            \
  ROW(system_tenant, 409, 0)                                                         \
  ROW(cluster_unknown, 421, 0)                                                       \
  ROW(login_disabled, 503, 1)                                                        \
  ROW(unavailable, 503, 1)

enum class ErrorCode : std::uint8_t {
  none,  // success, where an outcome has a code; its name is empty
#define QUEEN_ROW(name, status, retry_after_seconds) name,
  QUEEN_ERROR_CODES(QUEEN_ROW)
#undef QUEEN_ROW
};

struct ErrorCodeRow {
  std::string_view name;
  int status;
  int retry_after_seconds;
};
// Indexed by ErrorCode.
inline constexpr auto kErrorCodes = std::to_array<ErrorCodeRow>({{"", 200, 0},
#define QUEEN_ROW(name, status, retry_after_seconds) {#name, status, retry_after_seconds},
                                                                 QUEEN_ERROR_CODES(QUEEN_ROW)
#undef QUEEN_ROW
});
#undef QUEEN_ERROR_CODES

constexpr std::string_view name_of(ErrorCode code) {
  return kErrorCodes[static_cast<std::size_t>(code)].name;
}
constexpr int http_status(ErrorCode code) {
  return kErrorCodes[static_cast<std::size_t>(code)].status;
}
// Returns 0 if the response has no Retry-After header.
constexpr int retry_after_seconds(ErrorCode code) {
  return kErrorCodes[static_cast<std::size_t>(code)].retry_after_seconds;
}
// Lets fmt print a code as its name.
constexpr std::string_view format_as(ErrorCode code) {
  return name_of(code);
}

// The inverse of name_of(). A name from a newer build becomes `internal`, which is neither retried nor taken
// to mean that nothing changed.
constexpr ErrorCode error_code_named(std::string_view name) {
  for (std::size_t i = 0; i < kErrorCodes.size(); ++i)
    if (kErrorCodes[i].name == name) return static_cast<ErrorCode>(i);
  return ErrorCode::internal;
}

struct RequestError {
  ErrorCode code = ErrorCode::internal;
  std::string error;  // for people; names the field, the value and the limit
};

template <class T>
struct RequestResult : std::expected<T, RequestError> {
  using std::expected<T, RequestError>::expected;
  RequestResult(RequestError error)  // NOLINT: implicit by design
      : std::expected<T, RequestError>(std::unexpect, std::move(error)) {}
};

}  // namespace queen
