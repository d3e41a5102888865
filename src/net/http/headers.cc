// Each field is stored as its FieldSizes, its name in lower case, and its value.
#include <algorithm>
#include <cstring>

#include "http/server.h"

namespace queen::http {

namespace {

struct FieldSizes {
  std::uint32_t name = 0, value = 0;
};

// Enough for the fields of most API clients.
constexpr std::size_t kInitialFieldBytes = 500;

std::pair<std::string_view, std::string_view> take_field(std::string_view& rest) {
  FieldSizes sizes;
  std::memcpy(&sizes, rest.data(), sizeof sizes);
  const char* name = rest.data() + sizeof sizes;
  rest.remove_prefix(sizeof sizes + sizes.name + sizes.value);
  return {{name, sizes.name}, {name + sizes.name, sizes.value}};
}

}  // namespace

void Headers::add(std::string_view name, std::string_view value) {
  if (fields_.empty()) fields_.reserve(kInitialFieldBytes);
  const FieldSizes sizes{static_cast<std::uint32_t>(name.size()), static_cast<std::uint32_t>(value.size())};
  const std::size_t start = fields_.size();
  fields_.resize(start + sizeof sizes + name.size());
  char* out = fields_.data() + start;
  std::memcpy(out, &sizes, sizeof sizes);
  std::transform(name.begin(), name.end(), out + sizeof sizes,
                 [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; });
  fields_.append(value);
}

std::optional<std::string_view> Headers::find(std::string_view name) const {
  if (credential_ && name == "authorization") return credential_->value;
  for (std::string_view rest = fields_; !rest.empty();)
    if (const auto field = take_field(rest); field.first == name) return field.second;
  return std::nullopt;
}

void Headers::for_each(const std::function<void(std::string_view, std::string_view)>& visit) const {
  for (std::string_view rest = fields_; !rest.empty();) std::apply(visit, take_field(rest));
  if (credential_) visit("authorization", credential_->value);
}

void Headers::clear() {
  fields_.clear();
  credential_.reset();
}

}  // namespace queen::http
