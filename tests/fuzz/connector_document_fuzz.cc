// The document of a PostgreSQL connector. Whatever is accepted must be accepted again as GET returns it, and
// must survive its KV row.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "postgres/model/document_json.h"
#include "postgres/model/stored.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  using namespace queen::postgres;
  const auto parsed = parse_document("shop", {reinterpret_cast<const char*>(data), size});
  if (!parsed) return 0;

  const std::string shown = wire::to_json(document_to_json(parsed->document));
  const auto again = parse_document("shop", shown);
  INVARIANT(again && again->keeps_password, "{} is refused, or has a password", shown);
  INVARIANT(wire::to_json(document_to_json(again->document)) == shown, "{} changes when it is read", shown);

  const std::string row =
      encode_connector({.name = "shop", .document = parsed->document, .sealed_password = {}});
  const auto stored = decode_connector("shop", row);
  INVARIANT(stored && encode_connector(*stored) == row, "{} changes when it is decoded", row);
  return 0;
}
