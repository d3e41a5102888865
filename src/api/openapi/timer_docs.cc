// Timers (api-state.md 3).
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace timer_routes {

using http::Method;

constexpr std::array kGrowing = {429, 507};
constexpr std::string_view kRefusal = R"({"$ref":"#/components/schemas/TimerRefusal"})";
constexpr ResponseDoc kBad{400, "Refused, with its reason.", kRefusal};
constexpr ResponseDoc kUnavailable{503, "Not completed; a write may still take effect.", kRefusal};

constexpr std::array kTimersResponses = {
    ResponseDoc{200, "One result for each operation.", R"({"$ref":"#/components/schemas/TimersAnswer"})"},
    kBad, ResponseDoc{413, "A payload or a name is too large.", kRefusal}, kUnavailable};
constexpr std::array kCancelResponses = {ResponseDoc{200, "Whether a pending timer was cancelled.",
                                                     R"({"$ref":"#/components/schemas/TimerResult"})"},
                                         kBad, kUnavailable};
constexpr std::array kPeekResponses = {ResponseDoc{200, "The timer, or that none is pending.",
                                                   R"({"$ref":"#/components/schemas/PendingTimer"})"},
                                       kBad, kUnavailable};
constexpr std::array kListResponses = {
    ResponseDoc{200, "A page in the order of the keys, or the count that was asked for.",
                R"({"$ref":"#/components/schemas/TimerPage"})"},
    kBad, kUnavailable};

constexpr std::array kCancelQuery = {
    QueryDoc{"txn", R"({"type":"string"})", "Told in the answer when nothing is pending."}};
constexpr std::array kListQuery = {
    QueryDoc{"after", R"({"type":"string"})", "Key behind which the page begins."},
    QueryDoc{"limit", R"({"type":"string"})", "Timers of a page, 1 to 1000; 100 when it is no number."},
    QueryDoc{"mode", R"({"type":"string","enum":["count"]})", "count: only how many there are."},
    QueryDoc{"prefix", R"({"type":"string","minLength":1,"maxLength":128})",
             "Of the keys that are counted."}};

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
             kGrowing},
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
             "Look at a pending timer",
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
