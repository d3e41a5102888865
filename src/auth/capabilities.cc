#include "auth/capabilities.h"

#include <fmt/format.h>

#include <array>

#include "base/text.h"

namespace queen::auth {

http::Response access_response(Listener listener, Credential credential, std::string_view subject,
                               std::string_view tenant, const Capabilities& can) {
  constexpr std::array kCredentialNames = {"missing", "not_needed", "token", "session"};
  http::Response response;
  response.body = fmt::format(
      R"({{"listener":"{}","credential":"{}","subject":{},"tenant":{},)"
      R"("can":{{"read":{},"push":{},"configure":{},"remove":{},"writeState":{},"readNodes":{}}}}})",
      listener == Listener::proxy ? "proxy" : "broker",
      kCredentialNames.at(static_cast<std::size_t>(credential)), json_string(to_valid_utf8(subject)),
      tenant.empty() ? "null" : json_string(tenant), can.read, can.push, can.configure, can.remove,
      can.write_state, can.read_nodes);
  return response;
}

}  // namespace queen::auth
