// The document of an HTTP delivery. Whatever is accepted must be accepted again as it is stored, and that
// form has no credential.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "webhook/document.h"

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer calls it
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  const auto parse = [](std::string_view json) -> std::optional<connector::ParsedDocument> {
    auto fields = wire::from_json<webhook::HttpDocument>(json, "a document");
    if (!fields) return std::nullopt;
    auto parsed = webhook::parse_document("hook", *std::move(fields));
    return parsed ? std::optional(*std::move(parsed)) : std::nullopt;
  };

  const auto parsed = parse({reinterpret_cast<const char*>(data), size});
  if (!parsed) return 0;

  const std::string& stored = parsed->document.json;
  const auto again = parse(stored);
  INVARIANT(again && again->document.json == stored, "{} changes when it is read", stored);
  INVARIANT(webhook::complete_secret(again->secret, "").empty(), "{} has a credential", stored);
  return 0;
}
