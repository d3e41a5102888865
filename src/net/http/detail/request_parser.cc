#include "http/detail/request_parser.h"

#include <crc32c/crc32c.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <array>
#include <boost/beast/http/error.hpp>
#include <cstring>

#include "base/invariant.h"

namespace queen::http::detail {

namespace {

// The headers that decide who a request is from, whom it acts for, or whether a browser may send it. A proxy
// in front may check or add another occurrence than the one that is read here.
constexpr auto kSingleHeaders = std::to_array<std::string_view>(
    {"host", "authorization", "x-queen-tenant", "x-queen-act-cluster", "x-queen-cp-token", "origin",
     "referer", "sec-fetch-site", "sec-fetch-mode", "sec-fetch-dest"});

Method method_of(beast::http::verb verb) {
  switch (verb) {
    case beast::http::verb::get:
      return Method::get;
    case beast::http::verb::head:
      return Method::head;
    case beast::http::verb::post:
      return Method::post;
    case beast::http::verb::put:
      return Method::put;
    case beast::http::verb::delete_:
      return Method::del;
    default:
      return Method::other;
  }
}

// Strips the scheme and host from an absolute-form target (RFC 9112, section 3.2.2).
std::string_view origin_form(std::string_view target) {
  if (target.starts_with('/')) return target;
  const std::size_t scheme = target.find("://");
  if (scheme == std::string_view::npos) return target;
  const std::size_t start = target.find_first_of("/?", scheme + 3);
  return start == std::string_view::npos ? std::string_view("/") : target.substr(start);
}

void append_list_item(std::string& list, std::string_view separator, std::string_view item) {
  if (!list.empty()) list.append(separator);
  list.append(item);
}

// Blocks of a fixed size, without an early exit, let the compiler vectorize it.
bool is_printable_ascii(std::string_view text) {
  const auto rank = [](char c) { return static_cast<unsigned char>(c - ' '); };
  std::array<unsigned char, 16> highest{};
  for (; text.size() >= 4 * highest.size(); text.remove_prefix(4 * highest.size()))
    for (std::size_t i = 0; i < highest.size(); ++i) {
      const auto at = [&](std::size_t part) { return rank(text[part * highest.size() + i]); };
      const unsigned char front = std::max(at(0), at(1)), back = std::max(at(2), at(3)), before = highest[i];
      highest[i] = std::max(before, std::max(front, back));
    }
  for (const char c : text) highest[0] = std::max(highest[0], rank(c));
  return std::ranges::max(highest) <= rank('~');
}

constexpr std::string_view kLineEnd = "\r\n";
constexpr std::size_t kLongCredentialBytes = 1024;

// A token ends in its signature. Comparing that first, in constant time, tells a client nothing about the
// token of another.
bool first_line_is(std::string_view lines, std::string_view credential) {
  constexpr std::size_t kSecretBytes = 16;
  const std::size_t secret = credential.size() - kSecretBytes;
  return lines.size() > credential.size() && lines.substr(credential.size()).starts_with(kLineEnd) &&
         CRYPTO_memcmp(&lines[secret], &credential[secret], kSecretBytes) == 0 &&
         lines.starts_with(credential);
}

// Returns the first line, or null unless it is long and would be parsed as it stands.
std::shared_ptr<const LongCredential> intern_credential(std::string_view lines) {
  thread_local std::array<std::shared_ptr<const LongCredential>, 16> recent;
  thread_local std::size_t added = 0;
  for (const auto& known : recent)
    if (known && first_line_is(lines, known->value)) return known;
  const std::string_view value = lines.substr(0, lines.find(kLineEnd));
  if (value.size() < kLongCredentialBytes || value.size() == lines.size() || value.starts_with(' ') ||
      value.ends_with(' ') || !is_printable_ascii(value))
    return nullptr;
  return recent[added++ % recent.size()] = std::make_shared<const LongCredential>(
             LongCredential{std::string(value), crc32c::Crc32c(value.data(), value.size())});
}

struct SplitHead {
  std::string_view before;
  std::shared_ptr<const LongCredential> credential;
  std::string_view after;
};

// Splits a complete head at the value of Authorization, if that is a long credential.
std::optional<SplitHead> split_at_credential(std::string_view bytes) {
  constexpr std::string_view kName = "authorization: ";
  if (bytes.size() < kLongCredentialBytes) return std::nullopt;
  for (std::size_t at = bytes.find(kLineEnd); at != std::string_view::npos;
       at = bytes.find(kLineEnd, at + 1)) {
    const std::string_view line = bytes.substr(at + kLineEnd.size());
    if (line.starts_with(kLineEnd)) break;
    if (!beast::iequals(line.substr(0, kName.size()), kName)) continue;
    const std::size_t from = at + kLineEnd.size() + kName.size();
    auto credential = intern_credential(bytes.substr(from));
    if (!credential) break;
    const std::size_t to = from + credential->value.size(), end = bytes.find("\r\n\r\n", to);
    if (end == std::string_view::npos) break;
    if (const char next = bytes[to + kLineEnd.size()]; next == ' ' || next == '\t') break;  // it continues
    return SplitHead{bytes.substr(0, from), std::move(credential),
                     bytes.substr(to, end + 2 * kLineEnd.size() - to)};
  }
  return std::nullopt;
}

}  // namespace

HeadParser::HeadParser(Request& request, ParserLimits limits) : request_(request) {
  header_limit(limits.header_bytes_max);
  body_limit(boost::none);  // RequestParser applies the limit after the head
  eager(false);
}

void HeadParser::on_request_impl(verb method, text, text target, int version, error_code&) {
  is_head_method_ = method == verb::head;
  request_.method = method_of(method);
  version_ = version;
  const std::string_view wanted = origin_form({target.data(), target.size()});
  const std::size_t question = std::min(wanted.find('?'), wanted.size());
  request_.path.assign(wanted.substr(0, question));
  if (request_.path.empty()) request_.path = "/";
  request_.query.assign(wanted.substr(std::min(question + 1, wanted.size())));
}

void HeadParser::on_response_impl(int, text, int, error_code& error) {
  error = beast::http::error::bad_method;
}

void HeadParser::on_field_impl(field name, text name_text, text value, error_code& error) {
  store_field(name, name_text, value);
  interpret_field(name, name_text, value);
  if (refusal_) error = beast::http::error::bad_value;
}

// Headers::find() returns only the first field of a name. Where a later field could matter for security, the
// values are joined or the request is refused.
void HeadParser::store_field(field name, text name_text, text value) {
  if (name == field::cookie) return append_list_item(cookies_, "; ", value);
  if (beast::iequals(name_text, "x-forwarded-for")) return append_list_item(forwarded_for_, ", ", value);
  for (const std::string_view single : kSingleHeaders)
    if (beast::iequals(name_text, single) && request_.headers.find(single))
      refusal_ = {400, "more than one " + std::string(name_text) + " header\n"};
  if (name == field::authorization && withheld_credential)
    return request_.headers.add(std::move(withheld_credential));
  request_.headers.add(name_text, value);
}

void HeadParser::interpret_field(field name, text name_text, text value) {
  switch (name) {
    case field::transfer_encoding:
      if (version_ == 10) {
        refusal_ = {400, "malformed request: HTTP/1.0 has no Transfer-Encoding\n"};
      } else if (!beast::iequals(value, "chunked")) {
        refusal_ = {501, "transfer encoding not supported\n"};
      }
      return;
    case field::content_encoding:
      if (value.empty() || beast::iequals(value, "identity")) return;
      refusal_ = {415,
                  "Content-Encoding is not supported; send the body uncompressed, or as a binary push\n"};
      return;
    case field::authorization:
    case field::if_match:
    case field::if_none_match:
      request_.ignored_headers.emplace_back(name_text.data(), name_text.size());
      return;
    case field::expect:
      expects_continue_ = version_ >= 11 && beast::iequals(value, "100-continue");
      return;
    case field::unknown:
      if (beast::iequals(name_text, "x-queen-tenant"))
        request_.tenant_header.assign(value.data(), value.size());
      else if (beast::iequals(name_text.substr(0, 8), "x-queen-") ||
               beast::iequals(name_text, "idempotency-key"))
        request_.ignored_headers.emplace_back(name_text.data(), name_text.size());
      return;
    default:
      return;
  }
}

// Nothing in a trailer may change the request (RFC 9110, section 6.5.1). Beast has acted on these two
// already, and itself rejects those that concern framing.
void HeadParser::on_trailer_field_impl(field name, text, text, error_code& error) {
  if (name == field::connection || name == field::proxy_connection) error = beast::http::error::bad_field;
}

void HeadParser::on_header_impl(error_code&) {
  if (!cookies_.empty()) request_.headers.add("cookie", std::exchange(cookies_, {}));
  if (!forwarded_for_.empty()) request_.headers.add("x-forwarded-for", std::exchange(forwarded_for_, {}));
}

// Bodies of known length do not pass through Beast, see RequestParser::body_buffer.
std::size_t HeadParser::on_body_impl(text, error_code& error) {
  error = beast::http::error::unexpected_body;
  return 0;
}

// Beast accepts any byte in a quoted value, which RFC 9112, section 7.1.1, does not. A proxy in front that
// ends the line at a bare LF would disagree about where this request ends and the next one starts.
void HeadParser::on_chunk_header_impl(std::uint64_t, text extensions, error_code& error) {
  const auto is_control = [](unsigned char c) { return (c < ' ' && c != '\t') || c == 0x7F; };
  if (std::ranges::any_of(extensions, is_control)) error = beast::http::error::bad_chunk_extension;
}

std::size_t HeadParser::on_chunk_body_impl(std::uint64_t, text body, error_code&) {
  request_.body.append(body.data(), body.size());
  return body.size();
}

RequestParser::RequestParser(ParserLimits limits) : limits_(limits), body_bytes_max_(limits.body_bytes_max) {}

void RequestParser::reset(Request empty) {
  state_ = ParseState::head;
  request_ = std::move(empty);
  head_.reset();
  body_bytes_max_ = limits_.body_bytes_max;
  head_bytes_ = 0;
  body_bytes_ = 0;
  body_size_.reset();
  continue_taken_ = false;
}

std::size_t RequestParser::feed(std::string_view bytes) {
  std::size_t taken = 0;
  if (state_ == ParseState::head) taken = feed_head(bytes);
  if (state_ == ParseState::body) taken += feed_body(bytes.substr(taken));
  return taken;
}

std::size_t RequestParser::feed_head(std::string_view bytes) {
  std::size_t blank = 0;
  // Skip empty lines before the request line (RFC 9112, section 2.2). They count toward the header limit.
  while (!head_ && bytes.substr(blank).starts_with("\r\n")) blank += 2;
  head_bytes_ += blank;
  const std::string_view rest = bytes.substr(blank);
  std::size_t taken = 0;
  if (!rest.empty() && !(rest == "\r" && !head_)) taken = head_ ? put(rest) : begin_head(rest);
  // Beast applies its limit only to unconsumed input, so track the total here.
  head_bytes_ += taken;
  const bool done = head_ && head_->is_header_done();
  const std::size_t head_bytes = head_bytes_ + (done ? 0 : rest.size() - taken);
  if (state_ != ParseState::failed && head_bytes > limits_.header_bytes_max) {
    fail(beast::http::error::header_limit);
  }
  if (state_ == ParseState::head && done) after_head();
  return blank + taken;
}

// Beast examines a value byte by byte. For a token with 64 grants that took 5 µs, a seventh of a push.
std::size_t RequestParser::begin_head(std::string_view bytes) {
  head_.emplace(request_, limits_);
  auto split = split_at_credential(bytes.substr(0, limits_.header_bytes_max));
  if (!split) return put(bytes);
  const std::size_t withheld_bytes = split->credential->value.size();
  std::string shortened;
  shortened.reserve(split->before.size() + split->after.size());
  head_->withheld_credential = std::move(split->credential);
  const std::size_t taken = put(shortened.append(split->before).append(split->after));
  head_->withheld_credential = nullptr;
  return taken > split->before.size() ? taken + withheld_bytes : taken;
}

std::size_t RequestParser::put(std::string_view bytes) {
  beast::error_code error;
  const std::size_t taken = head_->put(boost::asio::const_buffer(bytes.data(), bytes.size()), error);
  if (error && error != beast::http::error::need_more) fail(error);
  return taken;
}

void RequestParser::after_head() {
  state_ = ParseState::body;
  if (head_->chunked()) {
    head_->eager(true);
    head_->body_limit(body_bytes_max_);
    return;
  }
  body_size_ = static_cast<std::size_t>(head_->content_length().value_or(0));
  if (*body_size_ == 0) finish();
}

void RequestParser::lower_body_limit(std::uint64_t bytes_max) {
  body_bytes_max_ = std::min(body_bytes_max_, bytes_max);
  head_->body_limit(body_bytes_max_);
}

std::size_t RequestParser::skip_body(std::string_view bytes) {
  if (!body_size_) {
    // Only parsing the chunks finds their end.
    const std::size_t taken = feed_body(bytes);
    discard_body();
    return taken;
  }
  if (*body_size_ > bytes.size()) return 0;
  state_ = ParseState::done;
  return *body_size_;
}

std::size_t RequestParser::feed_body(std::string_view bytes) {
  if (!body_size_) {
    const std::size_t taken = bytes.empty() ? 0 : put(bytes);
    if (state_ == ParseState::body && head_->is_done()) finish();
    if (state_ == ParseState::body && bytes.size() - taken >= limits_.header_bytes_max) {
      fail(400, "chunk header too long\n");
    }
    return taken;
  }
  if (*body_size_ > body_bytes_max_) return fail(beast::http::error::body_limit), 0;
  std::size_t taken = 0;
  while (state_ == ParseState::body && taken < bytes.size()) {
    const std::span<char> space = body_buffer();
    const std::size_t piece = std::min(space.size(), bytes.size() - taken);
    std::memcpy(space.data(), bytes.data() + taken, piece);
    commit_body(piece);
    taken += piece;
  }
  return taken;
}

std::size_t RequestParser::body_storage_needed() const {
  const std::size_t stored = request_.body.size();
  if (!body_size_ || body_bytes_ < stored) return stored;
  return std::min(*body_size_, std::max(kInitialBodyBytesMax, 2 * body_bytes_));
}

std::span<char> RequestParser::body_buffer() {
  if (state_ != ParseState::body || !body_size_) return {};
  std::string& body = request_.body;
  if (body.size() == body_bytes_) {
    const std::size_t size = body_storage_needed();
    body.reserve(size + kBodyPaddingBytes);
    body.resize(size);
  }
  return std::span(body).subspan(body_bytes_);
}

void RequestParser::commit_body(std::size_t bytes) {
  body_bytes_ += bytes;
  INVARIANT(body_bytes_ <= request_.body.size(), "body overrun: {} of {}", body_bytes_, request_.body.size());
  if (body_bytes_ == *body_size_) finish();
}

void RequestParser::finish() {
  request_.body.reserve(request_.body.size() + kBodyPaddingBytes);
  state_ = ParseState::done;
}

bool RequestParser::take_expects_continue() {
  if (state_ != ParseState::body || continue_taken_ || !head_->expects_continue()) return false;
  continue_taken_ = true;
  return true;
}

Request RequestParser::take() {
  INVARIANT(state_ == ParseState::done, "request taken in state {}", static_cast<int>(state_));
  return std::move(request_);
}

void RequestParser::fail(int status, std::string text) {
  state_ = ParseState::failed;
  discard_body();
  failure_ = {status, std::move(text)};
}

void RequestParser::fail(const beast::error_code& error) {
  if (error == beast::http::error::header_limit) {
    fail(431, "request head larger than " + std::to_string(limits_.header_bytes_max) + " bytes\n");
  } else if (error == beast::http::error::body_limit) {
    fail(413, "request body larger than " + std::to_string(body_bytes_max_) + " bytes\n");
  } else if (head_ && head_->refusal()) {
    fail(head_->refusal()->status, head_->refusal()->text);
  } else {
    fail(400, "malformed request: " + error.message() + "\n");
  }
}

}  // namespace queen::http::detail
