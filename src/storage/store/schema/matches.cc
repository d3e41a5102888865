#include "store/schema/matches.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::store {

bool Matches::has(std::int64_t offset) const {
  if (offset < first || offset > last) return false;

  const auto index = static_cast<std::size_t>(offset - first);
  return (static_cast<unsigned char>(bits[index / 8]) >> (index % 8) & 1U) != 0;
}

std::int64_t Matches::next(std::int64_t from) const {
  std::int64_t offset = std::max(from, first);
  while (offset <= last && !has(offset)) ++offset;
  return offset;
}

std::int64_t Matches::last_of(std::int64_t from, std::int64_t to, std::uint64_t count) const {
  std::int64_t found = from - 1;
  for (std::int64_t offset = next(from); count > 0 && offset <= std::min(to, last); --count) {
    found = offset;
    offset = next(offset + 1);
  }
  return found;
}

std::uint64_t Matches::count(std::int64_t from, std::int64_t to) const {
  std::uint64_t found = 0;
  for (std::int64_t offset = next(from); offset <= std::min(to, last); offset = next(offset + 1)) ++found;
  return found;
}

Matches Matches::slice(std::int64_t from, std::int64_t to) const {
  INVARIANT(first <= from && to <= last, "offsets {} to {} are outside {} to {}", from, to, first, last);

  Matches part{.filter = filter, .first = from, .last = from - 1};
  while (part.last < to) part.push_back(has(part.last + 1));
  return part;
}

void Matches::push_back(bool is_match) {
  const std::int64_t index = ++last - first;
  INVARIANT(index < kOffsetsMax, "a bitmap of matches has {} offsets", index + 1);

  if (index % 8 == 0) bits += '\0';
  if (is_match) bits.back() = static_cast<char>(bits.back() | 1 << (index % 8));
}

bool Matches::valid() const {
  constexpr std::int64_t kOffsetMax = std::int64_t{1} << 62;
  if (first < 0 || first > kOffsetMax || last < first - 1 || last >= first + kOffsetsMax) return false;
  return std::ssize(bits) == (last - first + 8) / 8;
}

}  // namespace queen::store
