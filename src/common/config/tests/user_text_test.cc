#include "config/user_text.h"

#include <gmock/gmock.h>

namespace queen::config::user_text_test {
namespace {

using namespace std::string_view_literals;
using ::testing::HasSubstr;

// Returns the text, or the error, of `bytes` that arrive in pieces of `piece` bytes.
std::string decoded(std::string_view bytes, std::size_t piece = 1000) {
  TextDecoder decoder;
  std::string text;
  Status status;
  for (std::size_t at = 0; status && at < bytes.size(); at += piece)
    status = decoder.decode(bytes.substr(at, piece), false, text);
  if (status) status = decoder.decode({}, true, text);
  if (status) status = decoder.check(text);
  return status ? text : status.error().what;
}

TEST(TextDecoder, GivesTheSameTextForEveryEncodingHoweverTheBytesArrive) {
  for (const std::string_view bytes :
       {"é\n😀\n"sv, "é\r\n😀\r\n"sv, "é\r😀\r"sv, "\xef\xbb\xbfé\n😀\n"sv,
        "\xff\xfe\xe9\0\r\0\n\0\x3d\xd8\0\xde\n\0"sv, "\xfe\xff\0\xe9\0\n\xd8\x3d\xde\0\0\n"sv,
        "\xff\xfe\0\0\xe9\0\0\0\n\0\0\0\0\xf6\x01\0\n\0\0\0"sv})
    for (std::size_t piece = 1; piece <= bytes.size(); ++piece) EXPECT_EQ(decoded(bytes, piece), "é\n😀\n");
}

TEST(TextDecoder, HasRoomForTextThatGrows) {
  std::string bytes = "\xff\xfe", text;
  for (int i = 0; i < 5000; ++i) {
    bytes += "\xac\x20";
    text += "€";
  }
  EXPECT_EQ(decoded(bytes, 4097), text);
}

TEST(TextDecoder, NamesTheLineThatIsNotText) {
  for (const std::size_t piece : {1U, 1000U}) {
    EXPECT_THAT(decoded("a\nb\nM\xfcller\nc\n", piece), HasSubstr("is not UTF-8 text at line 3"));
    EXPECT_THAT(decoded("a\n\xe2\x82", piece), HasSubstr("is not UTF-8 text at line 2"));
    EXPECT_THAT(decoded("a\0b\0"sv, piece), HasSubstr("is not UTF-8 text at line 1"));
    EXPECT_THAT(decoded("\xff\xfe\n\0\x3d\xd8\n\0"sv, piece), HasSubstr("is not UTF-16LE text at line 2"));
    EXPECT_THAT(decoded("PAR1\x15\x04", piece), HasSubstr("is a Parquet file"));
  }
}

TEST(TextDecoder, DoesNotTakeBase64ForUtf7) {
  EXPECT_EQ(decoded("+/v8abcd-"), "+/v8abcd-");
}

TEST(TextDecoder, DoesNotHoldBackAShortLine) {
  std::string text;
  ASSERT_TRUE(TextDecoder().decode("1\n", false, text));
  EXPECT_EQ(text, "1\n");
}

}  // namespace
}  // namespace queen::config::user_text_test
