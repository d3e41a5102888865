// Sets options of a libcurl handle, and remembers whether libcurl accepted all of them.
#pragma once

#include <curl/curl.h>

#include <string>

namespace queen::http_client {

class Options {
 public:
  explicit Options(CURL* easy) : easy_(easy) {}

  // curl_easy_setopt() is variadic, so `value` must have exactly the documented type: 1L, and not 1.
  template <class Value>
  void set(CURLoption option, Value value) {
    if (curl_easy_setopt(easy_, option, value) != CURLE_OK) accepted_ = false;
  }
  // libcurl copies the text.
  void set(CURLoption option, const std::string& text) { set(option, text.c_str()); }
  // Clears an option that takes a text.
  void clear(CURLoption option) { set(option, static_cast<const char*>(nullptr)); }

  bool accepted() const { return accepted_; }

 private:
  CURL* const easy_;
  bool accepted_ = true;
};

}  // namespace queen::http_client
