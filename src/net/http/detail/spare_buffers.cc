#include "http/detail/spare_buffers.h"

#include <utility>

namespace queen::http::detail {

Request SpareBuffers::take_request() {
  if (requests_.empty()) return {};
  Request request = std::move(requests_.back());
  requests_.pop_back();
  return request;
}

std::string SpareBuffers::take_response_body() {
  return std::exchange(response_body_, {});
}

// Starts from a new Request, so that a field which is not listed here cannot reach another client.
void SpareBuffers::put_request(Request& finished) {
  if (requests_.size() == kRequestsMax) return;
  Request& spare = requests_.emplace_back();
  const auto keep = [&](auto field) {
    if ((finished.*field).capacity() > kRequestBufferBytesMax) return;
    (finished.*field).clear();
    spare.*field = std::move(finished.*field);
  };
  keep(&Request::path);
  keep(&Request::query);
  keep(&Request::body);
  keep(&Request::tenant_header);
  keep(&Request::headers);
  keep(&Request::peer_address);
}

void SpareBuffers::put_response_body(std::string& sent) {
  if (sent.capacity() > kResponseBytesMax || sent.capacity() <= response_body_.capacity()) return;
  response_body_.swap(sent);
  response_body_.clear();
}

}  // namespace queen::http::detail
