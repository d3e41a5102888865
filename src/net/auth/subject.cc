#include "auth/subject.h"

#include <array>

namespace queen::auth {

std::string_view without_padding(std::string_view subject) {
  // What copying from a web page or a file adds: the no-break space, the zero-width space and the byte order
  // mark.
  constexpr auto kInvisible = std::to_array<std::string_view>({"\u00A0", "\u200B", "\uFEFF"});
  const auto is_blank = [](char byte) { return static_cast<unsigned char>(byte) <= ' ' || byte == 0x7f; };

  for (std::size_t before = 0; before != subject.size();) {
    before = subject.size();
    if (!subject.empty() && is_blank(subject.front())) subject.remove_prefix(1);
    if (!subject.empty() && is_blank(subject.back())) subject.remove_suffix(1);
    for (const std::string_view character : kInvisible) {
      if (subject.starts_with(character)) subject.remove_prefix(character.size());
      if (subject.ends_with(character)) subject.remove_suffix(character.size());
    }
  }
  return subject;
}

}  // namespace queen::auth
