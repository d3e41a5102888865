#include "auth/browser_policy.h"

#include <gmock/gmock.h>

#include "support/manual_clock.h"

namespace queen::auth::browser_policy_test {
namespace {

using http::Method;
using ::testing::Contains;
using ::testing::Pair;
using Fields = std::vector<std::pair<std::string, std::string>>;

const Fields::value_type kFirefox{"User-Agent", "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101"};
constexpr std::string_view kPop = "/api/v1/pop/queue/:queue";

class BrowserPolicy : public ::testing::Test {
 protected:
  http::Verdict ask(Method method, std::string_view route, const Fields& fields) {
    http::Request head;
    head.method = method;
    head.path = head.route = route;
    head.over_tls = over_tls_;
    for (const auto& [name, value] : fields) head.headers.add(name, value);
    head.headers.add("Host", "10.0.0.5:6632");  // unless `fields` has one
    static ManualClock clock;
    return with_browser_policy(settings_, {Logger(null_log(), "audit"), clock}, next_)(head, false);
  }
  // Returns the error code, or "ok".
  std::string outcome(Method method, std::string_view route, const Fields& fields) {
    const http::Verdict verdict = ask(method, route, fields);
    if (!verdict.rejection) return "ok";
    EXPECT_EQ(verdict.rejection->status, 403);
    const std::string& body = verdict.rejection->body;
    const std::size_t start = body.rfind(":\"") + 2;
    return body.substr(start, body.size() - start - 2);
  }
  std::string post(const Fields& fields) { return outcome(Method::post, "/api/v1/configure", fields); }
  std::string pop(const Fields& fields) { return outcome(Method::get, kPop, fields); }

