// Decides whether a server may receive the ID tokens of the client that it names.
//
// An ID token names its issuer and its client, but no server. Both values are public, so any server can
// repeat those of another. It would then receive a token that the other accepts.
//
// The rule: a server's word is never enough. Its URL is tied to a client by one of these:
//
// - A pin from an earlier login. A server that names another client than its pin is refused.
// - At the first login, the provider. It redirects only to the URIs that the client's owner has registered
//   (RFC 6749, section 4.1.2.1), and the dashboard needs the server's URL among them.
// - The person, with --issuer and --client-id. If another URL has the same pin, they must also confirm that.
//
// A server can name a provider of its own, which confirms anything and lists the endpoints of the real one.
// So the token is sent only if the issuer and the client in it are those that were checked.
#pragma once

#include "cli/framework/invocation.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

struct ProviderClient {
  std::string issuer, client_id;
  bool operator==(const ProviderClient&) const = default;
};

// Applies the rule to `offered`. `provider` is the discovery document of its issuer. May ask the provider and
// the person. Errors: Exit::auth, Exit::user.
Outcome check_client(const Invocation& in, const Endpoint& server, const ProviderClient& offered,
                     JsonView provider);
// Errors: Exit::auth.
Outcome check_issued_to(const ProviderClient& client, std::string_view id_token);
// Records the client of a server in login-pins.json, beside the configuration file. A logout leaves it there.
Outcome pin_client(const Endpoint& server, const ProviderClient& client);

}  // namespace queen::cli
