// Renders KV outcomes and errors.
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "api/kv/kv.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using machine::KvFound;
using machine::KvKind;
using machine::KvOpOutcome;

std::string_view name_of(KvKind kind) {
  switch (kind) {
    case KvKind::get:
      return "get";
    case KvKind::get_many:
      return "getMany";
    case KvKind::get_prefix:
      return "getPrefix";
    case KvKind::put:
      return "put";
    case KvKind::put_if_absent:
      return "putIfAbsent";
    case KvKind::del:
      return "delete";
    case KvKind::incr:
      return "incr";
    case KvKind::check:
      return "check";
  }
  return "";
}

void write_kv_instant(JsonWriter& out, const std::optional<std::int64_t>& us) {
  if (us) {
    out.text(iso_trimmed_offset(*us));
  } else {
    out.null();
  }
}

void write_value_and_version(JsonWriter& out, const std::optional<KvFound>& row) {
  out.name("value").raw(row ? std::string_view(row->value) : "null");
  out.name("version").number(row ? row->version : 0);
}

// Writes the fields of a row, except its key.
void write_found(JsonWriter& out, const KvFound& row, bool with_value) {
  if (with_value) out.name("value").raw(row.value);
  out.name("version").number(row.version).name("expiresAt");
  write_kv_instant(out, row.expires_at);
  out.name("updatedAt");
  write_kv_instant(out, row.updated_at);
}

void write_get(JsonWriter& out, const KvEcho& echo, const KvOpOutcome& outcome) {
  out.name("found").boolean(outcome.row.has_value()).name("key").text(echo.key);
  if (outcome.row) write_found(out, *outcome.row, true);
}

void write_rows(JsonWriter& out, const KvEcho& echo, const KvOpOutcome& outcome) {
  out.name("rows").open('[');
  for (const KvFound& row : outcome.rows) {
    out.open('{').name("key").text(row.key);
    write_found(out, row, !echo.keys_only);
    out.close('}');
  }
  out.close(']');
  if (echo.kind == KvKind::get_many) {
    out.name("missing").open('[');
    for (const std::string& key : outcome.missing) out.text(key);
    out.close(']');
  }
  out.name("truncated").boolean(outcome.truncated);
  if (echo.kind != KvKind::get_prefix) return;
  out.name("nextAfter");
  if (outcome.next_after) {
    out.text(*outcome.next_after);
  } else {
    out.null();
  }
}

void write_mutation_result(JsonWriter& out, const KvEcho& echo, const KvOpOutcome& outcome) {
  out.name("applied").boolean(outcome.applied);
  if (!outcome.applied) out.name("reason").text(outcome.reason);
  out.name("key").text(echo.key);
  // A successful check returns no value.
  if (echo.kind == KvKind::check && outcome.applied)
    out.name("version").number(outcome.row ? outcome.row->version : 0);
  else
    write_value_and_version(out, outcome.row);
}

// Renders the failure of a `required` operation, after which nothing was written. The details are omitted if
// they exceed 4,096 characters.
std::string render_failed_precondition(const machine::KvOutcome& outcome) {
  constexpr std::size_t kDetailCharsMax = 4096;
  std::string detail;
  JsonWriter out(detail);
  out.name("failedIndex").number(*outcome.failed_index).name("kvReason").text(outcome.failed_reason);
  out.name("version").number(outcome.failed_row ? outcome.failed_row->version : 0);
  out.name("value").raw(outcome.failed_row ? std::string_view(outcome.failed_row->value) : "null");
  const auto continuation = [](char c) { return (c & 0xC0) == 0x80; };
  const auto extra = static_cast<std::size_t>(std::count_if(detail.begin(), detail.end(), continuation));
  std::string text = R"({"ok":false,"reason":"kv_precondition")";
  if (detail.size() - extra <= kDetailCharsMax) text += ',' + detail;
  text += '}';
  return text;
}

struct KvErrorRow {
  std::string_view code;  // broker error code
  int status;
  std::string_view error, reason;
};
constexpr std::array kKvErrorRows = {
    KvErrorRow{"timeout", 503, "kv_unavailable", "kv_timeout"},
    KvErrorRow{"outcome_unknown", 503, "kv_unavailable", "kv_retry"},
    KvErrorRow{"retry", 503, "kv_unavailable", "kv_retry"},
    KvErrorRow{"no_leader", 503, "kv_unavailable", "kv_no_leader"},
    KvErrorRow{"too_large", 413, "payload_too_large", "too_large"},
    KvErrorRow{"internal", 500, "kv_error", ""},
};

}  // namespace

http::Response kv_error_response(const KvError& error) {
  http::Response response;
  response.status = error.status;
  JsonWriter out(response.body);
  out.open('{').name("error").text(error.error);
  if (!error.reason.empty()) out.name("reason").text(error.reason);
  if (!error.detail.empty()) out.name("detail").text(error.detail);
  out.close('}');
  const std::int64_t wait = error.retry_after_s == 0 && error.status == 503 ? 1 : error.retry_after_s;
  if (wait > 0) response.headers.emplace_back("Retry-After", std::to_string(wait));
  return response;
}

KvError kv_denied(const broker::Denied& denied) {
  return {status_of(denied), denied.error, "", denied.detail, denied.retry_after_s};
}

http::Response kv_request_error_response(const broker::RequestError& error) {
  for (const KvErrorRow& row : kKvErrorRows)
    if (row.code == error.code)
      return kv_error_response({row.status, std::string(row.error), std::string(row.reason), error.error});
  return request_error_response(error);
}

std::vector<KvEcho> echo_of(const machine::KvCommand& command) {
  std::vector<KvEcho> out;
  out.reserve(command.ops.size());
  for (const machine::KvOp& op : command.ops) out.push_back({op.kind, op.key, op.keys_only});
  return out;
}

void write_kv_result(JsonWriter& out, const KvEcho& echo, const KvOpOutcome& outcome) {
  out.name("op").text(name_of(echo.kind));
  switch (echo.kind) {
    case KvKind::get:
      return write_get(out, echo, outcome);
    case KvKind::get_many:
    case KvKind::get_prefix:
      return write_rows(out, echo, outcome);
    default:
      return write_mutation_result(out, echo, outcome);
  }
}

namespace {

void write_element(JsonWriter& out, std::size_t index, const KvEcho& echo, const KvOpOutcome& outcome) {
  out.open('{').name("index").number(index);
  write_kv_result(out, echo, outcome);
  out.close('}');
}

}  // namespace

std::string render_kv(const std::vector<KvEcho>& echo, const machine::KvOutcome& outcome) {
  if (outcome.failed_index) return render_failed_precondition(outcome);
  std::string text;
  JsonWriter out(text);
  out.open('{').name("results").open('[');
  for (std::size_t i = 0; i < outcome.ops.size(); ++i) write_element(out, i, echo[i], outcome.ops[i]);
  out.close(']').close('}');
  return text;
}

http::Response kv_path_response(const KvEcho& echo, const machine::KvOutcome& outcome) {
  if (outcome.failed_index) return json_response(200, render_failed_precondition(outcome));
  const KvOpOutcome& element = outcome.ops.at(0);
  http::Response response = json_response(200, {});
  JsonWriter out(response.body);
  write_element(out, 0, echo, element);
  if (echo.kind == KvKind::get && element.row)
    response.headers.emplace_back("ETag", fmt::format("\"{}\"", element.row->version));
  return response;
}

}  // namespace queen::api
