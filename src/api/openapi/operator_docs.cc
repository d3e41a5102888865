// OpenAPI descriptions of the switch and quota routes.
#include <array>

#include "api/openapi/route_doc.h"

namespace queen::api {
namespace operator_routes {

using http::Method;

constexpr std::string_view kQuotaBody = R"({"$ref":"#/components/schemas/QuotaRequest"})";
constexpr std::array kKvTimersResponses = {
    ResponseDoc{200, "The switches and the age of the quota usage counts.",
                R"({"$ref":"#/components/schemas/KvTimersResponse"})"}};
constexpr std::array kEphemeralResponses = {
    ResponseDoc{200, "The switch.", R"({"$ref":"#/components/schemas/EphemeralSwitchResponse"})"}};
constexpr std::array kQuotaResponses = {ResponseDoc{200, "The grant and the limits as stored.",
                                                    R"({"$ref":"#/components/schemas/QuotaResponse"})"}};

constexpr std::array kDocs = {
    RouteDoc{Method::get,
             "/api/v1/system/kv-timers",
             "getKvTimersSwitches",
             "system",
             "Show the switches of KV and timers",
             {},
             "",
             false,
             kKvTimersResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/system/kv-timers",
             "setKvTimersSwitches",
             "system",
             "Pause or resume KV and timers",
             {},
             R"({"$ref":"#/components/schemas/KvTimersSwitches"})",
             true,
             kKvTimersResponses,
             {}},
    RouteDoc{Method::get,
             "/api/v1/system/ephemeral",
             "getEphemeralSwitch",
             "system",
             "Show the switch of in-memory queues",
             {},
             "",
             false,
             kEphemeralResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/system/ephemeral",
             "setEphemeralSwitch",
             "system",
             "Pause or resume in-memory queues",
             {},
             R"({"$ref":"#/components/schemas/EphemeralSwitch"})",
             true,
             kEphemeralResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/system/quota",
             "setQuota",
             "system",
             "Set a tenant's quota",
             {},
             kQuotaBody,
             true,
             kQuotaResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/system/quotas",
             "setQuotas",
             "system",
             "Set a tenant's quota",
             {},
             kQuotaBody,
             true,
             kQuotaResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/resources/quota",
             "setResourceQuota",
             "system",
             "Set a tenant's quota",
             {},
             kQuotaBody,
             true,
             kQuotaResponses,
             {}},
};

}  // namespace operator_routes

std::span<const RouteDoc> operator_docs() {
  return operator_routes::kDocs;
}

}  // namespace queen::api
