#include "request/names.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "config/user_text.h"
#include "wire/client_forms.h"

namespace queen::request {
namespace {

std::size_t key_bytes(std::string_view name) {
  return name.size() + static_cast<std::size_t>(std::count(name.begin(), name.end(), '\0'));
}

bool may_be_too_deep(std::string_view json) {
  std::size_t containers = 0;
  for (const char bracket : {'{', '['})
    for (std::size_t at = json.find(bracket); at != json.npos; at = json.find(bracket, at + 1))
      if (++containers > kNestingMax) return true;
  return false;
}

// `json` need not be valid.
bool is_too_deep(std::string_view json) {
  std::size_t depth = 0;
  bool in_string = false;
  for (std::size_t at = 0; at < json.size() && depth <= kNestingMax; ++at) {
    const char c = json[at];
    if (in_string && c == '\\')
      ++at;
    else if (c == '"')
      in_string = !in_string;
    else if (!in_string && (c == '{' || c == '['))
      ++depth;
    else if (!in_string && (c == '}' || c == ']') && depth > 0)
      --depth;
  }
  return depth > kNestingMax;
}

}  // namespace

bool names_fit(std::string_view tenant, std::string_view queue, std::string_view partition,
               std::string_view group) {
  const std::size_t group_bytes = group == machine::kQueueMode ? 0 : key_bytes(group);
  return tenant.size() + key_bytes(queue) + std::max(key_bytes(partition), group_bytes) <= kNameBudgetBytes;
}

RequestError name_too_long() {
  return {ErrorCode::name_too_long,
          "tenant, queue and the longer of partition and group exceed 447 bytes together"};
}

std::string quoted_excerpt(std::string_view text) {
  constexpr std::size_t kExcerptBytes = 64;
  return "'" + to_valid_utf8(text.substr(0, kExcerptBytes)) + (text.size() > kExcerptBytes ? "...'" : "'");
}

void remove_byte_order_mark(std::string& body) {
  constexpr std::string_view kMark = "\xef\xbb\xbf";
  if (body.starts_with(kMark)) body.erase(0, kMark.size());
}

std::optional<RequestError> check_is_text(std::string_view body) {
  if (const auto fault = config::binary_format_fault(body))
    return RequestError{ErrorCode::bad_body, fmt::format("the body {}", *fault)};
  if (is_utf8(body)) return std::nullopt;

  if (const auto mark = config::byte_order_mark_of(body); mark && std::string_view(mark->encoding) != "UTF-8")
    return RequestError{ErrorCode::bad_body,
                        fmt::format("the body is {}; convert it to UTF-8", mark->encoding)};
  return RequestError{ErrorCode::bad_body, "the body is not UTF-8"};
}

RequestResult<JsonValue> body_value(std::string_view body) {
  if (auto error = check_is_text(body)) return *std::move(error);
  JsonScanner scanner(body);
  JsonValue value;
  const bool has_value = scanner.value(value);
  if (has_value && scanner.peek() == '{')
    return RequestError{ErrorCode::bad_body, "the body has several JSON values; send one"};
  if (has_value && scanner.done()) return value;
  if (is_too_deep(body))
    return RequestError{ErrorCode::bad_body,
                        fmt::format("the body is nested deeper than {} levels", kNestingMax)};
  return RequestError{ErrorCode::bad_body, "the body is not JSON"};
}

RequestResult<JsonFields> body_fields(std::string_view body) {
  JsonFields fields;
  JsonScanner scanner(body);
  const bool is_object = is_utf8(body) && fields.read(scanner) && scanner.done();
  // The scanner has limited the depth of each field, but the limit includes the object.
  if (is_object && !may_be_too_deep(body)) return fields;
  const auto value = body_value(body);
  if (!value) return value.error();
  if (wire::is_empty_array(*value)) return JsonFields();
  if (!is_object) return RequestError{ErrorCode::bad_body, "the body must be an object"};
  return fields;
}

std::optional<machine::Subscription::Mode> subscription_mode(std::string_view text,
                                                             machine::Subscription::Mode fallback) {
  const std::string word = lower_ascii(trim(text));
  if (word.empty()) return fallback;
  if (word == "new" || word == "new-only" || word == "new_only" || word == "newonly")
    return machine::Subscription::Mode::fresh;
  if (word == "all" || word == "from_beginning" || word == "earliest")
    return machine::Subscription::Mode::all;
  return std::nullopt;
}

}  // namespace queen::request
