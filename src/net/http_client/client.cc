#include "http_client/client.h"

#include <utility>

#include "http_client/transfer.h"

namespace queen::http_client {
namespace {

constexpr int kCancelPollMs = 1'000;

bool should_cancel(const Request& request) {
  return request.stop.stop_requested() || (request.is_cancelled && request.is_cancelled());
}

}  // namespace

// The multi handle holds the open connections, and lets another thread wake the one that waits for a
// response.
class Client::Session {
 public:
  explicit Session(Settings settings) : settings_(std::move(settings)) {}

  std::expected<Response, Failure> send(const Request& request) {
    if (auto prepared = transfer_.prepare(request); !prepared)
      return std::unexpected(std::move(prepared).error());

    const CURLcode code = perform(request);
    return transfer_.result(code, should_cancel(request));
  }

 private:
  // Blocks until the request has finished or is cancelled.
  CURLcode perform(const Request& request) {
    CURLM* const multi = multi_.get();
    if (curl_multi_add_handle(multi, transfer_.easy()) != CURLM_OK) return CURLE_FAILED_INIT;

    const std::stop_callback wake(request.stop, [multi] { curl_multi_wakeup(multi); });
    int running = 0;
    while (!should_cancel(request) && curl_multi_perform(multi, &running) == CURLM_OK && running > 0)
      curl_multi_poll(multi, nullptr, 0, kCancelPollMs, nullptr);

    int further_messages = 0;
    const CURLMsg* const finished = curl_multi_info_read(multi, &further_messages);
    const CURLcode code = finished != nullptr ? finished->data.result : CURLE_ABORTED_BY_CALLBACK;
    curl_multi_remove_handle(multi, transfer_.easy());
    return code;
  }

  const Settings settings_;
  Transfer transfer_{settings_};
  const Multi multi_ = make_multi();
};

Client::Client(Settings settings) : session_(std::make_unique<Session>(std::move(settings))) {}

Client::~Client() = default;

std::expected<Response, Failure> Client::send(const Request& request) {
  return session_->send(request);
}

}  // namespace queen::http_client
