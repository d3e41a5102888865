// `queenctl login` and `logout`: the device authorization grant (RFC 8628).
#include "cli/framework/login.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "auth/oidc.h"
#include "cli/commands/groups.h"
#include "cli/commands/login_trust.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/invocation.h"

namespace queen::cli {
namespace {

// Returns the body of a provider's 2xx response. Errors have the form of RFC 6749, section 5.2.
Expected<std::string> provider_body(const Expected<Response>& response) {
  if (!response) return response.error();
  if (response->ok()) return response->body;
  const JsonView body(response->body);
  return Outcome(response->status / 100 == 4 ? Exit::auth : Exit::server,
                 fmt::format("the provider refused (HTTP {} {}): {}", response->status, body["error"].text(),
                             body["error_description"].text()));
}

// Returns the discovery document, after checking the URLs that are used here.
Expected<std::string> discover_provider(const std::string& issuer) {
  if (const auto valid = auth::provider_origin(issuer); !valid)
    return Outcome(Exit::server, "the server's issuer is invalid: " + valid.error().what);
  auto document = provider_body(ask_provider(auth::discovery_url(issuer)));
  if (!document) return document;
  if (const auto valid = auth::parse_provider_metadata(*document, issuer); !valid) return valid.error();
  if (!auth::provider_origin(JsonView(*document)["device_authorization_endpoint"].text()))
    return Outcome(Exit::user, issuer + " does not offer the device flow; enable it there, or use --token");
  return document;
}

// Polls until the person has decided (section 3.5). Returns the response with the tokens.
Expected<std::string> wait_for_approval(const Login& login, JsonView device) {
  static constexpr std::int64_t kIntervalSeconds = 5, kWaitSecondsMax = 3600;
  const auto seconds = [](JsonView value) {
    return std::clamp<std::int64_t>(value.integer(), 1, kWaitSecondsMax);
  };
  std::int64_t interval_s = device["interval"].is_null() ? kIntervalSeconds : seconds(device["interval"]);
  for (std::int64_t left_s = seconds(device["expires_in"]); left_s > 0; left_s -= interval_s) {
    if (!sleep_ms(interval_s * 1000)) return Outcome(Exit::interrupted);
    const auto response =
        ask_provider(login.token_endpoint, {{"grant_type", "urn:ietf:params:oauth:grant-type:device_code"},
                                            {"device_code", device["device_code"].text()},
                                            {"client_id", login.client_id}});
    const std::string error = response ? JsonView(response->body)["error"].text() : "";
    if (error == "slow_down")
      interval_s += kIntervalSeconds;
    else if (error != "authorization_pending")
      return provider_body(response);
  }
  return Outcome(Exit::auth, "the code has expired; run queenctl login again");
}

// `provider` is the discovery document.
Expected<Login> sign_in_at_provider(JsonView provider, const ProviderClient& client,
                                    const std::string& scopes) {
  Login login{client.client_id, provider["token_endpoint"].text(), provider["revocation_endpoint"].text()};
  const auto started = provider_body(ask_provider(provider["device_authorization_endpoint"].text(),
                                                  {{"client_id", login.client_id}, {"scope", scopes}}));
  if (!started) return started.error();
  const JsonView device(*started);
  fmt::print(stderr, "Open {} and enter the code {}\n", printable(device["verification_uri"].text()),
             printable(device["user_code"].text()));
  const auto tokens = wait_for_approval(login, device);
  if (!tokens) return tokens.error();
  if (!login.accept(JsonView(*tokens)))
    return Outcome(Exit::server, "the provider's response has no ID token");
  if (Outcome issued = check_issued_to(client, login.id_token); !issued.ok()) return issued;
  return login;
}

Outcome run_login(Invocation& in) {
  const auto server = in.endpoint();
  if (!server) return server.error();
  const auto access_with = [&](const std::string& token) {
    return HttpClient(
               {.url = server->url, .token = token, .ca_file = server->ca_file, .insecure = server->insecure})
        .call({.path = "/auth/access"});
  };
  const auto offer = access_with("");
  if (!offer) return offer.error();
  const JsonView oidc = JsonView(*offer)["oidc"];  // an auth::OidcClient
  if (oidc.is_null()) return {Exit::user, server->url + " has no single sign-on; use --token"};

  const ProviderClient client{.issuer = oidc["issuer"].text(), .client_id = oidc["clientId"].text()};
  const auto document = discover_provider(client.issuer);
  if (!document) return document.error();
  const JsonView provider(*document);
  if (Outcome trusted = check_client(in, *server, client, provider); !trusted.ok()) return trusted;
  const auto login = sign_in_at_provider(provider, client, oidc["scopes"].text());
  if (!login) return login.error();

  const auto accepted = access_with(login->id_token);
  if (!accepted) return accepted.error();
  const JsonView access(*accepted);
  if (!access["can.read"].is_true() && !access["can.push"].is_true())
    return {Exit::auth,
            fmt::format("no group of {} has a role on {}", access["subject"].text(), server->url)};
  if (Outcome pinned = pin_client(*server, client); !pinned.ok()) return pinned;
  if (const Status saved = login->save(*server); !saved) return saved.error();
  in.out().note(fmt::format("Signed in to {} as {}", server->url, access["subject"].text()));
  if (!server->token.empty())
    in.out().note("The token of --token, QUEEN_TOKEN or the context takes precedence");
  return {};
}

Outcome run_logout(Invocation& in) {
  const auto server = in.endpoint();
  if (!server) return server.error();
  const auto login = Login::load(*server);
  if (!login) return {Exit::nothing, "you are not signed in to " + server->url};
  std::error_code error;
  std::filesystem::remove(Login::path_for(*server), error);
  if (error)
    return {Exit::user, fmt::format("cannot delete {}: {}", Login::path_for(*server), error.message())};
  in.out().note("Signed out of " + server->url);
  if (login->refresh_token.empty() || !auth::provider_origin(login->revocation_endpoint)) return {};
  const auto revoked = provider_body(  // RFC 7009
      ask_provider(login->revocation_endpoint,
                   {{"token", login->refresh_token}, {"client_id", login->client_id}}));
  if (!revoked)
    return {Exit::server, "the refresh token was deleted but not revoked: " + revoked.error().message};
  return {};
}

}  // namespace

Group login_commands() {
  return {.name = "",
          .commands = {
              {.name = "login",
               .summary = "Sign in at the server's OpenID provider",
               .options = {{"--issuer", Type::text, "With --client-id: the issuer that the server must name"},
                           {"--client-id", Type::text, "With --issuer: the client that the server must name"},
                           kYesOption},
               .examples = {"queenctl login --server https://queen.example.com:6632"},
               .run = run_login,
               .details = "It prints a code to enter in a browser on any device. The tokens are "
                          "stored in logins/ beside the\n"
                          "configuration file, where only you can read them. They are used for this "
                          "server if no token is set.\n"
                          "The first login pins the issuer and the client of the URL. It needs --issuer and "
                          "--client-id unless the URL is a\n"
                          "redirect URI of that client. A later change needs them too."},
              {.name = "logout",
               .summary = "Delete the tokens of a login, and revoke its refresh token",
               .examples = {"queenctl logout"},
               .run = run_logout}}};
}

}  // namespace queen::cli
