#include "wire/content.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory_resource>

#include "base/time_units.h"

namespace queen::wire {
namespace {

template <class... Args>
RequestError bad_content(fmt::format_string<Args...> format, Args&&... args) {
  return {ErrorCode::bad_request, fmt::format(format, std::forward<Args>(args)...)};
}

// Reads the pair of fields `name` and `nameBase64`. Returns nullopt if both are null.
RequestResult<std::optional<Bytes>> text_or_base64(std::string_view name, const JsonValue& text,
                                                   const JsonValue& encoded) {
  if (encoded.is_null()) {
    auto bytes = string_of(text);
    if (!bytes && !text.is_null()) return bad_content("{} must be a string", name);
    return bytes;
  }
  if (!text.is_null()) return bad_content("{0} and {0}Base64 are both set; send one of them", name);
  auto bytes = string_of(encoded);
  if (bytes) bytes = base64_decode(*bytes);
  if (!bytes) return bad_content("{}Base64 must be a string of padded base64", name);
  return bytes;
}

RequestError too_many_headers() {
  return bad_content("headers has more than {} entries; move some into the payload", kMessageHeadersMax);
}

class HeadersReader {
 public:
  explicit HeadersReader(std::string_view field_name) : field_(field_name) {}

  RequestResult<Bytes> read(const JsonValue& json) {
    JsonScanner scanner(json.text);
    if (json.kind == JsonKind::array) {
      for (scanner.enter_array(); scanner.next_element();)
        if (auto error = read_element(scanner)) return *std::move(error);
    } else if (json.kind == JsonKind::object) {
      scanner.enter_object();
      for (JsonValue name, value; scanner.next_field(name) && scanner.value(value);)
        if (auto error = add(name, value, {})) return *std::move(error);
    } else if (!json.is_null()) {
      return bad_content("headers must be an object of strings, or an array of objects with name and value");
    }
    return std::move(encoded_);
  }

 private:
  std::optional<RequestError> read_element(JsonScanner& scanner) {
    JsonValue name, text, encoded;
    bool valid = scanner.enter_object();
    for (JsonValue key; valid && scanner.next_field(key);) {
      const auto which = string_of(key);
      valid = (which == "name" && scanner.value(name)) || (which == "value" && scanner.value(text)) ||
              (which == "valueBase64" && scanner.value(encoded));
    }
    if (valid) return add(name, text, encoded);
    return bad_content("{}[{}] must be an object with only name, and value or valueBase64", field_, index_);
  }

  std::optional<RequestError> add(const JsonValue& named, const JsonValue& text, const JsonValue& encoded) {
    const auto name = string_of(named);
    if (!name || !is_utf8(*name)) return bad_content("{}[{}].name must be a string", field_, index_);
    const auto value = text_or_base64("value", text, encoded);
    if (!value) return bad_content("{}[{}].{}", field_, index_, value.error().error);
    if (++index_ > kMessageHeadersMax + 1) return too_many_headers();  // check_limits() is exact
    append_header(encoded_, {*name, *value});
    return std::nullopt;
  }

