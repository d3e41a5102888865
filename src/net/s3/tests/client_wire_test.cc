// Tests the URLs, headers and signatures that the client sends.
#include <curl/curl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "s3/tests/client_test_support.h"

namespace queen::s3::client_wire_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

constexpr char kEmptySha[] = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

std::string signature_of(const RecordedRequest& seen) {
  const std::string authorization = seen.header("authorization");
  return authorization.substr(authorization.find("Signature="));
}

// Has libcurl, an independent implementation of SigV4, sign the request as the server received it.
std::string recompute_signature(const RecordedRequest& seen) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{}; });
  const std::string authorization = seen.header("authorization");
  curl_slist* headers = nullptr;
  for (const auto& [name, value] : seen.headers)
    if (name != "user-agent" && (authorization.find(name + ";") != std::string::npos ||
                                 authorization.find(name + ",") != std::string::npos))
      headers = curl_slist_append(headers, (name + ": " + value).c_str());
  CURL* const easy = curl_easy_init();
  curl_easy_setopt(easy, CURLOPT_URL, (server.endpoint() + seen.target).c_str());
  curl_easy_setopt(easy, CURLOPT_PROXY, "");
  curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, seen.method.c_str());
  if (seen.method == "PUT") curl_easy_setopt(easy, CURLOPT_POSTFIELDS, seen.body.c_str());
  curl_easy_setopt(easy, CURLOPT_HTTPHEADER, headers);
  curl_easy_setopt(easy, CURLOPT_USERPWD, "AK:hush-hush");
  curl_easy_setopt(easy, CURLOPT_AWS_SIGV4, "aws:amz:eu-test-1:s3");
  EXPECT_EQ(curl_easy_perform(easy), CURLE_OK);
  curl_easy_cleanup(easy);
  curl_slist_free_all(headers);
  return signature_of(server.seen().at(0));
}

TEST(ClientWire, PathStylePutSendsExactHeaders) {
  RecordingServer server(etag_reply);
  TestClient client(test_settings(server));
  ASSERT_TRUE(client.put("q/dt=2026-01-01/a%2Fb c", "hello").ok());
  const RecordedRequest seen = server.seen().at(0);
  EXPECT_EQ(seen.method, "PUT");
  EXPECT_EQ(seen.target, "/bkt/q/dt%3D2026-01-01/a%252Fb%20c");
  EXPECT_EQ(seen.version, "HTTP/1.1");
  EXPECT_THAT(own_headers(seen), ElementsAre("authorization", "content-length", "content-md5", "content-type",
                                             "host", "user-agent", "x-amz-content-sha256", "x-amz-date"));
  EXPECT_EQ(seen.header("host"), server.host());
  EXPECT_EQ(seen.header("content-length"), "5");
  EXPECT_EQ(seen.header("content-type"), "text/plain");
  EXPECT_EQ(seen.header("content-md5"), "XUFAKrxLKna5cZ2REBfFkg==");
  EXPECT_EQ(seen.header("x-amz-content-sha256"), sha256_hex("hello"));
  EXPECT_THAT(
      seen.header("authorization"),
      HasSubstr("Credential=AK/" + seen.header("x-amz-date").substr(0, 8) + "/eu-test-1/s3/aws4_request, "));
  EXPECT_THAT(seen.header("authorization"), HasSubstr(";content-md5;content-type;host;"));
  EXPECT_EQ(signature_of(seen), recompute_signature(seen));
  EXPECT_EQ(seen.body, "hello");
}

TEST(ClientWire, LargePutUsesNoExpectOrChunking) {
  RecordingServer server(etag_reply);
  TestClient client(test_settings(server));
  const Bytes body(3 << 20, 'x');
  ASSERT_TRUE(client.put("k", body).ok());
  EXPECT_THAT(own_headers(server.seen().at(0)),
              ElementsAre("authorization", "content-length", "content-md5", "content-type", "host",
                          "user-agent", "x-amz-content-sha256", "x-amz-date"));
  EXPECT_EQ(server.seen().at(0).body, body);
}

TEST(ClientWire, AnEmptyPutHasALength) {
  RecordingServer server(etag_reply);
  TestClient client(test_settings(server));
  ASSERT_TRUE(client.put("k", "").ok());
  EXPECT_EQ(server.seen().at(0).header("content-length"), "0");
  EXPECT_EQ(server.seen().at(0).header("x-amz-content-sha256"), kEmptySha);
}

TEST(ClientWire, ReadsCarryNothingButTheSignature) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, "12345"}; });
  TestClient client(test_settings(server));
  ASSERT_TRUE(client.get("a").ok());
  ASSERT_TRUE(client.head("a").ok());
  for (const RecordedRequest& seen : server.seen()) {
    EXPECT_THAT(own_headers(seen), ElementsAre("authorization", "content-type", "host", "user-agent",
                                               "x-amz-content-sha256", "x-amz-date"));
    EXPECT_EQ(signature_of(seen), recompute_signature(seen));
  }
}

