// Tells the values that have no column because an operator ignores them from those that lack one.
#pragma once

#include <set>
#include <span>
#include <string>

#include "json/reader.h"

namespace queen::lake {

// Thread-safe.
class IgnoredPaths {
 public:
  // Takes the paths of Overrides::ignored.
  explicit IgnoredPaths(std::span<const std::string> paths);

  // Returns whether `value`, which is at `path`, has a scalar that is not ignored.
  bool has_wanted_scalar(const JsonValue& value, const std::string& path) const;

 private:
  std::set<std::string, std::less<>> ignored_;
  std::set<std::string, std::less<>> around_;  // the paths of the objects and lists that contain those
};

}  // namespace queen::lake
