#include "cli/commands/login_trust.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <map>

#include "auth/oidc.h"
#include "cli/framework/contexts.h"
#include "cli/framework/input.h"
#include "cli/framework/login.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

using ClientPins = std::map<std::string, ProviderClient>;  // by the URL of the server

std::string pins_path(const Endpoint& server) {
  const std::string directory = server.logins.substr(0, server.logins.rfind('/') + 1);
  return directory + "login-pins.json";
}

Expected<ClientPins> load_pins(const Endpoint& server) {
  const std::string path = pins_path(server);
  if (access(path.c_str(), F_OK) != 0) return ClientPins();
  const auto text = LineReader(path).rest();
  if (!text) return text.error();
  const JsonView file(*text);
  if (file.kind() != JsonKind::object)
    return Outcome(Exit::user, path + " is not a JSON object; repair or delete it");

  ClientPins pins;
  for (const auto& [url, pin] : file.fields())
    pins[url] = {.issuer = pin["issuer"].text(), .client_id = pin["client_id"].text()};
  return pins;
}

std::string client_text(const ProviderClient& client) {
  return fmt::format("the client {} at {}", client.client_id, client.issuer);
}

// With prompt=none and without a session, a provider redirects at once, with the error login_required.
bool is_redirect_uri(const std::string& server_url, const ProviderClient& client, JsonView provider) {
  const std::string endpoint = provider["authorization_endpoint"].text();
  if (!auth::provider_origin(endpoint)) return false;

  // Public clients must use PKCE. No code is issued, so any challenge will do.
  const std::string redirect_uri = server_url + "/", challenge(43, 'A');
  const auto response = ask_provider(fmt::format(
      "{}{}response_type=code&scope=openid&prompt=none&code_challenge_method=S256&code_challenge={}"
      "&client_id={}&redirect_uri={}",
      endpoint, endpoint.find('?') == std::string::npos ? '?' : '&', challenge,
      percent_encode_name(client.client_id), percent_encode_name(redirect_uri)));
  return response && response->location.starts_with(redirect_uri + "?");
}

Outcome confirm_shared_client(const Invocation& in, const Endpoint& server, const ProviderClient& client,
                              const ClientPins& pins) {
  for (const auto& [url, pinned] : pins)
    if (url != server.url && pinned == client)
      return in.confirm(fmt::format("Give {} a token that also works on {}", server.url, url));
  return {};
}

}  // namespace

Outcome check_client(const Invocation& in, const Endpoint& server, const ProviderClient& offered,
                     JsonView provider) {
  if (in.has("issuer") != in.has("client-id"))
    return {Exit::user, "give both --issuer and --client-id, or neither"};
  const auto pins = load_pins(server);
  if (!pins) return pins.error();
  const auto pin = pins->find(server.url);
  const bool has_pin = pin != pins->end();

  if (in.has("issuer")) {
    const ProviderClient stated{.issuer = in.text("issuer").value_or(""),
                                .client_id = in.text("client-id").value_or("")};
    if (stated != offered)
      return {Exit::auth,
              fmt::format("{} names {}, not {}", server.url, client_text(offered), client_text(stated))};
    return has_pin && pin->second == offered ? Outcome() : confirm_shared_client(in, server, offered, *pins);
  }

  if (has_pin && pin->second != offered)
    return {Exit::auth,
            fmt::format("{} now names {}, but named {} at the last login. If its administrator confirms the "
                        "change, pass --issuer and --client-id",
                        server.url, client_text(offered), client_text(pin->second))};
  if (has_pin || is_redirect_uri(server.url, offered, provider)) return {};
  return {Exit::auth,
          fmt::format("{0} names {1}, but the provider does not confirm that {0}/ is a redirect URI of that "
                      "client. The server would get a token that works on every server of the client. If the "
                      "client's owner confirms that it is theirs, pass --issuer and --client-id",
                      server.url, client_text(offered))};
}

Outcome check_issued_to(const ProviderClient& client, std::string_view id_token) {
  const std::string json = unverified_claims(id_token);
  const JsonView claims(json);
  const auto is_client = [&client](JsonView audience) { return audience.text() == client.client_id; };
  const bool is_for_client =
      is_client(claims["aud"]) || std::ranges::any_of(claims["aud"].elements(), is_client);
  if (claims["iss"].text() == client.issuer && is_for_client) return {};
  return {Exit::auth, fmt::format("the ID token is not for {}, which the server names; it was not sent",
                                  client_text(client))};
}

Outcome pin_client(const Endpoint& server, const ProviderClient& client) {
  auto pins = load_pins(server);
  if (!pins) return pins.error();
  (*pins)[server.url] = client;

  JsonObject file;
  for (const auto& [url, pin] : *pins)
    file.raw(url, JsonObject().text("issuer", pin.issuer).text("client_id", pin.client_id).str());
  if (const Status saved = write_private_file(pins_path(server), file.str()); !saved) return saved.error();
  return {};
}

}  // namespace queen::cli
