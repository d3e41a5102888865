// The filter of a consumer group, and after a line break a payload. The stored form of a filter must read
// back as itself, and select the same messages.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "query/filter/filter.h"

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer calls it
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  const std::string_view where = input.substr(0, input.find('\n'));
  const auto filter = query::Filter::parse(where);
  if (!filter) return 0;

  const auto stored = query::Filter::parse(filter->json());
  INVARIANT(stored && stored->json() == filter->json(), "{} does not read back", filter->json());

  const MessageContent content = MessageContent::of(input.substr(where.size()));
  INVARIANT(filter->matches_message("id", content) == stored->matches_message("id", content) &&
                filter->matches_place("q", "p") == stored->matches_place("q", "p"),
            "{} selects other messages once it is stored", where);
  return 0;
}
