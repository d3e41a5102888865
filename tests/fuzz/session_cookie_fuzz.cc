// Fuzzes what the proxy parses before a user is known: the Cookie header and the session token in it.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "proxy/directory/directory.h"
#include "proxy/users/sessions.h"

namespace {

using namespace queen;

const proxy::Sessions& sessions() {
  static SystemClock clock;
  static const auto directory = proxy::make_directory();
  static const auto made = [] {
    proxy::UserSettings settings;
    settings.jwt_secret = std::string(32, 's');
    return proxy::make_sessions(settings, *directory, clock);
  }();
  return **made;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string text(reinterpret_cast<const char*>(data), size);
  const std::string_view value = proxy::find_cookie(text, "s");
  INVARIANT(value.find(';') == std::string_view::npos, "a value of {} bytes spans two cookies", value.size());

  http::Request head;
  head.headers.add("cookie", "queen_session=" + text);
  INVARIANT(!sessions().of_request(head), "a token of {} bytes was accepted without a user", size);
  return 0;
}
