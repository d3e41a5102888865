#include "cli/framework/login.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>

#include "base/clock.h"
#include "base/strings.h"
#include "base/time_units.h"
#include "cli/framework/contexts.h"
#include "cli/framework/input.h"
#include "cli/framework/invocation.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kProviderTimeoutMs = 10'000, kRenewAgainUs = 10 * kSecondUs;

// Taken from `iat` and `exp`, so that it does not depend on this machine's clock. The server verifies the
// token.
std::int64_t token_lifetime_us(std::string_view token) {
  const std::string json = unverified_claims(token);
  const double us = (JsonView(json)["exp"].number() - JsonView(json)["iat"].number()) * kSecondUs;
  return us > 0 ? static_cast<std::int64_t>(std::min<double>(us, kDayUs)) : 0;
}

}  // namespace

std::string unverified_claims(std::string_view token) {
  token.remove_prefix(token.find('.') + 1);
  std::string encoded(token.substr(0, token.find('.')));
  std::ranges::replace(encoded, '-', '+');
  std::ranges::replace(encoded, '_', '/');
  encoded.resize((encoded.size() + 3) / 4 * 4, '=');
  return base64_decode(encoded).value_or("");
}

Expected<Response> ask_provider(const std::string& url, Form form) {
  std::string body;
  for (const auto& [name, value] : form)
    body += fmt::format("{}{}={}", body.empty() ? "" : "&", name, percent_encode_name(value));
  HttpClient provider({.url = url, .ca_file = environment_variable("SSL_CERT_FILE").value_or("")});
  return provider.send({.method = body.empty() ? "GET" : "POST",
                        .body = body,
                        .timeout_ms = kProviderTimeoutMs,
                        .content_type = "application/x-www-form-urlencoded"});
}

std::string Login::path_for(const Endpoint& server) {
  return fmt::format("{}/{}.json", server.logins, percent_encode_name(server.url));
}

std::optional<Login> Login::load(const Endpoint& server) {
  if (server.logins.empty()) return std::nullopt;
  const auto text = LineReader(path_for(server)).rest();
  if (!text) return std::nullopt;
  const JsonView file(*text);
  return Login{file["client_id"].text(), file["token_endpoint"].text(), file["revocation_endpoint"].text(),
               file["id_token"].text(),  file["refresh_token"].text(),  file["renew_at_us"].integer()};
}

Status Login::save(const Endpoint& server) const {
  JsonObject file;
  file.text("client_id", client_id).text("token_endpoint", token_endpoint);
  file.text("revocation_endpoint", revocation_endpoint);
  file.text("id_token", id_token).text("refresh_token", refresh_token).add("renew_at_us", renew_at_us);
  return write_private_file(path_for(server), file.str());
}

bool Login::accept(JsonView response) {
  if (const JsonView next = response["refresh_token"]; !next.is_null()) refresh_token = next.text();
  std::string token = response["id_token"].text();
  if (token.empty() || !is_alphanumeric_or(token, "._-")) return false;  // it goes into a header
  id_token = std::move(token);
  renew_at_us = SystemClock().wall_us() + token_lifetime_us(id_token) / 4 * 3;
  return true;
}

Status Login::renew_if_due(const Endpoint& server) {
  const auto is_due = [this] { return !refresh_token.empty() && SystemClock().wall_us() >= renew_at_us; };
  if (!is_due()) return {};
  // A provider may end the sign-in when a refresh token is used twice, so renewals take turns.
  const boost::scope::unique_fd turn(open(server.logins.c_str(), O_RDONLY | O_CLOEXEC));
  flock(turn.get(), LOCK_EX);
  *this = load(server).value_or(Login());
  if (!is_due()) return {};
  const auto response = ask_provider(
      token_endpoint,
      {{"grant_type", "refresh_token"}, {"refresh_token", refresh_token}, {"client_id", client_id}});
  renew_at_us = SystemClock().wall_us() + kRenewAgainUs;
  if (!response || !response->ok()) return {};
  accept(JsonView(response->body));
  return save(server);
}

}  // namespace queen::cli
