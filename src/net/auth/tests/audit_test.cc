#include "auth/audit.h"

#include <gmock/gmock.h>

#include "base/time_units.h"
#include "support/manual_clock.h"

namespace queen::auth::audit_test {
namespace {

using ::testing::StartsWith;

struct LastLine final : LogSink {
  bool enabled(LogLevel level, std::string_view) const override { return level >= LogLevel::info; }
  void write(LogLevel, std::string_view target, std::string_view event,
             std::span<const LogField> fields) override {
    text = fmt::format("{}: {}", target, event);
    for (const LogField& field : fields) text += " " + field.key + "=" + field.text;
  }
  std::string text;
};

TEST(Audit, LogsTheCallWithItsStatusAndNothingSecret) {
  LastLine line;
  ManualClock clock;
  http::Request request;
  request.method = http::Method::del;
  request.path = "/api/v1/dlq";
  request.query = "queue=q";
  request.tenant_header = "t";
  request.body = "secret";
  request.headers.add("Authorization", "secret");
  request.peer_address = "10.0.0.9";
  http::ResponseFilter filter = AuditLog(Logger(line, "api"), clock).call(request, "token:ann");
  request = {};
  EXPECT_EQ(line.text, "");

  http::Response response;
  response.status = 403;
  filter(response);
  EXPECT_EQ(line.text,
            "audit: call tenant_header=t actor=token:ann address=10.0.0.9 method=DELETE "
            "path=/api/v1/dlq?queue=q status=403");
}

TEST(Audit, LimitsOnlyAnonymousRejections) {
  LastLine line;
  ManualClock clock;
  const AuditLog audit(Logger(line, "api"), clock);
  const auto logged = [&](std::string_view actor, int status) {
    http::Response response;
    response.status = status;
    audit.call({}, actor)(response);
    return std::exchange(line.text, "");
  };
  for (int i = 0; i < AuditLog::kAnonymousBurst; ++i) ASSERT_NE(logged("anonymous", 401), "");
  for (const int status : {401, 403, 401}) EXPECT_EQ(logged("anonymous", status), "");
  EXPECT_NE(logged("anonymous", 200), "");
  EXPECT_NE(logged("user:ann", 401), "");
  clock.advance(kSecondUs);
  EXPECT_THAT(logged("anonymous", 401), StartsWith("audit: call suppressed=3 actor=anonymous"));
  EXPECT_EQ(logged("anonymous", 401), "");
}

}  // namespace
}  // namespace queen::auth::audit_test
