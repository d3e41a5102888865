// A person's sign-in at the OpenID provider of one server, kept in a file that is named after that server.
#pragma once

#include <initializer_list>

#include "cli/framework/http_client.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

using Form = std::initializer_list<std::pair<std::string_view, std::string_view>>;

// Sends `form` to a provider, or a GET if it is empty. The server's --ca-file and --insecure do not apply;
// SSL_CERT_FILE does. Returns the response, whatever its status. Errors: as HttpClient::send().
Expected<Response> ask_provider(const std::string& url, Form form = {});

// Returns the claims of a JWT as JSON, without verifying it, or an empty string.
std::string unverified_claims(std::string_view token);

// Not thread-safe, but several objects and processes may share a file.
struct Login {
  std::string client_id, token_endpoint;
  std::string revocation_endpoint;  // may be empty
  std::string id_token{};
  std::string refresh_token{};  // may be empty
  std::int64_t renew_at_us = 0;

  static std::string path_for(const Endpoint& server);
  // Returns nullopt if the file is missing or unreadable.
  static std::optional<Login> load(const Endpoint& server);
  // See write_private_file().
  Status save(const Endpoint& server) const;

  // Takes the tokens from a response of the token endpoint. Returns false if it has no ID token.
  bool accept(JsonView response);
  // Replaces an ID token that is about to expire, here and in the file. May block. If the provider gives no
  // new one, the old one stays, and the server reports its expiry. Errors: as save().
  Status renew_if_due(const Endpoint& server);
};

}  // namespace queen::cli
