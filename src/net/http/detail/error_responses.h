// The error responses that the server produces itself.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "http/server.h"

namespace queen::http::detail {

Response plain_text_response(int status, std::string text);
Response not_found_response(std::string_view path);
Response body_timed_out(std::int64_t bytes_per_s);
Response body_budget_exhausted(const ServerSettings& settings);
Response tenant_has_its_connections(const ServerSettings& settings);
Response no_room_without_login(const ServerSettings& settings);
Response dropped_response();
Response not_ready_response();

}  // namespace queen::http::detail
