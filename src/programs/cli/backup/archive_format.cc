#include "cli/backup/archive_format.h"

#include <algorithm>

namespace queen::cli {

void Checksums::end_file(std::string_view name) {
  text_.append(file_.finish_hex()).append("  ").append(name).append("\n");
  file_ = s3::Sha256Stream();
}

std::string Checksums::first_mismatch(std::string_view other) const {
  const auto differs = std::ranges::mismatch(text_, other).in1;
  if (differs == text_.end()) return {};
  const std::size_t line_end = text_.find('\n', static_cast<std::size_t>(differs - text_.begin()));
  const std::size_t name_begin = text_.rfind(' ', line_end) + 1;
  return text_.substr(name_begin, line_end - name_begin);
}

}  // namespace queen::cli
