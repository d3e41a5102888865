#include "catalog/suggestions.h"

#include <fmt/format.h>

#include <set>

#include "base/strings.h"
#include "base/text.h"
#include "sink/format/documents.h"

namespace queen::catalog {
namespace {

// Returns whether the sink would accept `wanted` after `current`.
bool can_follow(const lake::Columns& current, const lake::Columns& wanted) {
  const auto next = lake::evolve_columns(current, wanted);
  return next && sink::parse_columns_document(sink::encode_columns_document(*next));
}

}  // namespace

Suggestion suggest(const lake::Columns& current, std::span<const lake::Column> candidates) {
  std::set<std::string> pointers, names;
  for (const lake::Column& column : current) {
    pointers.insert(column.pointer);
    names.insert(lower_ascii(column.name));
  }
  lake::Columns wanted = current, added;
  for (lake::Column column : candidates) {
    if (!pointers.insert(column.pointer).second) continue;
    const std::string stem = column.name.substr(0, lake::kColumnNameBytesMax - std::size("_99"));
    for (int n = 2; !names.insert(lower_ascii(column.name)).second; ++n)
      column.name = fmt::format("{}_{}", stem, n);
    wanted.push_back(column);
    if (wanted.size() > lake::kColumnsMax || !can_follow(current, wanted)) return {std::move(added), true};
    added.push_back(std::move(column));
  }
  return {std::move(added), wanted.size() == lake::kColumnsMax};
}

}  // namespace queen::catalog
