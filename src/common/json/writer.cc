#include "json/writer.h"

#include <cmath>

namespace queen {

JsonWriter& JsonWriter::decimal(double value) {
  return raw(fmt::format("{}", std::isfinite(value) ? std::round(value * 100) / 100 : 0.0));
}

std::string json_bytes(std::string_view bytes) {
  return is_utf8(bytes) ? json_string(bytes) : JsonObject().text("hex", hex_lower(bytes)).str();
}

JsonObject& JsonObject::raw(std::string_view name, std::string_view json) {
  if (!fields_.empty()) fields_ += ',';
  JsonWriter(fields_).key(name).raw(json);
  return *this;
}

JsonObject& JsonObject::text_or_null(std::string_view name, std::string_view value) {
  return value.empty() ? raw(name, "null") : text(name, value);
}

JsonObject& JsonObject::time(std::string_view name, std::optional<std::int64_t> us) {
  return us ? text(name, iso_micros(*us)) : raw(name, "null");
}

}  // namespace queen
