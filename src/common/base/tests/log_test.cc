#include "base/log.h"

#include <gmock/gmock.h>

#include "base/text.h"

namespace queen::log_test {
namespace {

using testing::HasSubstr;

std::string line_of(bool json, const std::string& target, const std::string& event,
                    const std::string& value) {
  testing::internal::CaptureStdout();
  Logger(*make_stdout_log("info", json), target).info(event, {{"value", value}, {"last", 7}});
  return testing::internal::GetCapturedStdout();
}

TEST(Log, CutsTheMiddleOfALongEventOrValue) {
  const std::string text = "cause" + std::string(1'000'000 - 11, 'x') + "remedy";
  for (const bool json : {false, true}) {
    for (const std::string& line : {line_of(json, "t", text, ""), line_of(json, "t", "event", text)}) {
      EXPECT_LT(line.size(), 17'000U);
      for (const char* part : {"causex", "x[cut:983616_bytes]x", "xremedy", "last"})
        EXPECT_THAT(line, HasSubstr(part));
    }
  }
}

TEST(Log, CutsBetweenCharacters) {
  for (std::size_t shift = 0; shift < 4; ++shift) {
    std::string text(shift, 'x');
    for (int i = 0; i < 10'000; ++i) text += "\xF0\x9F\x90\x9D";
    EXPECT_TRUE(is_utf8(line_of(false, "t", "event", text + std::string(shift, 'x'))));
  }
}

TEST(Log, KeepsAnAuditedValueAsLongAsTheHeadOfARequest) {
  const std::string target(64 << 10, 'x');
  EXPECT_THAT(line_of(false, "audit", "call", target), HasSubstr(target));
  EXPECT_THAT(line_of(false, "audit", "call", target + "x"), HasSubstr("[cut:1_bytes]"));
}

}  // namespace
}  // namespace queen::log_test
