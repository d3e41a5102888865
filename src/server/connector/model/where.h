// The filter in the document of a sink.
#pragma once

#include <optional>
#include <string>

#include "connector/model/strict_json.h"
#include "query/filter/filter.h"

namespace queen::connector {

// It keeps what was sent, so that the error can say what is wrong with that.
struct Where {
  static constexpr std::string_view kSchema = R"("type":["string","array"])";
  static constexpr std::string_view kExpected = "a text or a list of conditions";

  bool read(const JsonValue& sent) {
    json = sent.text;
    return sent.kind == JsonKind::string || sent.kind == JsonKind::array;
  }
  void write(JsonWriter& out) const { out.raw(json); }

  std::string json;
};

// Returns the filter as it is stored, which is empty for none. Errors: invalid_connector.
inline RequestResult<std::string> filter_of(const std::optional<Where>& where) {
  if (!where) return std::string();

  JsonValue sent;
  JsonScanner(where->json).value(sent);
  const auto filter = query::Filter::parse(sent);
  if (!filter) return invalid_document("sink.{}", filter.error().error);
  return filter->json();
}

}  // namespace queen::connector
