#include "api/routes/operations.h"

namespace queen::api {

http::Response rejection_response(const OperationError& rejection) {
  ErrorBody body{name_of(rejection.error)};
  if (!rejection.reason.empty()) body.reason = rejection.reason;
  if (!rejection.detail.empty()) body.detail = rejection.detail;
  return with_retry_after(json_response(http_status(rejection.error), body),
                          retry_after_seconds(rejection.error));
}

http::Response ErrorWording::render(const RequestError& error) const {
  const ErrorCode code = error.code == ErrorCode::outcome_unknown ? ErrorCode::retry : error.code;
  if (code == ErrorCode::timeout || code == ErrorCode::retry || code == ErrorCode::no_leader)
    return rejection_response({unavailable, fmt::format("{}{}", reason_prefix, code), error.error});
  if (code == too_large) return rejection_response({ErrorCode::payload_too_large, "too_large", error.error});
  if (code == ErrorCode::internal) return rejection_response({internal, {}, error.error});
  return error_response(error);
}

std::optional<std::size_t> find_op(const JsonFields& fields, std::span<const std::string_view> names) {
  const JsonValue* op = fields.find("op");
  const auto found = std::ranges::find(names, op != nullptr ? string_of(*op).value_or("") : "");
  if (found == names.end()) return std::nullopt;
  return static_cast<std::size_t>(found - names.begin());
}

bool names_tenant(const JsonFields& fields) {
  return fields.find("tenant") != nullptr || fields.find("tenantId") != nullptr ||
         fields.find("_tenant") != nullptr;
}

Task<RequestResult<void>> read_barrier(Request& request, Cost cost, std::string_view timeout_text) {
  request.timeout_text = timeout_text;
  const request::Deadlines::Timer timer = request.expire_at(request.deadline_us());
  auto barrier = co_await request.broker().queries().barrier();
  if (!barrier) co_return barrier;
  if (cost == Cost::scan) co_return co_await request.scan();
  co_await resume_on(request.broker().queries());
  co_return barrier;
}

std::vector<PushedItem> pushed_items(std::span<const broker::PushItem> items,
                                     std::span<const broker::PushItemRef> places,
                                     const machine::PushOutcome& outcome) {
  std::vector<std::vector<Uuid>> ids(outcome.batches.size());
  for (std::size_t i = 0; i < ids.size(); ++i) ids[i].resize(outcome.batches[i].items.size());
  for (const broker::PushItemRef& place : places) ids[place.batch][place.index] = place.id;

  std::vector<PushedItem> out;
  out.reserve(items.size());
  for (std::size_t i = 0; i < items.size(); ++i) {
    const broker::PushItemRef& place = places[i];
    const auto first = outcome.batches[place.batch].items[place.index].first_in_batch;
    out.push_back(
        {items[i].queue, place.id, ids[place.batch][first.value_or(place.index)], first.has_value()});
    if (items[i].transaction_id) out.back().transaction_id = *items[i].transaction_id;
  }
  return out;
}

}  // namespace queen::api
