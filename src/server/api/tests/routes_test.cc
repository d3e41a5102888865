// Tests tenant resolution, the error table, and routing through a real HTTP server.
#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <tuple>

#include "api/tests/fake_broker.h"
#include "support/manual_executor.h"

namespace queen::api::routes_test {
namespace {

constexpr const char* kPush = R"({"items":[{"queue":"q","payload":1}]})";
constexpr std::string_view kTenant = "01b7c0de-0001-7aaa-8bbb-00000000000a";

std::shared_ptr<RecordedReply> push_as(ApiHarness& harness, std::string header) {
  http::Request request;
  request.tenant_header = std::move(header);
  return harness.call(Method::post, "/api/v1/push", kPush, std::move(request));
}

TEST(Tenancy, TheHeaderMayNameOnlyTheDefaultTenantWhenOff) {
  ApiHarness harness;
  EXPECT_TRUE(response_of(push_as(harness, std::string(kTenant))).starts_with("400"));
  push_as(harness, std::string(kDefaultTenant));
  EXPECT_EQ(harness.broker.commands.at(0).tenant, kDefaultTenant);
}

TEST(Tenancy, ReadsTheHeaderWhenOn) {
  ApiHarness harness;
  harness.context->settings.tenancy_header = true;
  push_as(harness, "01B7C0DE-0001-7AAA-8BBB-00000000000A");
  push_as(harness, "");
  EXPECT_EQ(harness.broker.commands.at(0).tenant, kTenant);
  EXPECT_EQ(harness.broker.commands.at(1).tenant, kDefaultTenant);
  EXPECT_EQ(response_of(push_as(harness, "abc")),
            R"x(400 {"error":"invalid x-queen-tenant header (must be a UUID)"})x");
  EXPECT_EQ(response_of(push_as(harness, "00000000-0000-0000-0000-00000000FFFE")),
            R"(403 {"error":"this tenant is reserved: no route acts on it","code":"reserved_tenant"})");
  EXPECT_EQ(harness.broker.commands.size(), 2U);
}

http::Request request_of(std::string subject, std::string_view tenant) {
  auto principal = std::make_shared<http::Principal>();
  principal->subject = std::move(subject);
  principal->tenant = tenant;
  http::Request request;
  request.tenant_header = kDefaultTenant;
  request.principal = std::move(principal);
  return request;
}

TEST(Tenancy, ThePrincipalOverridesTheHeaderButNotTheReservation) {
  ApiHarness harness;
  harness.context->settings.tenancy_header = true;
  harness.call(Method::post, "/api/v1/push", kPush, request_of("", kTenant));
  EXPECT_EQ(harness.broker.commands.at(0).tenant, kTenant);
  const auto reserved = harness.call(Method::post, "/api/v1/push", kPush,
                                     request_of("", "00000000-0000-0000-0000-00000000fffe"));
  EXPECT_EQ(reserved->responses.at(0).status, 403);
}

TEST(Producer, IsBoundedUtf8) {
  const auto producer_of = [](http::Request sent) {
    return Request(api_routes().front(), nullptr, std::move(sent), http::Responder(nullptr)).producer();
  };
  EXPECT_EQ(producer_of(request_of("a\xff", "")), "a\uFFFD");
  EXPECT_EQ(producer_of(request_of(std::string(254, 'a') + "\u00e9", "")), std::string(254, 'a'));
}

TEST(Errors, HaveTheStatusAndHeaderOfTheirRow) {
  const std::vector<std::tuple<std::string, int, std::string>> rows = {{"bad_body", 400, ""},
                                                                       {"bad_request", 400, ""},
                                                                       {"reserved_tenant", 403, ""},
                                                                       {"no_such_route", 404, ""},
                                                                       {"name_too_long", 413, ""},
                                                                       {"overloaded", 429, "2"},
                                                                       {"internal", 500, ""},
                                                                       {"retry", 503, "1"},
                                                                       {"no_leader", 503, "1"},
                                                                       {"timeout", 503, "1"},
                                                                       {"outcome_unknown", 503, "1"},
                                                                       {"standby", 503, "1"},
                                                                       {"raft_phase1_unsupported", 503, "1"},
                                                                       {"storage_full", 507, ""}};
  for (const auto& [code, status, retry_after] : rows) {
    const auto response = error_response({error_code_named(code), "te\"xt"});
    EXPECT_EQ(response.status, status) << code;
    EXPECT_EQ(header_of(response, "Retry-After"), retry_after) << code;
    EXPECT_EQ(response.body, R"({"error":"te\"xt","code":")" + code + R"("})");
  }
}

TEST(NoSuchRoute, NamesThePathAsSent) {
  const auto response = no_such_route("/api/v1/\"x\xFF");
  EXPECT_EQ(response.status, 404);
  EXPECT_EQ(response.body,
            "{\"code\":\"no_such_route\",\"error\":\"not found\",\"path\":\"/api/v1/\\\"x\xEF\xBF\xBD\"}");
}

TEST(DeadlinesTest, RunInOrderUnlessCancelled) {
  ManualClock clock;
  ManualExecutor executor(clock);
  request::Deadlines deadlines(executor);
  std::string order;
  const auto last = deadlines.add(3000, [&] { order += 'c'; });
  auto cancelled = deadlines.add(2000, [&] { order += 'b'; });
  const auto first = deadlines.add(1000, [&] { order += 'a'; });
  cancelled.reset();
  executor.run_for(2500);
  EXPECT_EQ(order, "a");
  executor.run_for(500);
  EXPECT_EQ(order, "ac");
  EXPECT_EQ(deadlines.waiting(), 0U);
}

// Sends one request on a new connection and reads until the server closes it.
std::string round_trip(std::uint16_t port, const std::string& request) {
  const int fd = ::socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  EXPECT_EQ(::connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
  EXPECT_EQ(::send(fd, request.data(), request.size(), 0), static_cast<ssize_t>(request.size()));
  std::string response;
  char buffer[4096];
  for (ssize_t got = 0; (got = ::recv(fd, buffer, sizeof buffer, 0)) > 0;)
    response.append(buffer, static_cast<std::size_t>(got));
  ::close(fd);
  return response;
}
std::string request_text(const std::string& line, const std::string& body) {
  return line +
         " HTTP/1.1\r\nHost: t\r\nConnection: close\r\nContent-Length: " + std::to_string(body.size()) +
         "\r\n\r\n" + body;
}

TEST(RouteTable, ServesEveryRouteAndReturns404Elsewhere) {
  SystemClock clock;
  ManualClock still;
  ManualExecutor timers(still);
  SeededRandom random(1);
  FakeBroker broker;
  auto routes = std::make_shared<auth::RouteTable>();
  ThreadPool parser_threads("parse", 1);
  FairPool parsers(parser_threads, 1, clock);
  const broker::TenantGroups tenants;
  Api api(*routes, api_routes(), {tenants, clock, random, parsers, {}, Logger(null_log(), "api")});
  const auto attached = api.attach(0, broker, timers);
  http::ServerSettings settings;
  settings.bind_address = "127.0.0.1";
  settings.port = 0;
  settings.threads = 1;
  auto server = http::Server::listen(settings, clock, Logger(null_log(), "http"));
  ASSERT_TRUE(server) << server.error().what;
  (*server)->set_routes(routes);
  const std::uint16_t port = (*server)->port();
  const auto served = [&](const std::string& line, const std::string& body, const std::string& expected) {
    const std::string response = round_trip(port, request_text(line, body));
    EXPECT_NE(response.find(expected), std::string::npos) << line << "\n" << response;
  };
  served("POST /api/v1/push", R"({"items":[]})", " 201 ");
  served("GET /api/v1/pop/queue/a%2Fb?batch=x", "", "invalid query: batch");
  served("GET /api/v1/pop", "", R"({"success":false)");
  served("POST /api/v1/fetch/offsets", "[1]", "bad_body");
  served("GET /api/v1/pop/queue/q/partition/p?conflation=true", "", R"({"success":false)");
  served("POST /api/v1/ack", "{}", R"("code":"bad_body")");
  served("POST /api/v1/ack/batch", "{}", R"("code":"bad_body")");
  served("POST /api/v1/configure", "{}", R"("code":"bad_request")");
  served("GET /api/v1/resources/queues?stats=lanes", "", R"("stats":"lanes")");
  served("GET /api/v1/resources/queues", "", R"("kvRows":0)");
  served("POST /api/v1/fetch", "{}", R"({"entries":[]})");
  served("POST /api/v1/partitions/changed", "{}", R"("safeTimeDegraded":false)");
  served("POST /api/v1/kv", "[]", R"({"results":[]})");
  served("GET /api/v1/push?x=1", "", R"({"code":"no_such_route","error":"not found","path":"/api/v1/push"})");
  served("GET /elsewhere", "", " 404 ");
  (*server)->stop();
}

}  // namespace
}  // namespace queen::api::routes_test
