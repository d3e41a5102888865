// Tests a Supervisor on a handle that other code has configured and runs, as the AWS SDK does.
#include "http_client/supervisor.h"

#include <curl/curl.h>
#include <gmock/gmock.h>

#include "http_client/tests/helpers.h"

namespace queen::http_client::supervisor_test {
namespace {

struct ForeignHandle {
  explicit ForeignHandle(const Policy& policy) : supervisor(policy) {
    curl_easy_setopt(easy, CURLOPT_NOBODY, 1L);
    curl_easy_setopt(easy, CURLOPT_TIMEOUT, 60L);
  }
  ~ForeignHandle() { curl_easy_cleanup(easy); }

  CURLcode perform(const std::string& url, const std::stop_token& stop = {}) {
    curl_easy_setopt(easy, CURLOPT_URL, url.c_str());
    EXPECT_TRUE(supervisor.enforce(easy, url, stop));
    return curl_easy_perform(easy);
  }

  Supervisor supervisor;
  CURL* const easy = curl_easy_init();
};

TEST(Supervisor, OverridesTheOptionsOfTheOwner) {
  RecordingServer proxy([](const RecordedRequest&) {
    return ServerReply{.status = 302, .headers = {{"Location", "/next"}, {"Set-Cookie", "a=b"}}, .body = ""};
  });
  const ScopedProxy variables(proxy);
  ForeignHandle handle({.chosen_by = Chooser::administrator});

  for (int i = 0; i < 2; ++i) {
    curl_easy_setopt(handle.easy, CURLOPT_PROXY, "");
    curl_easy_setopt(handle.easy, CURLOPT_FOLLOWLOCATION, 1L);
    curl_easy_setopt(handle.easy, CURLOPT_COOKIEFILE, "");
    EXPECT_EQ(handle.perform("http://bucket.invalid/"), CURLE_OK);
  }
  ASSERT_EQ(proxy.seen().size(), 2U);
  EXPECT_EQ(proxy.seen()[1].header("cookie"), "");
}

TEST(Supervisor, ReportsARefusedAddressOnlyForItsRequest) {
  const std::string closed_port = RecordingServer(reply_ok).endpoint();
  ForeignHandle handle({.chosen_by = Chooser::tenant});
  EXPECT_EQ(handle.supervisor.classify(handle.perform("http://169.254.0.1:9")),
            FailureKind::forbidden_address);
  EXPECT_EQ(handle.supervisor.classify(handle.perform(closed_port)), FailureKind::cannot_connect);
}

TEST(Supervisor, InterruptsARequestAndOpensNoFurtherConnection) {
  RecordingServer server(never_reply);
  ForeignHandle handle({.chosen_by = Chooser::tenant});
  std::stop_source stop;
  const std::jthread canceller([&] {
    wait_until_hanging(server);
    stop.request_stop();
    handle.supervisor.interrupt();
  });

  EXPECT_EQ(handle.perform(server.endpoint(), stop.get_token()), CURLE_GOT_NOTHING);
  EXPECT_EQ(handle.perform(server.endpoint(), stop.get_token()), CURLE_COULDNT_CONNECT);
}

TEST(Supervisor, AbortsAStreamWhenItsOwnerSaysSo) {
  RecordingServer server(reply_ok);
  ForeignHandle handle({.chosen_by = Chooser::tenant});
  ASSERT_TRUE(handle.supervisor.watch_stream(handle.easy, [](std::int64_t) { return false; }));
  EXPECT_EQ(handle.perform(server.endpoint()), CURLE_ABORTED_BY_CALLBACK);
}

}  // namespace
}  // namespace queen::http_client::supervisor_test
