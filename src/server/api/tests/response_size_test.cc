// Tests what the response budget does for a route that knows nothing of it.
#include <gtest/gtest.h>

#include "api/tests/fake_broker.h"

namespace queen::api::response_size_test {
namespace {

constexpr std::uint64_t kMiB = 1 << 20;

struct RowsQuery {
  std::size_t mib = 0;
};
BOOST_DESCRIBE_STRUCT(RowsQuery, (), (mib))
struct Rows {
  std::vector<JsonValue> rows;
};
BOOST_DESCRIBE_STRUCT(Rows, (), (rows))

const std::string& number_of_one_mib() {
  static const std::string kDigits(kMiB, '1');
  return kDigits;
}

Reply<Rows> rows(Request&, Query<RowsQuery> in) {
  return Rows{std::vector(in.mib, wire::raw(number_of_one_mib()))};
}

// The budget is 1 MiB, so one response may have 64 MiB.
class ResponseSize : public ::testing::Test {
 protected:
  ResponseSize() {
    harness_.serve({route<rows>(Method::get, "/rows", kRead, kNoResource, Cost::bounded),
                    route<rows>(Method::post, "/rows", kConfigure, kNoResource, Cost::bounded)});
  }
  ~ResponseSize() override { ResponseBudget::of_process() = previous_; }

  const http::Response& call(Method method, std::size_t mib) {
    return harness_.call(method, fmt::format("/rows?mib={}", mib))->responses.at(0);
  }

  const std::shared_ptr<ResponseBudget> budget_ = std::make_shared<ResponseBudget>(kMiB);
  const std::shared_ptr<ResponseBudget> previous_ = std::exchange(ResponseBudget::of_process(), budget_);
  ApiHarness harness_;
};

TEST_F(ResponseSize, ALargeResponseIsCompleteAndTakesOnlyItsSize) {
  const http::Response& response = call(Method::get, 3);

  EXPECT_EQ(response.status, 200);
  EXPECT_TRUE(response.body == fmt::format(R"({{"rows":[{0},{0},{0}]}})", number_of_one_mib()));
  EXPECT_LT(response.body.capacity(), response.body.size() + 64);
}

TEST_F(ResponseSize, ALargeResponseIsChargedAsLongAsItExists) {
  const std::uint64_t free_bytes = budget_->large_bytes_left();

  std::optional response = json_response(200, Rows{std::vector(3, wire::raw(number_of_one_mib()))});
  EXPECT_EQ(budget_->large_bytes_left(), free_bytes - response->body.size());

  response.reset();
  EXPECT_EQ(budget_->large_bytes_left(), free_bytes);
}

TEST_F(ResponseSize, AReadAboveTheLimitIsRefusedWithBothNumbers) {
  const http::Response& response = call(Method::get, 64);

  EXPECT_EQ(response.status, 400);
  EXPECT_EQ(response.body,
            R"({"error":"the response would have 67108938 bytes, and the limit is 67108864; ask for less, )"
            R"(or raise QUEEN_RESPONSE_BUDGET_MB","code":"too_large"})");
}

TEST_F(ResponseSize, AWriteAboveTheLimitIsNotReportedAsRefused) {
  const http::Response& response = call(Method::post, 64);

  EXPECT_EQ(response.status, 503);
  EXPECT_NE(response.body.find("outcome_unknown"), std::string::npos);
}

TEST_F(ResponseSize, OnlyLargeResponsesAreRefusedWhileOthersHoldTheBudget) {
  const ResponseBudget::Charge unread = budget_->charge(64 * kMiB);

  EXPECT_NE(call(Method::get, 3).body.find("memory_pressure"), std::string::npos);
  EXPECT_EQ(call(Method::get, 0).status, 200);
}

}  // namespace
}  // namespace queen::api::response_size_test
