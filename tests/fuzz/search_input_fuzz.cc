// The input of a search: a cursor, or a line with a JSON pointer followed by a payload.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "json/pointer.h"
#include "query/browse/message_search.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const auto cursor = query::SearchCursor::parse(text);
  INVARIANT(!cursor || cursor->offset >= 0, "a cursor has a negative offset");
  const std::size_t line = text.find('\n');
  const auto tokens = line <= 256 ? parse_json_pointer(text.substr(0, line)) : std::nullopt;
  const auto found = tokens ? value_at_pointer(text.substr(line), *tokens) : std::nullopt;
  INVARIANT(!found || is_json(found->text), "the selected value is not JSON");
  return 0;
}
