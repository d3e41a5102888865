// The output of the web build. web/embed.js generates the definition.
#pragma once

#include <span>
#include <string_view>

namespace queen::dashboard {

struct File {
  std::string_view path, content_type;
  bool immutable;  // the path contains a hash of the contents
  std::span<const unsigned char> plain, gzip;
};

std::span<const File> files();

}  // namespace queen::dashboard
