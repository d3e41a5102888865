#include "app/security.h"

#include <gtest/gtest.h>

#include "support/manual_clock.h"

namespace queen::app::security_test {
namespace {

struct WarningCounter final : LogSink {
  bool enabled(LogLevel level, std::string_view) const override { return level == LogLevel::warn; }
  void write(LogLevel, std::string_view, std::string_view, std::span<const LogField>) override { ++count; }
  int count = 0;
};

int warnings_for(const auth::Settings& settings, const char* address) {
  ManualClock clock;
  WarningCounter log;
  http::ServerSettings listener;
  listener.bind_address = address;
  Security(settings, clock, log).warn_if_open(listener);
  return log.count;
}

TEST(Security, WarnsOnceWhenListeningBeyondLoopbackWithoutTokens) {
  auth::Settings settings;
  for (const char* address : {"0.0.0.0", "::", "10.0.0.7", "queen.example"})
    EXPECT_EQ(warnings_for(settings, address), 1) << address;
  for (const char* address : {"127.0.0.1", "::1", "localhost"})
    EXPECT_EQ(warnings_for(settings, address), 0) << address;
  settings.jwt = auth::JwtSettings{};
  EXPECT_EQ(warnings_for(settings, "0.0.0.0"), 0);
}

}  // namespace
}  // namespace queen::app::security_test
