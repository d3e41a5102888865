// OpenAPI descriptions of the timer routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace timer_routes {

using http::Method;

constexpr std::array kWriteErrors = {429, 507};
constexpr std::string_view kErrorSchema = R"({"$ref":"#/components/schemas/TimerError"})";
constexpr ResponseDoc kBad{400, "The request is invalid.", kErrorSchema};
constexpr ResponseDoc kUnavailable{503, "Not completed; a write may still take effect.", kErrorSchema};

constexpr std::array kTimersResponses = {
    ResponseDoc{200, "One result for each operation.", R"({"$ref":"#/components/schemas/TimersResponse"})"},
    kBad, ResponseDoc{413, "A payload or a name is too large.", kErrorSchema}, kUnavailable};
constexpr std::array kCancelResponses = {ResponseDoc{200, "Whether a pending timer was cancelled.",
                                                     R"({"$ref":"#/components/schemas/TimerResult"})"},
                                         kBad, kUnavailable};
constexpr std::array kPeekResponses = {ResponseDoc{200, "The pending timer, or found: false.",
                                                   R"({"$ref":"#/components/schemas/PendingTimer"})"},
                                       kBad, kUnavailable};
constexpr std::array kListResponses = {ResponseDoc{200, "One page in key order, or the count for mode=count.",
                                                   R"({"$ref":"#/components/schemas/TimerPage"})"},
                                       kBad, kUnavailable};

constexpr std::array kCancelQuery = {
    QueryDoc{"txn", R"({"type":"string"})", "Echoed in the response if no timer is pending."}};
constexpr std::array kListQuery = {
    QueryDoc{"after", R"({"type":"string"})", "The page starts after this key."},
    QueryDoc{"limit", R"({"type":"string"})", "Page size, 1 to 1000. Defaults to 100 if absent or invalid."},
    QueryDoc{"mode", R"({"type":"string","enum":["count"]})", "Return only the number of timers."},
    QueryDoc{"prefix", R"({"type":"string","minLength":1,"maxLength":128})", "Key prefix for mode=count."}};

constexpr std::array kDocs = {
    RouteDoc{Method::post,
             "/api/v1/timers",
             "timers",
             "state",
             "Schedule, reschedule and cancel timers, all or nothing",
             {},
             R"({"$ref":"#/components/schemas/TimersRequest"})",
             true,
             kTimersResponses,
             kWriteErrors},
    RouteDoc{Method::get,
             "/api/v1/timers/:queue",
             "listTimers",
             "state",
             "List or count the pending timers of a queue",
             kListQuery,
             {},
             false,
             kListResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/timers/:queue/*timerKey",
             "peekTimer",
             "state",
             "Get a pending timer",
             {},
             {},
             false,
             kPeekResponses,
             {}},
    RouteDoc{Method::del,
             "/api/v1/timers/:queue/*timerKey",
             "cancelTimer",
             "state",
             "Cancel a timer",
             kCancelQuery,
             {},
             false,
             kCancelResponses,
             {}},
};

}  // namespace timer_routes

std::span<const RouteDoc> timer_docs() {
  return timer_routes::kDocs;
}

}  // namespace queen::api
