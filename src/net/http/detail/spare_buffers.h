// The memory of finished requests and responses, kept for the next ones. It belongs to a server thread, so an
// idle connection holds none.
#pragma once

#include <string>
#include <vector>

#include "http/server.h"

namespace queen::http::detail {

// Not thread-safe.
class SpareBuffers {
 public:
  static constexpr std::size_t kRequestsMax = 128;
  // Larger buffers are not kept. The first fits the headers with a token of 64 grants.
  static constexpr std::size_t kRequestBufferBytesMax = 12U << 10, kResponseBytesMax = 64U << 10;

  // The results are empty, and differ from new objects only in their capacity.
  Request take_request();
  std::string take_response_body();

  void put_request(Request& finished);
  // One body is enough, because a response is usually written before the next is rendered.
  void put_response_body(std::string& sent);

 private:
  std::vector<Request> requests_;
  std::string response_body_;
};

}  // namespace queen::http::detail
