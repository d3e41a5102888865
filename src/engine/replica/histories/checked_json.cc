#include "replica/histories/checked_json.h"

#include <fmt/format.h>

#include <charconv>

#include "base/hash.h"

namespace queen::wire {

Fault Scalar<replica::HistoryId>::read(const JsonValue& json, const Rule&, replica::HistoryId& out) {
  const std::string text(string_of(json).value_or(""));
  std::from_chars(text.data(), text.data() + text.size(), out.value, 16);
  return name_of(out) == text ? Fault::none : Fault::invalid;
}

}  // namespace queen::wire

namespace queen::replica {
namespace {

constexpr std::uint64_t kCheckedFileBytesMax = 16 << 20;
constexpr std::string_view kVersionField = R"({"version":1,)";
constexpr std::string_view kChecksumField = R"(,"checksum":)";

std::string sealed(std::string_view fields) {
  return fmt::format("{}{}\"{:016x}\"}}\n", fields, kChecksumField, xxh3_64(fields));
}

}  // namespace

std::string with_checksum(std::string_view object) {
  const std::string_view without_braces = object.substr(1, object.size() - 2);
  return sealed(fmt::format("{}{}", kVersionField, without_braces));
}

Result<std::optional<std::string>> read_checked(disk::Disk& disk, const std::string& path) {
  auto text = disk::read_file(disk, path, kCheckedFileBytesMax);
  if (!text && text.error().code == Errc::not_found) return std::optional<std::string>();
  if (!text && text.error().code != Errc::invalid) return text.error();

  const bool intact = text && text->starts_with(kVersionField) &&
                      sealed(text->substr(0, text->rfind(kChecksumField))) == *text;
  if (!intact)
    return Error{Errc::corrupt, fmt::format("{} is damaged or was written by a newer build", path)};
  return std::optional(*std::move(text));
}

}  // namespace queen::replica
