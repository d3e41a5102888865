// The client of a schema registry with Confluent's REST API:
// https://docs.confluent.io/platform/current/schema-registry/develop/api.html
#pragma once

#include <memory>
#include <stop_token>
#include <string>

#include "base/unique_function.h"
#include "s3/http_client.h"
#include "schema/document.h"

namespace queen::schema {

// Neither caches nor retries. Thread-safe.
class Registry {
 public:
  using Done = UniqueFunction<void(Result<Document>)>;

  // Cancels, and waits for the callbacks. Not allowed from a callback.
  virtual ~Registry() = default;

  // Looks up a schema and its references, without compiling them. Returns immediately and calls `done`
  // exactly once, on an unspecified thread or from within this call. `stop` cancels this lookup. Errors:
  // - not_found: the registry itself says that it has no such id.
  // - invalid: the schema can never be used: it exceeds a limit, has an unknown type, or has a reference that
  //   is circular or deleted.
  // - unavailable: anything else, such as no response, wrong credentials, a wrong URL or cancellation.
  // A message names the cause and the remedy, and has no secret and no text of a response.
  virtual void fetch(SchemaId id, std::stop_token stop, Done done) = 0;
};

// Checks for `http(s)://host[:port][/path]`. With `untrusted`, also refuses the literal addresses of
// http_client/link_local.h. Errors: invalid (the message follows the name of a setting, and does not quote
// the URL).
Status check_registry_url(const std::string& url, bool untrusted);

// `url` has passed check_registry_url(). `http` is usually s3::make_http_client(), which takes the
// credentials, the CA and the restrictions for a tenant.
std::unique_ptr<Registry> make_registry(std::string url, std::unique_ptr<s3::HttpClient> http);

}  // namespace queen::schema
