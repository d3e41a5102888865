// Turns fuzzer bytes into requests that follow the OpenAPI document, so that a new route or field is fuzzed
// as soon as it is documented. Names have lengths around every limit, and ids come from earlier responses.
#pragma once

#include <fuzzer/FuzzedDataProvider.h>
#include <simdjson.h>

#include <array>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "api/route.h"
#include "json/writer.h"

namespace queen::fuzz {

class RequestGenerator {
 public:
  explicit RequestGenerator(FuzzedDataProvider& input);

  http::Request request_for(const api::Route& route);
  // Remembers the ids in a response.
  void learn(simdjson::dom::element value, std::string_view field = {});

 private:
  using Schema = simdjson::dom::element;

  std::size_t below(std::size_t count) { return input_.ConsumeIntegralInRange<std::size_t>(0, count - 1); }
  // False once the input is used up, which keeps the rest of a request plain.
  bool one_in(std::size_t count) { return below(count) == count - 1; }
  std::string boundary_name();
  std::string text_for(std::string_view field);
  std::string_view number();
  std::string query_value(Schema schema, std::string_view field);
  void write(JsonWriter& out, Schema schema, std::string_view field);
  void write_object(JsonWriter& out, Schema schema);

  FuzzedDataProvider& input_;
  std::array<std::string, 4> names_;  // few, so that requests meet on the same queues and keys
  std::map<std::string, std::vector<std::string>> ids_;
};

}  // namespace queen::fuzz
