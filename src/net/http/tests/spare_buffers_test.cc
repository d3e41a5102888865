#include "http/detail/spare_buffers.h"

#include <gtest/gtest.h>

namespace queen::http::spare_buffers_test {
namespace {

using detail::SpareBuffers;

TEST(SpareBuffers, KeepTheMemoryOfARequestAndNothingOfItsContent) {
  Request used;
  used.path = used.query = used.body = used.tenant_header = used.peer_address = std::string(100, 'x');
  used.headers.add("Authorization", "secret");
  used.principal = std::make_shared<Principal>();
  SpareBuffers spare;
  spare.put_request(used);
  const Request next = spare.take_request();
  EXPECT_EQ(next.path + next.query + next.body + next.tenant_header + next.peer_address, "");
  EXPECT_FALSE(next.headers.find("authorization"));
  EXPECT_FALSE(next.principal);
  EXPECT_GE(next.body.capacity(), 100U);
}

TEST(SpareBuffers, BoundTheSizeAndNumberOfRequests) {
  SpareBuffers spare;
  const auto put = [&spare](std::size_t bytes) {
    Request used;
    used.body.resize(bytes);
    spare.put_request(used);
  };
  put(SpareBuffers::kRequestBufferBytesMax + 1);
  EXPECT_LT(spare.take_request().body.capacity(), 100U);
  for (std::size_t i = 0; i < 2 * SpareBuffers::kRequestsMax; ++i) put(100);
  std::size_t kept = 0;
  while (spare.take_request().body.capacity() >= 100) ++kept;
  EXPECT_EQ(kept, SpareBuffers::kRequestsMax);
}

TEST(SpareBuffers, KeepTheLargestResponseBodyWithinTheBound) {
  SpareBuffers spare;
  for (std::string body : {std::string(1000, 'x'), std::string(100, 'x'), std::string(1 << 20, 'x')})
    spare.put_response_body(body);
  const std::string next = spare.take_response_body();
  EXPECT_EQ(next, "");
  EXPECT_GE(next.capacity(), 1000U);
  EXPECT_LE(next.capacity(), SpareBuffers::kResponseBytesMax);
}

}  // namespace
}  // namespace queen::http::spare_buffers_test
