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

TEST(JsonEscapedBytes, IsTheSizeThatIsWrittenForEveryByte) {
  for (int byte = 0; byte < 0x80; ++byte) {
    const std::string text = "a text of more than 16 bytes" + std::string(2, static_cast<char>(byte));
    EXPECT_EQ(json_escaped_bytes(text) + 2, json_string(text).size()) << byte;
  }
}

void write_rows(JsonWriter& out) {
  out.open('[');
  for (std::size_t size = 0; size < 300; size += 7) {
    out.open('{').name("id").text(std::string(size, '\1')).name("at").instant_ms(1999);
    out.name("seq").digits(size).name("data").raw(std::string(size + 1, '1')).close('}');
  }
  out.close(']');
}

TEST(JsonWriter, MeasuresATextThatItDoesNotKeep) {
  std::string whole;
  JsonWriter unlimited(whole);
  write_rows(unlimited);

  for (const std::size_t kept_bytes_max : {0U, 1U, 50U, 200U}) {
    std::string scratch;
    JsonWriter out(scratch, kept_bytes_max);
    write_rows(out);

    EXPECT_FALSE(out.is_complete());
    EXPECT_EQ(out.total_bytes(), whole.size());
    EXPECT_LT(scratch.capacity(), 4 * kept_bytes_max + 100);
  }
}

TEST(JsonWriter, KeepsATextWithinItsLimit) {
  std::string whole, kept;
  JsonWriter unlimited(whole);
  write_rows(unlimited);

  JsonWriter out(kept, whole.size());
  write_rows(out);

  EXPECT_TRUE(out.is_complete());
  EXPECT_EQ(kept, whole);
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