  std::string_view field_;
  Bytes encoded_;
  std::size_t index_ = 0;
};

// Returns a negative number if `json` is invalid.
std::int64_t timestamp_ms_of(const JsonValue& json) {
  if (json.kind == JsonKind::number) return integral_of(json).value_or(-1);
  Instant instant;
  return instant.read(json) && instant.us >= 0 ? instant.us / kMsUs : -1;
}

// Small binary integers are valid UTF-8 too, and would take six bytes of JSON for each of theirs.
bool is_plain_text(BytesView bytes) {
  const auto is_control = [](char c) {
    return static_cast<unsigned char>(c) < ' ' && c != '\t' && c != '\n' && c != '\r';
  };
  return std::ranges::none_of(bytes, is_control) && is_utf8(bytes);
}

TextHeaders text_headers(const MessageHeaders& headers) {
  std::array<std::byte, 1024> buffer;
  std::pmr::monotonic_buffer_resource memory(buffer.data(), buffer.size());
  std::pmr::map<std::string_view, std::size_t> positions(&memory);
  TextHeaders out;
  for (const auto [name, value] : headers) {
    if (!value || !is_plain_text(*value)) continue;
    const auto [position, is_new] = positions.try_emplace(name, out.size());
    if (is_new)
      out.emplace_back(name, *value);
    else
      out[position->second].second = *value;
  }
  return out;
}

std::vector<HeaderFields> all_headers(const MessageHeaders& headers) {
  std::vector<HeaderFields> all;
  for (const MessageHeader header : headers) {
    all.push_back({header.name});
    if (header.value && !is_plain_text(*header.value))
      all.back().value_base64 = Base64View{*header.value};
    else
      all.back().value.emplace(header.value);
  }
  return all;
}

// Returns true if `object` is the `headers` of a response that has `list`, in any order.
bool is_summary_of(const MessageHeaders& object, const MessageHeaders& list) {
  TextHeaders given = text_headers(object), expected = text_headers(list);
  std::ranges::sort(given);
  std::ranges::sort(expected);
  return given == expected && std::ssize(given) == std::ranges::distance(object);
}

// A client that returns a message sends both fields. If they differ it has changed one of them, and to prefer
// either could drop that change.
RequestResult<Bytes> read_headers(const JsonValue& headers, const JsonValue& list) {
  auto given = HeadersReader("headers").read(headers);
  if (!given || list.is_null()) return given;
  if (list.kind != JsonKind::array) return bad_content("headerList must be an array");
  auto all = HeadersReader("headerList").read(list);
  if (!all || headers.is_null() || is_summary_of({*given}, {*all})) return all;
  return bad_content("headers differs from the text values of headerList; send only one of them");
}

struct StoredContentFields {
  Omitted<Base64View> payload_base64{};
  Omitted<std::string_view> key{};
  Omitted<Base64View> key_base64{};
  Omitted<std::vector<HeaderFields>> headers{};
  Omitted<std::int64_t> timestamp{};
};
BOOST_DESCRIBE_STRUCT(StoredContentFields, (), (payload_base64, key, key_base64, headers, timestamp))

template <class Fields>
Fields fields_without_headers(const MessageContent& content) {
  Fields out{.timestamp = content.timestamp_ms};
  if (content.binary) out.payload_base64 = Base64View{content.value};
  if (content.key && is_plain_text(*content.key))
    out.key = *content.key;
  else if (content.key)
    out.key_base64 = Base64View{*content.key};
  return out;
}

// At least one of the fields must be present.
template <class Fields>
void append_fields(std::string& out, const Fields& fields) {
  const std::size_t brace = out.size();
  JsonWriter writer(out);
  write(writer, fields);
  out[brace] = ',';
  out.pop_back();
}

}  // namespace

std::optional<RequestError> check_limits(const MessageContent& content) {
  if (const std::size_t size = content.key.value_or("").size(); size > kMessageKeyBytesMax)
    return bad_content("key has {} bytes; shorten it to at most {}", size, kMessageKeyBytesMax);
  std::size_t count = 0, bytes = 0;
  bool exempted = false;
  for (const auto [name, value] : content.headers) {
    const std::size_t size = value.value_or("").size();
    // A replay adds its header beyond the limits, and it must be possible to push that copy again.
    if (name == kReplayHeader && size <= kMessageHeaderBytesMax && !std::exchange(exempted, true)) continue;
    if (++count > kMessageHeadersMax) return too_many_headers();
    bytes += name.size() + size;
  }
  if (bytes <= kMessageHeaderBytesMax) return std::nullopt;
  return bad_content("headers has more than {} bytes of names and values; move some into the payload",
                     kMessageHeaderBytesMax);
}

RequestResult<Bytes> MetadataInput::encode_with(MessageContent content) const {
  const auto key_bytes = text_or_base64("key", key, key_base64);
  if (!key_bytes) return key_bytes.error();
  content.key = *key_bytes;
  const auto encoded = read_headers(headers, header_list);
  if (!encoded) return encoded.error();
  content.headers.encoded = *encoded;
  if (!timestamp.is_null()) {
    const std::int64_t ms = timestamp_ms_of(timestamp);
    if (ms < 0 || ms > kMessageTimestampMsMax)
      return bad_content("timestamp must be whole epoch milliseconds within 0..{}, or an ISO 8601 instant",
                         kMessageTimestampMsMax);
    content.timestamp_ms = ms;
  }
  if (auto error = check_limits(content)) return *std::move(error);
  return content.encode();
}

ContentInput ContentInput::of(const JsonFields& fields) {
  ContentInput out;
  fields.each_name([&](std::string_view name) {
    if (JsonValue* member = out.find(name); member && member->text.empty()) *member = *fields.find(name);
  });
  return out;
}

JsonValue* ContentInput::find(std::string_view name) {
  if (name == "key") return &key;
  if (name == "keyBase64") return &key_base64;
  if (name == "headers") return &headers;
  if (name == "headerList") return &header_list;
  if (name == "timestamp") return &timestamp;
  return name == "payloadBase64" ? &payload_base64 : nullptr;
}

bool ContentInput::empty() const {
  return key.is_null() && key_base64.is_null() && headers.is_null() && header_list.is_null() &&
         timestamp.is_null() && payload_base64.is_null();
}

RequestResult<Bytes> ContentInput::encode(std::string_view json) const {
  if (json == "null") json = {};
  if (payload_base64.is_null()) return encode_with({.value = json});
  if (!json.empty()) return bad_content("payload and payloadBase64 are both set; send one of them");
  const auto bytes = text_or_base64("payload", {}, payload_base64);
  if (!bytes) return bytes.error();
  return encode_with({.value = **bytes, .binary = true});
}

ContentFields ContentFields::of(const MessageContent& content) {
  auto out = fields_without_headers<ContentFields>(content);
  if (content.headers.empty()) return out;
  const TextHeaders& text = out.headers.emplace(text_headers(content.headers));
  if (std::ssize(text) != std::ranges::distance(content.headers))
    out.header_list.emplace(all_headers(content.headers));
  return out;
}

std::optional<std::string_view> shown_header(const MessageHeaders& headers, std::string_view name) {
  std::optional<std::string_view> shown;
  for (const MessageHeader header : headers)
    if (header.name == name && header.value && is_plain_text(*header.value)) shown = header.value;
  return shown;
}

void append_response_fields(std::string& out, const MessageContent& content) {
  if (content.is_extended()) append_fields(out, ContentFields::of(content));
}

void append_content_fields(std::string& out, const MessageContent& content) {
  if (!content.is_extended()) return;
  auto fields = fields_without_headers<StoredContentFields>(content);
  if (!content.headers.empty()) fields.headers.emplace(all_headers(content.headers));
  append_fields(out, fields);
}

}  // namespace queen::wire
