#include "json/writer.h"

#include <gtest/gtest.h>

namespace queen::json_writer_test {

TEST(JsonWriter, SeparatesNestedValuesWithCommas) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("a").open('[').number(-1).digits(2).decimal(0.125).open('{').close('}').close(']');
  out.key("b\n").instant_ms(1999).close('}');
  EXPECT_EQ(text, R"({"a":[-1,"2",0.13,{}],"b\n":"1970-01-01T00:00:00.001Z"})");
}

TEST(JsonObject, WritesEachValueByItsType) {
  EXPECT_EQ(JsonObject().str(), "{}");
  EXPECT_EQ(JsonObject().add("a", true).add("b", 1.5).add("c", "x").add("d", "\xFF").str(),
            R"({"a":true,"b":1.5,"c":"x","d":{"hex":"ff"}})");
}

TEST(JsonObject, WritesNullForAbsentValues) {
  EXPECT_EQ(JsonObject().add("a", std::optional<int>()).text_or_null("b", "").time("c", std::nullopt).str(),
            R"({"a":null,"b":null,"c":null})");
}

}  // namespace queen::json_writer_test