TEST(ClientWire, KeysAreNotNormalised) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{404, {}, ""}; });
  TestClient client(test_settings(server));
  for (const std::string key : {"a/../b//./c/..", "..", ".", "a/", "a//", "/a", "//a", "a///b"}) {
    ASSERT_TRUE(client.get(key).ok());
    EXPECT_EQ(server.seen().back().target, "/bkt/" + key);
  }
}

TEST(ClientWire, ASessionTokenIsSentAndSigned) {
  RecordingServer server(etag_reply);
  ClientSettings settings = test_settings(server);
  settings.session_token = "for-an-hour";
  ASSERT_TRUE(TestClient(settings).put("k", "a").ok());
  const RecordedRequest seen = server.seen().at(0);
  EXPECT_EQ(seen.header("x-amz-security-token"), "for-an-hour");
  EXPECT_THAT(seen.header("authorization"), HasSubstr(";x-amz-security-token,"));
  EXPECT_EQ(signature_of(seen), recompute_signature(seen));
}

TEST(ClientWire, RemoveSendsDeleteAndAcceptsAMissingKey) {
  RecordingServer server([](const RecordedRequest& seen) {
    if (seen.target.ends_with("denied")) return ServerReply{403, {}, error_xml("AccessDenied")};
    return seen.target.ends_with("missing") ? ServerReply{404, {}, error_xml("NoSuchKey")}
                                            : ServerReply{204, {}, ""};
  });
  TestClient client(test_settings(server));
  EXPECT_TRUE(client.remove("a=b").ok());
  EXPECT_EQ(server.seen().at(0).method + " " + server.seen().at(0).target, "DELETE /bkt/a%3Db");
  EXPECT_TRUE(client.remove("missing").ok());
  EXPECT_THAT(client.remove("denied").error.value().message, HasSubstr("s3:DeleteObject"));
}

