// Fuzzes the readers of the control plane's bodies. None may throw, and an error must be valid JSON.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "proxy/control/handlers.h"
#include "proxy/directory/names.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen::proxy;
  JsonBody body({reinterpret_cast<const char*>(data), size});
  body.text("name", "");
  body.uuid("id");
  body.email("email");
  body.key_hash("key_hash");
  body.role("role");
  body.scopes("scopes");
  body.status("status", {AccountStatus::active, AccountStatus::deleting});
  const std::string slug = body.slug("slug");
  if (const auto* overrides = body.find("overrides"))
    queen::ignore(control::parse_overrides(*overrides), "either result is valid");
  if (const auto error = body.error())
    INVARIANT(boost::json::parse(error->body).is_object(), "the error is not an object: {}", error->body);
  else
    INVARIANT(is_slug(slug), "accepted the slug {}", slug);
  return 0;
}
