// Tests the limits on what a server sends, however its bytes are split into reads.
#include "postgres/pq/input_guard.h"

#include <gmock/gmock.h>

#include "postgres/tests/backend_messages.h"

namespace queen::postgres::input_guard_test {
namespace {

using namespace backend_messages;
using testing::HasSubstr;

constexpr std::uint32_t kRowLimit = 1'000;

struct Verdict {
  std::size_t admitted = 0;
  std::optional<ConnectorError> failure;
};

Verdict feed(BytesView input, std::size_t read_bytes) {
  InputGuard guard(kRowLimit);
  std::size_t admitted = 0;
  for (std::size_t at = 0; at < input.size(); at += read_bytes)
    admitted += guard.admit(input.substr(at, read_bytes));
  return {.admitted = admitted, .failure = guard.failure()};
}

// libpq must get all of `good`, and not all of `bad`.
void expect_refusal(const Bytes& good, const Bytes& bad, Code code, const std::string& words) {
  for (const std::size_t read_bytes : {1U, 2U, 3U, 7U, 1U << 20}) {
    const Verdict verdict = feed(good + bad + ready(), read_bytes);
    ASSERT_TRUE(verdict.failure) << read_bytes;
    EXPECT_EQ(verdict.failure->code, code);
    EXPECT_THAT(verdict.failure->message, HasSubstr(words));
    EXPECT_GE(verdict.admitted, good.size());
    EXPECT_LT(verdict.admitted, good.size() + bad.size());
  }
}

TEST(InputGuard, AdmitsASessionWhereverItIsSplit) {
  const Bytes session = parameter("a") + login() + message('1') + one_column() + row("x") + row("") +
                        message('C', "SELECT 2") + ready() + copy_both() +
                        message('d', Bytes(kRowLimit, 'D'));
  for (std::size_t read_bytes = 1; read_bytes < 40; ++read_bytes) {
    const Verdict verdict = feed(session, read_bytes);
    EXPECT_FALSE(verdict.failure) << read_bytes;
    EXPECT_EQ(verdict.admitted, session.size());
  }
}

TEST(InputGuard, RefusesALargeRowByItsHeader) {
  for (const char type : {'D', 'd'})
    expect_refusal(login() + one_column() + row("x"), header(type, kRowLimit + 1), Code::row_too_large,
                   "QUEEN_CONNECTORS_ROW_MAX_BYTES");
}

TEST(InputGuard, RefusesOtherLargeMessagesByTheirHeader) {
  for (const char type : {'T', 'E', 'N', 'A', 'S', 'C'})
    expect_refusal(login(), header(type, 1 << 20), Code::protocol, "not a row");
  expect_refusal("", header('N', 1 << 20), Code::protocol, "other than a login");
}

TEST(InputGuard, RefusesMessagesThatAreOutOfPlace) {
  expect_refusal("", "HTTP/", Code::protocol, "check connection.host");
  expect_refusal(login(), Bytes("Z\0\0\0\3", 5), Code::protocol, "invalid length");
  expect_refusal(login(), header('G', 3), Code::protocol, "unexpected type");
  expect_refusal(login() + one_column(), header('W', 3), Code::protocol, "middle of a result");
  expect_refusal(login(), one_column(Bytes(300, 'a')), Code::protocol, "name that is too long");
}

TEST(InputGuard, CountsEachParameterOnce) {
  Bytes good = login();
  for (int i = 0; i < 1'000; ++i) good += parameter(std::to_string(i % 64));
  expect_refusal(good, parameter("another"), Code::protocol, "too many parameters");
}

TEST(InputGuard, BoundsTheWorkOfALogin) {
  const Bytes highest = authentication(11, "r=a,s=YQ==,i=100000");
  for (const char* iterations : {"100001", "4294967297", "-1", " 200000", "+200000", ""})
    expect_refusal(highest, authentication(11, Bytes("r=a,s=YQ==,i=") + iterations), Code::authentication,
                   "scram_iterations");

  Bytes requests;
  for (int i = 0; i < 8; ++i) requests += authentication(3);
  expect_refusal(requests, authentication(3), Code::protocol, "too many requests");
}

}  // namespace
}  // namespace queen::postgres::input_guard_test
