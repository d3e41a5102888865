// The client's side of Kafka's framing.
#pragma once

#include "kafka/protocol/messages.h"

namespace queen::kafka {

// Returns the bytes for Session::receive().
template <class Request>
Bytes request_frame(Request request, std::int32_t correlation_id = 0,
                    std::int16_t version = Request::kApi.version_max) {
  Bytes frame;
  std::int16_t key = Request::kApi.key;
  std::string client_id = "test";
  Codec header = Codec::writer(frame, 0, false);
  header(key);
  header(version);
  header(correlation_id);
  header(client_id);
  Codec body = Codec::writer(frame, version, version >= Request::kApi.flexible_from);
  body.tagged_fields();
  body(request);
  return frame;
}

// Reads the bytes of Transport::send(). Returns nullopt if they are malformed.
template <class Request>
std::optional<typename Request::Response> read_response(BytesView frame,
                                                        std::int16_t version = Request::kApi.version_max) {
  Codec in = Codec::reader(frame, version, version >= Request::kApi.flexible_from);
  std::int32_t size = 0, correlation_id = 0;
  in(size);
  in(correlation_id);
  if (!std::is_same_v<Request, ApiVersionsRequest>) in.tagged_fields();
  typename Request::Response response;
  in(response);
  if (!in.ok() || !in.rest().empty() || size + 4 != std::ssize(frame)) return std::nullopt;
  return response;
}

}  // namespace queen::kafka
