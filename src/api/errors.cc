#include "api/errors.h"

#include <algorithm>
#include <array>

#include "base/text.h"
#include "json/writer.h"

namespace queen::api {
namespace {

// Retry-After for a 429 must be 1 to 5 seconds. Two seconds gives a full write budget time to drain.
constexpr std::array kErrors = {
    ErrorRow{"bad_body", 400, 0},
    ErrorRow{"bad_request", 400, 0},
    ErrorRow{"encryption_required", 400, 0},
    ErrorRow{"reserved_tenant", 403, 0},
    ErrorRow{"memory_quota_exceeded", 403, 0},
    ErrorRow{"too_many_groups", 403, 0},
    ErrorRow{"no_such_route", 404, 0},
    ErrorRow{"lake_not_configured", 404, 0},
    ErrorRow{"queue_not_mirrored", 404, 0},
    ErrorRow{"lake_not_parquet", 409, 0},
    ErrorRow{"columns_conflict", 409, 0},
    ErrorRow{"no_such_backup", 404, 0},
    ErrorRow{"name_too_long", 413, 0},
    ErrorRow{"body_too_large", 413, 0},
    ErrorRow{"overloaded", 429, 2},
    ErrorRow{"internal", 500, 0},
    ErrorRow{"retry", 503, 1},
    ErrorRow{"no_leader", 503, 1},
    ErrorRow{"timeout", 503, 1},
    ErrorRow{"outcome_unknown", 503, 1},
    ErrorRow{"encryption_key_missing", 503, 1},
    ErrorRow{"lake_unavailable", 503, 1},
    ErrorRow{"memory_pressure", 503, 1},
    ErrorRow{"standby", 503, 1},
    ErrorRow{"raft_phase1_unsupported", 503, 1},
    ErrorRow{"storage_full", 507, 0},
};
static_assert(std::ranges::all_of(kErrors, [](const ErrorRow& row) {
  return std::ranges::count(kErrors, row.code, &ErrorRow::code) == 1;
}));

}  // namespace

ErrorRow error_row(std::string_view code) {
  for (const ErrorRow& row : kErrors)
    if (row.code == code) return row;
  return {code, 400, 0};
}

http::Response error_response(std::string_view code, std::string_view text) {
  const ErrorRow row = error_row(code);
  http::Response response;
  response.status = row.status;
  response.body = R"({"error":)";
  append_json_string(response.body, text);
  response.body += R"(,"code":)";
  append_json_string(response.body, code);
  response.body += '}';
  if (row.retry_after_seconds > 0)
    response.headers.emplace_back("Retry-After", std::to_string(row.retry_after_seconds));
  return response;
}

int status_of(const broker::Denied& denied) {
  switch (denied.kind) {
    case broker::Denied::invalid:
      return 400;
    case broker::Denied::forbidden:
      return 403;
    case broker::Denied::rate_limited:
      return 429;
    case broker::Denied::unavailable:
      break;
  }
  return 503;
}

http::Response denied_response(const broker::Denied& denied) {
  http::Response response;
  response.status = status_of(denied);
  JsonWriter out(response.body);
  out.open('{').name("error").text(denied.error).name("detail").text(denied.detail).close('}');
  if (denied.retry_after_s > 0)
    response.headers.emplace_back("Retry-After", std::to_string(denied.retry_after_s));
  return response;
}

}  // namespace queen::api
