// One request in progress: the libcurl easy handle and the response received so far.
#pragma once

#include <curl/curl.h>

#include <cstdint>

#include "s3/detail/http_engine.h"

namespace queen::s3 {

class Transfer {
 public:
  // The body of a successful response is subtracted from `download_bytes_left` until the transfer is
  // destroyed.
  Transfer(HttpRequest request, HttpEngine::Done done, std::uint64_t& download_bytes_left)
      : request_(std::move(request)), done_(std::move(done)), download_bytes_left_(download_bytes_left) {}
  Transfer(const Transfer&) = delete;
  Transfer& operator=(const Transfer&) = delete;
  ~Transfer();  // remove the handle from its multi handle first

  // Creates the easy handle and stores `id` in CURLOPT_PRIVATE.
  CURL* prepare(const HttpSettings& settings, std::uint64_t id);
  CURL* handle() const { return easy_; }
  // Returns the number of bytes sent and received so far.
  std::uint64_t bytes_transferred() const;
  // Returns the response after libcurl has finished with `code`.
  HttpResponse take_response(CURLcode code);
  HttpEngine::Done take_done() { return std::move(done_); }

  std::uint64_t last_progress_bytes = 0;  // used by the engine to detect stalls
  std::int64_t last_progress_mono_us = 0;

 private:
  void set_headers();
  void set_body();
  void restrict_destinations();
  static curl_socket_t on_open_socket(void* self, curlsocktype purpose, curl_sockaddr* address);
  static std::size_t on_header(char* line, std::size_t size, std::size_t count, void* self);
  static std::size_t on_body(char* bytes, std::size_t size, std::size_t count, void* self);
  static std::size_t on_send(char* to, std::size_t size, std::size_t count, void* self);
  static int on_seek(void* self, curl_off_t offset, int origin);

  HttpRequest request_;
  HttpEngine::Done done_;
  std::uint64_t& download_bytes_left_;
  std::uint64_t downloaded_ = 0;
  bool blocked_ = false;  // an address was refused
  HttpResponse response_;
  CURL* easy_ = nullptr;
  curl_slist* header_lines_ = nullptr;
  std::size_t sent_ = 0;
  std::uint64_t received_ = 0;
  char error_text_[CURL_ERROR_SIZE] = {};
};

}  // namespace queen::s3
