#include "schema/detail/proposal.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/strings.h"
#include "base/text.h"

namespace queen::schema {

void Proposal::column(lake::ColumnType type, int precision, int scale) {
  const Place& place = places_[current_];
  std::string name = place.name;
  name.erase(0, name.find_first_not_of('_'));
  if (name.empty() || is_digit(name[0])) name = "value" + name;
  name.resize(std::min(name.size(), lake::kColumnNameBytesMax - 2));
  columns_.push_back({name, place.pointer, type, precision, scale});
  for (int suffix = 2; !lake::validate_columns(columns_); ++suffix) {  // the name may be taken or reserved
    if (suffix > 9) return columns_.pop_back();
    columns_.back().name = fmt::format("{}_{}", name, suffix);
  }
}

void Proposal::field(const void* object, std::string_view name, std::function<void()> describe) {
  constexpr std::size_t kPlacesMax = 512;
  const Place& outer = places_[current_];
  if (places_.size() == kPlacesMax || outer.objects.size() == lake::kPointerDepthMax ||
      outer.pointer.size() + name.size() >= lake::kPointerBytesMax ||
      std::ranges::count(outer.objects, object) > 0)
    return;
  Place place{outer.name + '_', outer.pointer + '/', outer.objects, std::move(describe)};
  place.objects.push_back(object);
  for (const char c : name) {
    place.name += is_digit(c) || is_letter(c) ? c : '_';
    place.pointer += c == '~' ? "~0" : c == '/' ? "~1" : std::string_view(&c, 1);
  }
  places_.push_back(std::move(place));
}

lake::Columns Proposal::finish() {
  while (++current_ < places_.size() && columns_.size() < lake::kColumnsMax) places_[current_].describe();
  return std::move(columns_);
}

}  // namespace queen::schema
