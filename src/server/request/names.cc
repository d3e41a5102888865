#include "request/names.h"

#include <algorithm>

#include "base/text.h"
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

RequestResult<JsonValue> body_value(std::string_view body) {
  if (!is_utf8(body)) return RequestError{ErrorCode::bad_body, "the body is not UTF-8"};
  JsonScanner scanner(body);
  JsonValue value;
  if (!scanner.value(value) || !scanner.done())
    return RequestError{ErrorCode::bad_body, "the body is not JSON, or nested deeper than 1024"};
  return value;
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
