// Fuzzes the JSON of columns and of declarations, and the conversion to every type. The lines of the input
// are a list or a tree of columns, an operator's declarations, a message's value, and its key.
#include "base/message_content.h"
#include "base/text.h"
#include "fuzz/column_checks.h"
#include "json/reader.h"
#include "lake/declarations.h"

namespace {

using namespace queen;

lake::Columns apply_declarations(const lake::Columns& current, std::string_view json) {
  const auto declarations = lake::parse_declarations(json);
  if (!declarations) return current;
  INVARIANT(lake::parse_declarations(lake::encode_declarations(*declarations)).value() == *declarations,
            "changed by storing it: {}", json);

  const auto next = lake::declare_columns(current, *declarations, current.automatic);
  if (!next) return current;
  const auto again = lake::declare_columns(*next, *declarations, current.automatic);
  INVARIANT(again && *again == *next, "the same declarations change {} again", lake::encode_columns(*next));
  return fuzz::evolved(current, *next);
}

lake::Columns infer_from(const lake::Columns& current, const MessageContent& content) {
  lake::Survey survey;
  survey.add(content.value);
  survey.add(*content.key, lake::Survey::Part::key);
  return fuzz::evolved(current, lake::infer_columns(current, survey));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  std::string_view input(reinterpret_cast<const char*>(data), size);
  const std::string_view stored = fuzz::take_until(input, '\n');
  const std::string_view declarations = fuzz::take_until(input, '\n');
  const std::string_view value = fuzz::take_until(input, '\n');

  // A footer may have any bytes, but the columns that a table goes on with are from a KV row.
  auto columns = lake::parse_columns(stored);
  if (!columns || !is_utf8(stored) || !is_utf8(declarations)) return 0;
  fuzz::expect_storable(*columns);
  lake::Columns tree = apply_declarations(*columns, declarations);
  if (!is_utf8(value) || !is_json(value)) return 0;

  const MessageContent content{.value = MessageContent::of(value).value, .key = input};
  const Bytes payload = content.encode();
  if (tree.automatic) tree = infer_from(tree, content);
  fuzz::rows_written_with(tree, std::array{std::string_view(payload)});

  if (tree.is_tree())
    fuzz::evolved(tree, lake::promote_successors(tree, [](const lake::Column&) { return true; }));
  return 0;
}
