// Fuzzes the reading of S3 error responses. The first byte selects the status and whether the endpoint is
// trusted, and the rest is the body. The message must be one short line of UTF-8.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "base/text.h"
#include "s3/detail/errors.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  if (size == 0) return 0;
  constexpr int kStatuses[] = {200, 301, 400, 403, 404, 405, 429, 503};
  s3::ClientSettings settings;
  settings.untrusted_endpoint = data[0] >= 128;
  s3::HttpResponse response;
  response.status = kStatuses[data[0] % 8];
  response.body.assign(reinterpret_cast<const char*>(data + 1), size - 1);
  const std::string message = s3::error_of({settings, s3::kPut, "k", 0}, response).message;
  INVARIANT(is_utf8(message) && message.size() < 8'000, "bad message of {} bytes", message.size());
  INVARIANT(message.find_first_of("\r\n") == std::string::npos, "the message has several lines");
  return 0;
}
