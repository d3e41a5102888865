// Tests the thread of the connectors, and the hosts that they may reach.
#include "postgres/pq/network.h"

#include <gmock/gmock.h>

#include <filesystem>
#include <fstream>
#include <future>

#include "connector/model/host_patterns.h"
#include "connector/service/event_loop.h"

namespace queen::postgres::network_test {
namespace {

bool reaches(Reach reach, std::vector<std::string> listed, std::string host, std::uint16_t port = 5432) {
  ConnectionSettings connection;
  connection.host = std::move(host);
  connection.port = port;
  return !egress_refusal(connection, reach, {.tenant_hosts = std::move(listed)});
}

int connector_threads() {
  int count = 0;
  for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
    std::string name;
    std::ifstream(task.path() / "comm") >> name;
    count += name == "queen-pg" ? 1 : 0;
  }
  return count;
}

TEST(Egress, NobodyReachesSocketsListsOrMetadataServices) {
  for (const char* host : {"", "/var/run/postgresql", "@abstract", "a,b", "a b", "169.254.169.254",
                           "0xa9fea9fe", "fe80::1", "fe80::1%eth0", "::ffff:169.254.169.254"}) {
    EXPECT_FALSE(reaches(Reach::administrator, {}, host)) << host;
    EXPECT_FALSE(reaches(Reach::tenant, {"*"}, host)) << host;
  }
  for (const char* host : {"localhost", "10.0.0.1", "::1", "db_1.example.com"})
    EXPECT_TRUE(reaches(Reach::administrator, {}, host)) << host;
}

TEST(Egress, ATenantReachesOnlyWhatIsListed) {
  const std::vector<std::string> listed{"db.internal:5432", "*.Example.com", "[fd00::1]:6432"};

  EXPECT_FALSE(reaches(Reach::tenant, {}, "db.internal"));
  EXPECT_TRUE(reaches(Reach::tenant, listed, "DB.internal"));
  EXPECT_FALSE(reaches(Reach::tenant, listed, "db.internal", 6632));

  EXPECT_TRUE(reaches(Reach::tenant, listed, "a.b.example.com", 1));
  for (const char* host : {"example.com", "badexample.com", "a.example.com.evil.org"})
    EXPECT_FALSE(reaches(Reach::tenant, listed, host)) << host;

  EXPECT_TRUE(reaches(Reach::tenant, listed, "fd00::1", 6432));
  EXPECT_FALSE(reaches(Reach::tenant, listed, "fd00::1"));
}

TEST(Egress, APatternIsAHostWithAnOptionalPort) {
  for (const char* pattern : {"*", "*:5432", "a", "10.0.0.1:1", "::1", "[::1]", "[::1]:5432", "*.a.b"})
    EXPECT_TRUE(connector::is_host_pattern(pattern)) << pattern;
  for (const char* pattern : {"", "*a", "*.", "a.*", "a:", "a:0", "a:65536", "[a]", "10.0.0.0/8", "*.::1:5"})
    EXPECT_FALSE(connector::is_host_pattern(pattern)) << pattern;
}

TEST(Quoting, DoublesTheQuote) {
  EXPECT_EQ(quote_table({.schema = "a\"b", .name = "c'd"}), R"("a""b"."c'd")");
  EXPECT_EQ(quote_literal(R"(a'b\")"), R"('a''b\"')");
}

TEST(Network, StartsItsThreadWithTheFirstWork) {
  SystemClock clock;
  connector::EventLoop loop(clock, "queen-pg");
  Network network({}, loop);
  const auto unopened = network.connection({}, Reach::administrator, {});
  EXPECT_EQ(connector_threads(), 0);

  std::promise<void> ran;
  const std::int64_t due_us = clock.mono_us() + 5'000;
  network.executor().post_at(due_us, [&] { ran.set_value(); });
  ran.get_future().wait();

  EXPECT_GE(clock.mono_us(), due_us);
  EXPECT_EQ(connector_threads(), 1);
}

TEST(Network, DiscardsWorkWhenItStops) {
  SystemClock clock;
  connector::EventLoop loop(clock, "queen-pg");
  Network network({}, loop);
  const auto captured = std::make_shared<int>();

  network.executor().post_after(3'600'000'000, [captured] { FAIL(); });
  network.executor().stop();
  network.executor().post([captured] { FAIL(); });

  EXPECT_EQ(captured.use_count(), 1);
}

}  // namespace
}  // namespace queen::postgres::network_test
