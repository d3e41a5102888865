// One request on a handle of libcurl, which is then used for the next.
#pragma once

#include <curl/curl.h>

#include <array>
#include <expected>
#include <memory>

#include "http_client/client.h"
#include "http_client/supervisor.h"

namespace queen::http_client {

using Multi = std::unique_ptr<CURLM, decltype(&curl_multi_cleanup)>;
using HeaderList = std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)>;

// Throws std::bad_alloc. Make a Transfer first, because the first one of the process initialises libcurl.
Multi make_multi();

// It must outlive the multi handle, whose connections call it when they close.
class Transfer {
 public:
  // `settings` outlives it. Throws std::bad_alloc.
  explicit Transfer(const Settings& settings);

  CURL* easy() const { return easy_.get(); }
  // Sets the handle up for `request`, whose body is borrowed until the transfer ends.
  std::expected<void, Failure> prepare(const Request& request);
  // Returns the result of the transfer, which has ended with `code`.
  std::expected<Response, Failure> result(CURLcode code, bool is_cancelled);

 private:
  bool configure(const Request& request);
  static std::size_t receive(char* data, std::size_t one, std::size_t bytes, void* context);
  Response take_response();
  Failure make_failure(FailureKind kind, CURLcode code) const;
  std::optional<std::int64_t> date_us() const;

  template <class Value>
  Value info(CURLINFO name) const {
    Value value{};
    curl_easy_getinfo(easy_.get(), name, &value);
    return value;
  }

  const Settings& settings_;
  Response response_;
  std::size_t response_bytes_max_ = 0;
  std::array<char, CURL_ERROR_SIZE> error_text_{};
  HeaderList headers_{nullptr, curl_slist_free_all};
  Supervisor supervisor_;
  // It points to the members above, so it is destroyed first.
  const std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> easy_{curl_easy_init(), curl_easy_cleanup};
};

}  // namespace queen::http_client
