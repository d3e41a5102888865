// Operations on paths that do not access the disk.
#pragma once

#include <string>

namespace queen::disk {

// Returns the directory that contains `path`, which is `.` for a bare name. Ignores trailing slashes.
inline std::string parent_directory(const std::string& path) {
  const auto last = path.find_last_not_of('/');
  const auto slash = last == std::string::npos ? 0 : path.rfind('/', last);
  if (slash == std::string::npos) return ".";
  return slash == 0 ? "/" : path.substr(0, slash);
}

}  // namespace queen::disk
