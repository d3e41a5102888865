// Fuzzes what queenctl reads: a line of `push`, a manifest, an option's value and a server's response.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "cli/commands/push/record.h"
#include "cli/framework/table.h"
#include "cli/framework/values.h"
#include "cli/framework/yaml.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  using namespace queen::cli;
  const std::string text(reinterpret_cast<const char*>(data), size);
  for (const bool wrapped : {false, true})
    if (const auto message = RecordParser({.partition_key = "a.b", .wrapped = wrapped}).parse(text, 1))
      INVARIANT(is_json(message->payload), "a payload of {} bytes is not JSON", message->payload.size());
  for (const std::string& json : yaml_to_json(text).value_or(std::vector<std::string>()))
    INVARIANT(is_json(json), "YAML of {} bytes became invalid JSON", size);
  for (const Type type : {Type::integer, Type::duration, Type::seconds, Type::age, Type::size, Type::time})
    ignore(normalize({"--value", type}, text, 0), "any result will do");
  const JsonView response(text);
  json_to_yaml(response);
  for (const auto& lines :
       {field_lines(response), table_lines(response.elements(), {{"A", "a", Unit::seconds}})})
    for (const std::string& line : lines)
      INVARIANT(line.find_first_of("\x1b\n\r") == std::string::npos, "a control character was not escaped");
  return 0;
}
