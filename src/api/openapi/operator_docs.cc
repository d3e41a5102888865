// OpenAPI descriptions of the switch, quota and purge routes.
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
constexpr std::array kEncryptionKeysQuery = {
    QueryDoc{"group", R"({"type":"integer","minimum":0})", "The Raft group, by default 0."}};
constexpr std::array kEncryptionKeysResponses = {ResponseDoc{
    200, "The recorded keys and those of this node.", R"({"$ref":"#/components/schemas/EncryptionKeys"})"}};
constexpr std::string_view kEncryptionKeyState = R"({"$ref":"#/components/schemas/EncryptionKeyState"})";
constexpr std::array kEncryptionKeyResponses = {
    ResponseDoc{200, "The state as stored.", kEncryptionKeyState}};
constexpr std::array kQuotaResponses = {ResponseDoc{200, "The grant and the limits as stored.",
                                                    R"({"$ref":"#/components/schemas/QuotaResponse"})"}};
constexpr std::array kPurgeQuery = {
    QueryDoc{"tenant", R"({"type":"string","format":"uuid"})",
             "Defaults to the tenant in the body, then to the tenant of the request."},
    QueryDoc{"dryRun", R"({"type":"boolean","default":false})", "Only report whether the tenant has data."}};
constexpr std::array kPurgeResponses = {
    ResponseDoc{200, "The result of one pass. Repeat until `found` is false.",
                R"({"$ref":"#/components/schemas/TenantPurgeResponse"})"}};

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
    RouteDoc{Method::get,
             "/api/v1/system/encryption-keys",
             "getEncryptionKeys",
             "system",
             "List the encryption keys in use",
             kEncryptionKeysQuery,
             "",
             false,
             kEncryptionKeysResponses,
             {}},
    RouteDoc{Method::post,
             "/api/v1/system/encryption-keys",
             "setEncryptionKeyState",
             "system",
             "Record an encryption key as retired or lost",
             {},
             kEncryptionKeyState,
             true,
             kEncryptionKeyResponses,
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
    RouteDoc{Method::del,
             "/api/v1/resources/tenant",
             "purgeTenant",
             "system",
             "Remove all data of a tenant",
             kPurgeQuery,
             R"({"type":"object","properties":{"tenant":{"type":"string","format":"uuid"}}})",
             false,
             kPurgeResponses,
             {}},
};

}  // namespace operator_routes

std::span<const RouteDoc> operator_docs() {
  return operator_routes::kDocs;
}

}  // namespace queen::api
