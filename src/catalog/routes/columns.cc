// GET and PUT /api/v1/lake/queues/:queue/columns.
#include "lake/columns.h"

#include <algorithm>

#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/common/submit.h"
#include "catalog/routes/routes.h"
#include "json/writer.h"
#include "sink/runtime/calls.h"

namespace queen::catalog {
namespace {

struct VersionedColumns {
  lake::Columns columns;
  std::optional<std::uint64_t> version;  // of the KV row; 0 if there is none. Optional in a request.
};

http::Response columns_response(const std::string& queue, const VersionedColumns& stored) {
  JsonObject out;
  out.text("queue", to_valid_utf8(queue)).add("version", stored.version);
  return api::json_response(200, out.raw("columns", lake::encode_columns(stored.columns)).str());
}

std::string columns_key_of(const LakeRequest& request) {
  return sink::columns_key(request.http().params.at(0));
}

// Returns the columns of the next window. Like the sink, it ignores a document that is invalid or does not
// extend the columns in use.
VersionedColumns stored_columns(const LakeRequest& request) {
  const auto pointer = request.rows().pointer(request.http().params.at(0)).value_or(std::nullopt);
  VersionedColumns out{pointer ? pointer->committed.columns : lake::Columns(), 0};
  const auto row = request.rows().find(columns_key_of(request));
  if (!row) return out;
  out.version = row->version;
  auto wanted = sink::parse_columns_document(row->value);
  if (wanted && lake::check_append_only(out.columns, *wanted)) out.columns = *std::move(wanted);
  return out;
}

broker::RequestResult<VersionedColumns> parse_columns_request(std::string_view body) {
  const auto value = api::body_value(body);
  if (!value) return tl::unexpected(value.error());
  const auto fields = JsonFields::of(*value);
  auto columns = sink::parse_columns_document(body);
  if (!columns) return tl::unexpected(api::bad_request(columns.error().what));
  VersionedColumns out{*std::move(columns), std::nullopt};
  if (const JsonValue* version = fields ? fields->find_set("version") : nullptr) {
    const std::int64_t number = integer_of(*version).value_or(-1);
    if (number < 0) return tl::unexpected(api::bad_request("version must be a non-negative integer"));
    out.version = static_cast<std::uint64_t>(number);
  }
  return out;
}

// Only queues that exist or are named in the settings get a document, which bounds their number.
std::optional<broker::RequestError> check_queue(const LakeRequest& request) {
  const sink::UnitSettings& settings = request.lake->settings();
  const std::string& queue = request.http().params.at(0);
  if (settings.kind.format != lake::Format::parquet)
    return broker::RequestError{"lake_not_parquet", "typed columns need a sink whose format is parquet"};
  if (std::ranges::count(settings.all_queues ? request.rows().live_queues() : settings.queues, queue) > 0)
    return std::nullopt;
  const auto remedy =
      settings.all_queues ? "create it with POST /api/v1/configure" : "add it to the sink's queues";
  return broker::RequestError{"queue_not_mirrored",
                              fmt::format("the sink does not mirror the queue {}; {}",
                                          api::quoted_excerpt(to_valid_utf8(queue)), remedy)};
}

std::optional<broker::RequestError> check_change(const VersionedColumns& stored,
                                                 const VersionedColumns& wanted) {
  if (wanted.version && wanted.version != stored.version)
    return broker::RequestError{"columns_conflict",
                                fmt::format("version is {}, but the columns have version {}; read them again",
                                            *wanted.version, *stored.version)};
  if (const Status status = lake::check_append_only(stored.columns, wanted.columns); !status)
    return broker::RequestError{"columns_conflict", status.error().what};
  return std::nullopt;
}

// The write fails if the row has changed since it was read, so that no request removes another's column.
void store_columns(LakeRequest request, std::uint64_t version, lake::Columns columns) {
  const api::SharedContext& context = request.context;
  machine::KvOp put = sink::kv_put_required(columns_key_of(request), sink::encode_columns_document(columns),
                                            std::nullopt, version);
  api::RequestSummary summary{.needs_storage = true};
  summary.add_row(put.value.size());
  if (!api::passes_policy(request.inbound, summary)) return;
  machine::Command command{request.inbound.tenant, make_uuid_v7(context->clock.wall_us(), context->random),
                           machine::KvCommand{{std::move(put)}}};
  const auto submit = [&](machine::Command one, broker::Callback<machine::Outcome> done) {
    context->broker.writes().submit(std::move(one), std::move(done));
  };
  auto render = [queue = request.http().params.at(0),
                 columns = std::move(columns)](const machine::KvOutcome& outcome) {
    if (outcome.ops.empty() || !outcome.ops[0].row)
      return api::error_response("columns_conflict",
                                 "another request has changed the columns; read them again");
    return columns_response(queue, {columns, outcome.ops[0].row->version});
  };
  api::submit_command<machine::KvOutcome>(context, std::move(request.inbound.reply),
                                          context->settings.stmt_timeout_ms, std::move(command), submit,
                                          std::move(render), &api::request_error_response);
}

}  // namespace

void get_columns(LakeRequest request) {
  if (!request.lake) return request.send(lake_not_configured());
  request.send(columns_response(request.http().params.at(0), stored_columns(request)));
}

void put_columns(LakeRequest request) {
  const auto reject = [&](const broker::RequestError& error) {
    request.send(api::request_error_response(error));
  };
  auto wanted = parse_columns_request(request.http().body);
  if (!wanted) return reject(wanted.error());
  if (!request.lake) return request.send(lake_not_configured());
  if (const auto error = check_queue(request)) return reject(*error);
  const VersionedColumns stored = stored_columns(request);
  if (const auto error = check_change(stored, *wanted)) return reject(*error);
  store_columns(std::move(request), *stored.version, std::move(wanted->columns));
}

}  // namespace queen::catalog
