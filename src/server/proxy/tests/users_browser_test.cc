// The session cookie and the login page.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "proxy/users/sessions.h"

namespace queen::proxy {
namespace {

using BrowserHeaders = std::initializer_list<std::pair<std::string_view, std::string_view>>;

std::string credential_with_cookie(BrowserHeaders headers, std::string_view route = "/api/v1/push") {
  http::Request head;
  head.route = route;
  head.headers.add("host", "queen.internal:6711");
  head.headers.add("cookie", "queen_session=token");
  for (const auto& [name, value] : headers) head.headers.add(name, value);
  UserSettings settings;
  settings.public_origin = "https://queen.example";
  return std::string(session_credential(head, settings));
}

TEST(SessionCookie, IsFoundByItsWholeName) {
  EXPECT_EQ(find_cookie("a=1; xs=2;sx=3;  s=4=; s=5", "s"), "4=");
  for (const char* header : {"", ";", "s", "s=", " ; ;", "a=s=1"})
    EXPECT_EQ(find_cookie(header, "s"), "") << header;
}

TEST(SessionCookie, CountsForItsOwnOriginAndForClientsThatAreNotBrowsers) {
  EXPECT_EQ(credential_with_cookie({}), "token");
  EXPECT_EQ(credential_with_cookie({{"sec-fetch-site", "same-origin"}, {"sec-fetch-mode", "cors"}}), "token");
  EXPECT_EQ(credential_with_cookie({{"origin", "http://queen.internal:6711"}}), "token");
  EXPECT_EQ(credential_with_cookie({{"origin", "https://queen.example"}}), "token");
}

TEST(SessionCookie, IsIgnoredForOtherOrigins) {
  for (const char* site : {"cross-site", "same-site"})
    EXPECT_EQ(credential_with_cookie({{"sec-fetch-site", site}}, "/auth/me"), "") << site;
  for (const char* origin : {"null", "http://queen.internal", "https://queen.example.org"})
    EXPECT_EQ(credential_with_cookie({{"origin", origin}}), "") << origin;
}

TEST(SessionCookie, IsIgnoredOnANavigationToTheApi) {
  EXPECT_EQ(credential_with_cookie({{"sec-fetch-site", "none"}, {"sec-fetch-mode", "navigate"}}), "");
  EXPECT_EQ(credential_with_cookie({{"accept", "text/html,*/*;q=0.8"}}), "");
  EXPECT_EQ(credential_with_cookie({{"sec-fetch-mode", "navigate"}}, "/auth/me"), "token");
}

TEST(SessionCookie, YieldsToTheAuthorizationHeader) {
  EXPECT_EQ(credential_with_cookie({{"authorization", "Bearer other"}}), "other");
}

TEST(SessionCookie, IsSecureUnderTlsOrAnHttpsPublicUrl) {
  http::Request request;
  UserSettings settings;
  const std::string plain = "queen_session=t; Path=/; Max-Age=5; HttpOnly; SameSite=Lax";
  EXPECT_EQ(session_cookie(request, settings, "t", 5), plain);
  request.over_tls = true;
  EXPECT_EQ(session_cookie(request, settings, "t", 5), plain + "; Secure");
  request.over_tls = false;
  settings.public_origin = "https://queen.example";
  settings.cookie_domain = "queen.example";
  EXPECT_EQ(session_cookie(request, settings, "t", 5), plain + "; Domain=queen.example; Secure");
}

}  // namespace
}  // namespace queen::proxy
