// `queenctl access mint-token`: signs a JWT here, from the settings of a node.
#include "auth/settings.h"
#include "auth/token_signer.h"
#include "cli/commands/groups.h"
#include "cli/framework/input.h"
#include "cli/framework/invocation.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// The node's own parser reads the settings, so the secret and the claims are those that it would check.
Expected<auth::TokenSettings> token_settings_of(const Invocation& in) {
  config::Sources sources{.flags = {{"JWT_ENABLED", "true"}}, .environment = config::process_environment()};
  if (const auto path = in.text("secret-file")) {
    auto secret = read_secret(*path);
    if (!secret) return secret.error();
    sources.environment.erase("JWT_SECRET_FILE");
    sources.environment["JWT_SECRET"] = *std::move(secret);
  }
  if (!sources.environment.contains("JWT_SECRET") && !sources.environment.contains("JWT_SECRET_FILE"))
    return Outcome{Exit::user,
                   "there is no secret; pass --secret-file, or set the node's JWT_SECRET or JWT_SECRET_FILE"};

  config::Reader reader(std::move(sources));
  auth::Settings settings = auth::read_settings(reader, "", "");
  if (!reader.status()) return Outcome{Exit::user, reader.status().error().what};
  return std::move(settings.jwt.value().tokens);
}

Outcome mint_token(Invocation& in) {
  const auto settings = token_settings_of(in);
  if (!settings) return settings.error();
  const auth::WantedToken wanted{.subject = in.text("SUBJECT").value_or(""),
                                 .role = in.text("role").value_or(""),
                                 .lifetime_s = in.integer("ttl").value_or(0) / 1000,
                                 .tenant = in.text("tenant"),
                                 .grants = in.text("grants")};
  if (wanted.subject.empty()) return {Exit::user, "SUBJECT must not be empty"};
  if (wanted.lifetime_s == 0) return {Exit::user, "--ttl must be at least 1s"};

  const auto token = auth::sign_token(*settings, wanted, SystemClock().wall_us());
  if (!token) return {Exit::user, token.error().what};
  if (in.wants_json())
    in.out().document(JsonObject().text("token", *token).str());
  else
    in.out().data(*token);
  return {};
}

}  // namespace

Command mint_token_command() {
  return {
      .name = "mint-token",
      .summary = "Sign a JWT with the secret of a node, and print it",
      .options = {{"SUBJECT", Type::text, "Who uses the token, as the audit log and the rules name it"},
                  {"--role!", Type::text, "admin, read-write, read-only or write-only"},
                  {"--ttl", Type::duration, "How long it is valid", {}, "1h"},
                  {"--grants", Type::json, "Grants that narrow the role"},
                  {"--secret-file", Type::file,
                   "The file with the secret, or - for stdin (else JWT_SECRET or JWT_SECRET_FILE)"}},
      .examples = {"queenctl access mint-token billing --role read-write --ttl 30d --secret-file jwt-secret"},
      .run = mint_token,
      .details =
          "It calls no server. It reads the node's other JWT_ settings, such as JWT_AUDIENCE, from the "
          "environment.\n"
          "With JWT_TENANT_CLAIM, pass --tenant with a UUID, or with * for all tenants."};
}

}  // namespace queen::cli