TEST(ClientWire, ListReturnsSizesAndTimesInTheOrderOfTheKeys) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{
        200,
        {},
        "<ListBucketResult><Contents><Key>b</Key><Size>5000000000</Size><LastModified>"
        "2026-11-07T09:04:50.000Z</LastModified></Contents><Contents><Key>a</Key><Size>1</Size>"
        "<LastModified>soon</LastModified></Contents></ListBucketResult>"};
  });
  const Listing listing = TestClient(test_settings(server)).list("").value.value();
  EXPECT_THAT(listing.keys, ElementsAre("a", "b"));
  EXPECT_EQ(listing.details.at(0).size_bytes, 1U);
  EXPECT_EQ(listing.details.at(0).modified_wall_us, std::nullopt);
  EXPECT_EQ(listing.details.at(1).size_bytes, 5'000'000'000U);
  EXPECT_EQ(listing.details.at(1).modified_wall_us, 1'794'042'290'000'000);
}

TEST(ClientWire, SseHeadersAreExactAndSigned) {
  RecordingServer server(etag_reply);
  ClientSettings settings = test_settings(server);
  settings.sse = Sse::aes256;
  ASSERT_TRUE(TestClient(settings).put("k", "a").ok());
  settings.sse = Sse::aws_kms;
  ASSERT_TRUE(TestClient(settings).put("k", "a").ok());
  settings.sse_kms_key_id = "arn:k1";
  ASSERT_TRUE(TestClient(settings).put("k", "a").ok());
  const auto seen = server.seen();
  EXPECT_EQ(seen.at(0).header("x-amz-server-side-encryption"), "AES256");
  EXPECT_THAT(seen.at(0).header("authorization"), HasSubstr(";x-amz-date;x-amz-server-side-encryption,"));
  EXPECT_EQ(seen.at(1).header("x-amz-server-side-encryption"), "aws:kms");
  EXPECT_EQ(seen.at(1).header("x-amz-server-side-encryption-aws-kms-key-id"), "");
  EXPECT_EQ(seen.at(2).header("x-amz-server-side-encryption-aws-kms-key-id"), "arn:k1");
  EXPECT_THAT(seen.at(2).header("authorization"),
              HasSubstr(";x-amz-server-side-encryption;x-amz-server-side-encryption-aws-kms-key-id,"));
  for (const RecordedRequest& one : seen) EXPECT_EQ(signature_of(one), recompute_signature(one));
}

// Every subdomain of `localhost` resolves to loopback, so the virtual host reaches the test server.
TEST(ClientWire, VirtualHostPutsTheBucketIntoTheHost) {
  RecordingServer server([](const RecordedRequest& seen) {
    if (seen.method == "GET") return ServerReply{200, {}, "<ListBucketResult></ListBucketResult>"};
    return etag_reply(seen);
  });
  ClientSettings settings = test_settings(server);
  settings.path_style = false;
  settings.endpoint = "http://localhost:" + std::to_string(server.port()) + "/";
  TestClient client(settings);
  ASSERT_TRUE(client.put("a=b/c", "x").ok());
  ASSERT_TRUE(client.list("p/").ok());
  const auto seen = server.seen();
  EXPECT_EQ(seen.at(0).target, "/a%3Db/c");
  EXPECT_EQ(seen.at(0).header("host"), "bkt.localhost:" + std::to_string(server.port()));
  EXPECT_EQ(seen.at(1).target, "/?list-type=2&max-keys=1000&prefix=p%2F");
}

TEST(ClientWire, ListSendsStartAfterAndDecodesKeys) {
  RecordingServer server([](const RecordedRequest&) {
    return ServerReply{200,
                       {},
                       "<ListBucketResult "
                       "xmlns=\"x\"><IsTruncated>true</IsTruncated><Contents><Key>p/a&amp;b</Key></Contents>"
                       "<Contents><Key>p/&#34;c&quot;</Key></Contents></ListBucketResult>"};
  });
  TestClient client(test_settings(server));
  const auto listed = client.list("p/", "p/\x01", 7);
  ASSERT_TRUE(listed.ok()) << listed.error->message;
  EXPECT_THAT(listed.value->keys, ElementsAre("p/\"c\"", "p/a&b"));
  EXPECT_TRUE(listed.value->truncated);
  EXPECT_EQ(server.seen().at(0).target, "/bkt?list-type=2&max-keys=7&prefix=p%2F&start-after=p%2F%01");
}

ServerReply truncated_page(const std::string& token, const std::string& contents = "") {
  return {200,
          {},
          "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>" + token +
              "</NextContinuationToken>" + contents + "</ListBucketResult>"};
}

TEST(ClientWire, ListFollowsTheTokensOfEmptyPages) {
  RecordingServer server([](const RecordedRequest& seen) {
    if (seen.target.find("continuation-token=t%2B2") != std::string::npos)
      return truncated_page("t+3", "<Contents><Key>p/b</Key></Contents>");
    return truncated_page(seen.target.find("continuation-token=t%2B1") != std::string::npos ? "t+2" : "t+1");
  });
  const Listing listing = TestClient(test_settings(server)).list("p/", "p/a").value.value();
  EXPECT_THAT(listing.keys, ElementsAre("p/b"));
  EXPECT_TRUE(listing.truncated);
  EXPECT_EQ(server.seen().size(), 3U);
}

TEST(ClientWire, AListingThatDoesNotAdvanceFails) {
  for (const std::string token : {"", "same"}) {
    RecordingServer server([&token](const RecordedRequest&) {
      return truncated_page(token, "<Contents><Key>p/a</Key></Contents>");
    });
    const auto listed = TestClient(test_settings(server)).list("p/", "p/a");
    EXPECT_THAT(listed.error.value().message, HasSubstr("the listing of p/ does not advance"));
  }
}

TEST(ClientWire, MissingKeyIsNotAnError) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{404, {}, error_xml("NoSuchKey")}; });
  TestClient client(test_settings(server));
  const auto got = client.get("k");
  ASSERT_TRUE(got.ok());
  EXPECT_FALSE(got.value->has_value());
  const auto head = client.head("k");
  ASSERT_TRUE(head.ok());
  EXPECT_FALSE(head.value->has_value());
  EXPECT_EQ(server.seen().size(), 2U);
}

TEST(ClientWire, ReadsReturnContentAndSize) {
  RecordingServer server([](const RecordedRequest&) { return ServerReply{200, {}, Bytes("\0\xFF!", 3)}; });
  TestClient client(test_settings(server));
  EXPECT_EQ(client.get("k").value.value(), Bytes("\0\xFF!", 3));
  EXPECT_EQ(client.head("k").value.value(), 3U);
}

TEST(ClientWire, CountsEveryAttemptByOperationAndStatus) {
  int requests = 0;
  RecordingServer server(
      [&](const RecordedRequest&) { return ServerReply{++requests == 1 ? 503 : 404, {}, ""}; });
  std::mutex mutex;
  std::vector<std::string> attempts;
  ClientSettings settings = test_settings(server);
  settings.on_attempt = [&](const Attempt& attempt) {
    const std::lock_guard lock(mutex);
    attempts.push_back(std::string(attempt.op) + " " + std::to_string(attempt.status));
  };
  ASSERT_TRUE(TestClient(settings).head("k").ok());
  settings.endpoint = "http://127.0.0.1:1";
  EXPECT_FALSE(TestClient(settings).list("").ok());
  EXPECT_THAT(attempts, ElementsAre("head 503", "head 404", "list 0", "list 0", "list 0", "list 0", "list 0",
                                    "list 0"));
}

}  // namespace
}  // namespace queen::s3::client_wire_test
