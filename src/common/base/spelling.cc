#include "base/spelling.h"

#include <string>

#include "base/text.h"

namespace queen {
namespace {

// A client chooses the length of `sent`, so it is compared before anything is copied.
bool has_comparable_length(std::string_view sent, std::string_view known) {
  return sent.size() <= 2 * known.size() + 2;
}

std::string folded_name(std::string_view name) {
  std::string out = lower_ascii(name);
  std::erase_if(out, [](char c) { return c == '_' || c == '-' || c == ' '; });
  return out;
}

}  // namespace

bool is_same_name(std::string_view sent, std::string_view known) {
  return has_comparable_length(sent, known) && folded_name(sent) == folded_name(known);
}

bool is_similar_name(std::string_view sent, std::string_view known) {
  constexpr std::size_t kTypoBytesMin = 5;
  if (!has_comparable_length(sent, known)) return false;
  const std::string folded_sent = folded_name(sent), folded_known = folded_name(known);
  std::string_view a = folded_sent, b = folded_known;
  if (b.size() < kTypoBytesMin) return a == b;

  // What remains between the common start and the common end is the difference.
  for (; !a.empty() && !b.empty() && a.front() == b.front(); b.remove_prefix(1)) a.remove_prefix(1);
  for (; !a.empty() && !b.empty() && a.back() == b.back(); b.remove_suffix(1)) a.remove_suffix(1);
  const bool swapped = a.size() == 2 && b.size() == 2 && a[0] == b[1] && a[1] == b[0];
  return swapped || (a.size() <= 1 && b.size() <= 1);
}

}  // namespace queen
