#include "lake/typed/ignored_paths.h"

#include <algorithm>

#include "lake/typed/pointer_set.h"
#include "lake/typed/tree_edits.h"

namespace queen::lake {

IgnoredPaths::IgnoredPaths(std::span<const std::string> paths) {
  for (const std::string& path : paths) {
    // No column is that deep, and each level is another pass over the value.
    if (std::ranges::count(path, '/') > kNestingDepthMax) continue;

    ignored_.insert(path);
    for (std::size_t slash = path.find('/', 1); slash != path.npos; slash = path.find('/', slash + 1))
      around_.insert(path.substr(0, slash));
  }
}

bool IgnoredPaths::has_wanted_scalar(const JsonValue& value, const std::string& path) const {
  if (ignored_.contains(path)) return false;
  const bool has_parts = value.kind == JsonKind::object || value.kind == JsonKind::array;
  if (!has_parts || !around_.contains(path)) return has_scalar(value);

  const std::string any = path + "/*";
  JsonScanner scanner(value.text);
  if (value.kind == JsonKind::array) {
    scanner.enter_array();
    for (JsonValue element; scanner.next_element() && scanner.value(element);)
      if (has_wanted_scalar(element, any)) return true;
    return false;
  }

  const bool is_map = ignored_.contains(any) || around_.contains(any);
  scanner.enter_object();
  for (JsonValue key, member; scanner.next_field(key) && scanner.value(member);)
    if (has_wanted_scalar(member, is_map ? any : path + pointer_to(string_of(key).value_or("")))) return true;
  return false;
}

}  // namespace queen::lake
