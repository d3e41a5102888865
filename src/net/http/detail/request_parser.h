// Incremental request parser that adds size limits and body storage to Beast's parser. It does no I/O, so
// tests and the fuzzer can drive it from memory.
#pragma once

#include <boost/beast/http/basic_parser.hpp>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "http/server.h"

namespace queen::http::detail {

namespace beast = boost::beast;

// Padding after a body, because simdjson reads past the end.
constexpr std::size_t kBodyPaddingBytes = 64;
// Maximum allocation before any body data arrives. Content-Length is not trusted.
constexpr std::size_t kInitialBodyBytesMax = 64U << 10;

struct ParserLimits {
  std::uint64_t body_bytes_max = 0;
  std::uint32_t header_bytes_max = 0;
};

enum class ParseState : std::uint8_t { head, body, done, failed };

// Status and plain-text body of the error response.
struct ParseFailure {
  int status = 400;
  std::string text;
};

// Stores the request line and the header fields in a Request.
class HeadParser final : public beast::http::basic_parser<true> {
 public:
  HeadParser(Request& request, ParserLimits limits);
  bool expects_continue() const { return expects_continue_; }
  bool is_head_method() const { return is_head_method_; }
  bool is_http_10() const { return version_ == 10; }
  // Set if a well-formed field was refused.
  const std::optional<ParseFailure>& refusal() const { return refusal_; }

  std::shared_ptr<const LongCredential> withheld_credential;  // if set, the input lacks this value

 private:
  using verb = beast::http::verb;
  using field = beast::http::field;
  using text = beast::string_view;
  using error_code = beast::error_code;
  void on_request_impl(verb method, text method_text, text target, int version, error_code& error) override;
  void on_response_impl(int code, text reason, int version, error_code& error) override;
  void on_field_impl(field name, text name_text, text value, error_code& error) override;
  void on_trailer_field_impl(field name, text name_text, text value, error_code& error) override;
  void on_header_impl(error_code& error) override;
  void on_body_init_impl(const boost::optional<std::uint64_t>&, error_code&) override {}
  std::size_t on_body_impl(text body, error_code& error) override;
  void on_chunk_header_impl(std::uint64_t size, text extensions, error_code& error) override;
  std::size_t on_chunk_body_impl(std::uint64_t left, text body, error_code& error) override;
  void on_finish_impl(error_code&) override {}
  void store_field(field name, text name_text, text value);
  void interpret_field(field name, text name_text, text value);

  Request& request_;
  int version_ = 11;
  std::optional<ParseFailure> refusal_;
  std::string cookies_, forwarded_for_;  // the values so far, joined
  bool expects_continue_ = false;
  bool is_head_method_ = false;
};

// Parses the successive requests of one connection. Not thread-safe.
class RequestParser {
 public:
  explicit RequestParser(ParserLimits limits);
  RequestParser(const RequestParser&) = delete;
  RequestParser& operator=(const RequestParser&) = delete;

  // Discards the current request. The next feed() starts a new one, in the memory of `empty`.
  void reset(Request empty = {});
  // Returns the number of bytes consumed. Pass the remainder again when more data arrives. Consumes nothing
  // once state() is done or failed.
  std::size_t feed(std::string_view bytes);
  // Like feed(), but stops at the end of the head. Requires state() == head.
  std::size_t feed_head(std::string_view bytes);
  ParseState state() const { return state_; }

  // The request so far.
  Request& head() { return request_; }
  // The bytes of its head that were consumed. Valid until reset().
  std::size_t head_bytes() const { return head_bytes_; }
  // Applies to the current request only. Call between feed_head() and feed().
  void lower_body_limit(std::uint64_t bytes_max);
  // Use instead of feed() after feed_head() to drop the body. The state is then done if `bytes` contains all
  // of it. Returns the number of bytes consumed.
  std::size_t skip_body(std::string_view bytes);

  // To avoid a copy, read directly into body_buffer() and pass the byte count to commit_body(). The span is
  // empty if the body is chunked or absent.
  std::span<char> body_buffer();
  void commit_body(std::size_t bytes);

  // Requires state() == failed.
  const ParseFailure& failure() const { return failure_; }
  // Returns true, once per request, if the client is waiting for `100 Continue`.
  bool take_expects_continue();
  bool keep_alive() const { return head_->keep_alive(); }
  bool is_head_method() const { return head_ && head_->is_head_method(); }
  bool is_http_10() const { return head_ && head_->is_http_10(); }
  // Returns the body length if the headers determine it.
  std::optional<std::size_t> body_size() const { return body_size_; }
  // The memory that the body will occupy once more of it is read: at most twice what has arrived, or
  // kInitialBodyBytesMax.
  std::size_t body_storage_needed() const;
  // Frees the body of a request that will not be completed. No read into body_buffer() may be pending.
  void discard_body() { std::string().swap(request_.body); }
  // Moves the request out. Requires state() == done.
  Request take();

 private:
  std::size_t begin_head(std::string_view bytes);
  std::size_t feed_body(std::string_view bytes);
  std::size_t put(std::string_view bytes);
  void after_head();
  void finish();
  void fail(int status, std::string text);
  void fail(const beast::error_code& error);

  ParserLimits limits_;
  std::uint64_t body_bytes_max_;  // for the current request
  ParseState state_ = ParseState::head;
  Request request_;
  std::optional<HeadParser> head_;
  std::size_t head_bytes_ = 0;
  std::size_t body_bytes_ = 0;            // received so far
  std::optional<std::size_t> body_size_;  // known length; none when chunked
  bool continue_taken_ = false;
  ParseFailure failure_;
};

}  // namespace queen::http::detail
