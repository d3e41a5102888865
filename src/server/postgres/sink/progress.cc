#include "postgres/sink/progress.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

namespace queen::postgres {
namespace {

bool take_char(std::string_view& text, char c) {
  if (!text.starts_with(c)) return false;
  text.remove_prefix(1);
  return true;
}

bool take_offset(std::string_view& text, std::uint64_t& out) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), out);
  text.remove_prefix(static_cast<std::size_t>(end - text.data()));
  return error == std::errc() && out <= INT64_MAX;
}

}  // namespace

bool OffsetSet::contains(std::uint64_t offset) const {
  const auto range = std::ranges::upper_bound(ranges_, offset, {}, &Range::end);
  return range != ranges_.end() && range->first <= offset;
}

void OffsetSet::add(std::uint64_t offset) {
  const auto range = std::ranges::lower_bound(ranges_, offset, {}, &Range::end);
  if (range == ranges_.end() || range->first > offset + 1) {
    ranges_.insert(range, {.first = offset, .end = offset + 1});
    return;
  }

  range->first = std::min(range->first, offset);
  range->end = std::max(range->end, offset + 1);
  if (const auto next = range + 1; next != ranges_.end() && next->first == range->end) {
    range->end = next->end;
    ranges_.erase(next);
  }
}

void OffsetSet::append(std::uint64_t first, std::uint64_t end) {
  INVARIANT(first < end && last() < first, "offsets {} to {} are not above the set", first, end);
  add(first);
  ranges_.back().end = end;
}

void OffsetSet::remove(std::uint64_t offset) {
  auto range = std::ranges::upper_bound(ranges_, offset, {}, &Range::end);
  if (range == ranges_.end() || range->first > offset) return;

  const Range whole = *range;
  range = ranges_.erase(range);
  if (offset + 1 < whole.end) range = ranges_.insert(range, {.first = offset + 1, .end = whole.end});
  if (whole.first < offset) ranges_.insert(range, {.first = whole.first, .end = offset});
}

void OffsetSet::cut(std::uint64_t offset) {
  while (!ranges_.empty() && ranges_.back().first >= offset) ranges_.pop_back();
  if (!ranges_.empty()) ranges_.back().end = std::min(ranges_.back().end, offset);
}

std::optional<std::uint64_t> OffsetSet::last() const {
  if (ranges_.empty()) return std::nullopt;
  return ranges_.back().end - 1;
}

std::optional<std::uint64_t> OffsetSet::first_from(std::uint64_t offset) const {
  const auto range = std::ranges::upper_bound(ranges_, offset, {}, &Range::end);
  if (range == ranges_.end()) return std::nullopt;
  return std::max(range->first, offset);
}

std::string OffsetSet::text() const {
  std::string out = "{";
  for (const auto& [first, end] : ranges_) {
    if (out.size() > 1) out += ',';
    fmt::format_to(std::back_inserter(out), "[{},{})", first, end);
  }
  return out + '}';
}

std::optional<OffsetSet> OffsetSet::parse(std::string_view text) {
  OffsetSet out;
  if (!take_char(text, '{')) return std::nullopt;

  while (text != "}") {
    const bool is_first = out.ranges_.empty();
    Range range;
    const bool has_form = (is_first || take_char(text, ',')) && take_char(text, '[') &&
                          take_offset(text, range.first) && take_char(text, ',') &&
                          take_offset(text, range.end) && take_char(text, ')');
    if (!has_form || range.first >= range.end) return std::nullopt;
    if (!is_first && range.first <= out.ranges_.back().end) return std::nullopt;
    out.ranges_.push_back(range);
  }
  return out;
}

void Progress::see(std::uint64_t offset, std::int64_t created_us) {
  // The cut must not wait for an offset that is in `applied`. The first message after a restore may fall into
  // a gap, and the others of its push are then no longer newer.
  if (created_us > newest_us) {
    applied.cut(offset);
    last_offset = -1;
    newest_us = created_us;
  }
  last_offset = std::max(last_offset, static_cast<std::int64_t>(offset));
}

void Progress::forget_from(std::int64_t offset) {
  applied.cut(static_cast<std::uint64_t>(offset));
  last_offset = std::min(last_offset, offset - 1);
}

std::int64_t Progress::written_end() const {
  const auto last = applied.last();
  return last ? static_cast<std::int64_t>(*last) + 1 : 0;
}

bool Progress::admit(std::uint64_t offset, std::int64_t created_us) {
  see(offset, created_us);
  if (applied.contains(offset)) return false;

  applied.add(offset);
  return true;
}

bool Progress::admit_undated(std::uint64_t offset, std::int64_t by_us) {
  if (applied.contains(offset)) return false;

  // The message must not count as newer if a seek delivers it again, with its true time.
  newest_us = std::max(newest_us, by_us);
  return admit(offset, newest_us);
}

}  // namespace queen::postgres