  BrowserSettings settings_;
  http::Guard next_;
  bool over_tls_ = false;
};

TEST_F(BrowserPolicy, OtherClientsPassWithAnyHost) {
  const std::vector<Fields> clients{
      {},
      {{"User-Agent", "curl/8.5.0"}, {"Accept", "*/*"}},
      {{"User-Agent", "node"}, {"Sec-Fetch-Mode", "cors"}, {"Accept-Language", "*"}},
      {{"User-Agent", "Go-http-client/1.1"}, {"Referer", "http://redirector.example/"}},
      {{"User-Agent", "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0; en-US) PowerShell/7.4.1"}}};
  for (Fields fields : clients) {
    fields.emplace_back("Host", "queen.internal");
    EXPECT_EQ(post(fields), "ok");
    EXPECT_EQ(pop(fields), "ok");
  }
}

TEST_F(BrowserPolicy, RejectsEveryOriginButItsOwn) {
  for (const char* origin : {"https://other.example", "null", "", "http://10.0.0.5", "http://10.0.0.5:66320",
                             "http://10.0.0.5:6632.other.example", "http://10.0.0.5:6632@other.example"})
    EXPECT_EQ(post({{"Origin", origin}}), "cross_site_request") << origin;
  EXPECT_EQ(post({{"Origin", "http://10.0.0.5:6632"}}), "ok");
  EXPECT_EQ(post({{"Origin", "https://localhost"}, {"Host", "LOCALHOST:443"}}), "ok");
  over_tls_ = true;
  EXPECT_EQ(post({{"Origin", "http://10.0.0.5:6632"}}), "cross_site_request");
}

TEST_F(BrowserPolicy, TrustsSecFetchSite) {
  EXPECT_EQ(pop({{"Sec-Fetch-Site", "cross-site"}}), "cross_site_request");
  EXPECT_EQ(pop({{"Sec-Fetch-Site", "same-site"}}), "cross_site_request");
  EXPECT_EQ(pop({kFirefox, {"Sec-Fetch-Site", "none"}}), "ok");
  EXPECT_EQ(post({{"Sec-Fetch-Site", "same-origin"}, {"Origin", "null"}}), "ok");
  EXPECT_EQ(post({{"Sec-Fetch-Site", "none"}, {"Origin", "moz-extension://a"}}), "cross_site_request");
}

TEST_F(BrowserPolicy, OverPlainHttpAPopNeedsItsOwnReferer) {
  EXPECT_EQ(pop({kFirefox, {"Referer", "http://10.0.0.5:6632/queues"}}), "ok");
  EXPECT_EQ(pop({kFirefox, {"Referer", "http://other.example/http://10.0.0.5:6632"}}), "cross_site_request");
  EXPECT_EQ(pop({kFirefox}), "cross_site_request");
  EXPECT_EQ(outcome(Method::get, "/api/v1/ephemeral/pop", {kFirefox}), "cross_site_request");
  EXPECT_EQ(outcome(Method::get, "/metrics", {kFirefox}), "ok");
}

TEST_F(BrowserPolicy, LinksReachPagesOnly) {
  const Fields link{kFirefox, {"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Dest", "document"}};
  for (const char* page : {"/", "/auth/login", "/health"}) {
    EXPECT_EQ(outcome(Method::get, page, link), "ok");
    EXPECT_EQ(outcome(Method::get, page, {kFirefox, {"Referer", "http://wiki.example/"}}), "ok");
    EXPECT_EQ(outcome(Method::post, page, link), "cross_site_request");
    EXPECT_EQ(outcome(Method::get, page, {{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Dest", "iframe"}}),
              "cross_site_request");
  }
  EXPECT_EQ(pop(link), "cross_site_request");
}

TEST_F(BrowserPolicy, ABrowserMayNotUseAnUnknownHostName) {
  settings_.own_host = "Node-1";
  const auto from = [&](const std::string& host) {
    return post({{"Host", host}, {"Origin", "http://" + host}});
  };
  for (const char* host : {"localhost:6632", "a.localhost", "127.0.0.1", "[::1]:6632", "node-1:6632"})
    EXPECT_EQ(from(host), "ok") << host;
  for (const char* host : {"rebound.example:6632", "127.0.0.1.rebound.example", "localhost.example", "[x"})
    EXPECT_EQ(from(host), "host_not_allowed") << host;
  EXPECT_EQ(outcome(Method::get, "/metrics", {kFirefox, {"Host", "rebound.example"}}), "host_not_allowed");
  settings_.host_check = HostCheck::nobody;
  EXPECT_EQ(from("rebound.example"), "ok");
}

TEST_F(BrowserPolicy, OnLoopbackNoClientMayUseAnUnknownHostName) {
  settings_.host_check = HostCheck::everyone;
  EXPECT_EQ(post({{"Host", "rebound.example:6632"}, {"User-Agent", "curl/8"}}), "host_not_allowed");
  EXPECT_EQ(post({{"Host", "localhost:6632"}, {"User-Agent", "curl/8"}}), "ok");
}

TEST_F(BrowserPolicy, AllowedHostsApplyToEveryClient) {
  settings_.allowed_hosts = {"Queen.example", "*.svc.example"};
  for (const char* host :
       {"queen.example:6632", "QUEEN.example.", "a.b.svc.example", "10.1.2.3", "localhost"})
    EXPECT_EQ(post({{"Host", host}}), "ok") << host;
  for (const char* host : {"a.queen.example", "svc.example", "evilsvc.example"})
    EXPECT_EQ(post({{"Host", host}}), "host_not_allowed") << host;
}

TEST_F(BrowserPolicy, AnAllowedOriginGetsCorsHeadersOnTopOfTheNextVerdict) {
  settings_.allowed_origins = {"https://App.example:443/"};
  next_ = [](http::Request&, bool) {
    return http::Verdict{.rejection = http::Response{},
                         .filter = [](http::Response& response) { response.status = 401; }};
  };
  const Fields::value_type origin{"Origin", "https://app.example"};
  http::Verdict verdict = ask(Method::post, "/api/v1/push", {origin, {"Sec-Fetch-Site", "cross-site"}});
  verdict.filter(verdict.rejection.value());
  EXPECT_EQ(verdict.rejection->status, 401);
  EXPECT_THAT(verdict.rejection->headers, Contains(Pair("Access-Control-Allow-Origin", origin.second)));

  verdict =
      ask(Method::other, "/api/v1/push",
          {origin, {"Access-Control-Request-Method", "POST"}, {"Access-Control-Request-Headers", "x-a"}});
  verdict.filter(verdict.rejection.value());
  EXPECT_EQ(verdict.rejection->status, 204);
  EXPECT_THAT(verdict.rejection->headers, Contains(Pair("Access-Control-Allow-Headers", "x-a")));

  // Anyone who can post an image on the allowed site could send this.
  EXPECT_EQ(pop({kFirefox, {"Referer", "https://app.example/"}}), "cross_site_request");
}

}  // namespace
}  // namespace queen::auth::browser_policy_test
