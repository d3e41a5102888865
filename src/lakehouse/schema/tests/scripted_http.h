// An HttpClient that answers at once, from a function of the URL.
#pragma once

#include "schema/registry.h"

namespace queen::schema {

struct ScriptedHttp final : s3::HttpClient {
  using Script = std::function<Result<s3::HttpReply>(const std::string& url)>;
  explicit ScriptedHttp(Script answer) : script(std::move(answer)) {}
  void send(s3::HttpRequest request, Done done) override { done(script(request.url)); }
  Script script;
};

// Looks up schema 7 at http://r/api.
inline Result<Document> fetch_from(ScriptedHttp::Script script) {
  std::optional<Result<Document>> result;
  make_registry("http://r/api/", std::make_unique<ScriptedHttp>(std::move(script)))
      ->fetch(7, {}, [&](Result<Document> found) { result = std::move(found); });
  return result.value();
}

}  // namespace queen::schema
