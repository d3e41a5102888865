// The JSON form of a message's content: docs/guides/message-content.md. A request accepts what a response
// has. All functions are thread-safe.
#pragma once

#include "base/message_content.h"
#include "wire/json.h"

namespace queen::wire {

// Checks the size of the key and the headers. Errors: bad_request, naming the field and the limit.
std::optional<RequestError> check_limits(const MessageContent& content);

// A scalar, so that the names in its object form are not taken for unknown fields.
struct HeadersInput : JsonValue {
  static constexpr std::string_view kSchema =
      R"("type":["object","array"],"additionalProperties":{"type":["string","null"]},)"
      R"("items":{"type":"object","required":["name"],"properties":{"name":{"type":"string"},)"
      R"("value":{"type":["string","null"]},"valueBase64":{"type":"string","contentEncoding":"base64"}}})";
  static constexpr std::string_view kExpected = "an object or an array";
  bool read(const JsonValue& json) {
    JsonValue::operator=(json);
    return true;
  }
};

struct HeaderListInput : HeadersInput {
  static constexpr std::string_view kSchema =
      R"("type":"array","items":{"type":"object","required":["name"],"properties":{"name":{"type":"string"},)"
      R"("value":{"type":["string","null"]},"valueBase64":{"type":"string","contentEncoding":"base64"}}})";
};

// The fields that accompany a value, not validated yet. A null is an absent field. Borrows the input.
struct MetadataInput {
  Deferred<std::string> key{}, key_base64{};
  HeadersInput headers{};
  HeaderListInput header_list{};
  Deferred<std::variant<std::int64_t, Instant>> timestamp{};
  static constexpr std::array kFields{
      field("key", "At most 65,536 bytes. It does not select the partition."),
      field("key_base64", "Instead of key, for any bytes."),
      field("headers",
            "An object of strings, or an array like headerList. At most 256, with 65,536 bytes in all."),
      field("header_list",
            "All headers, in order. If `headers` is also set, it must be the object that a response has "
            "beside this list."),
      field("timestamp", "The producer's time: an ISO 8601 instant, or the time since the epoch.")
          .range(0, kMessageTimestampMsMax)
          .in_milliseconds()};

  // Returns the payload of `content`'s value with these fields. Errors: bad_request, naming the field.
  RequestResult<Bytes> encode_with(MessageContent content) const;
};
BOOST_DESCRIBE_STRUCT(MetadataInput, (), (key, key_base64, headers, header_list, timestamp))

// All fields of a message's content but its JSON value, whose name differs between routes.
struct ContentInput : MetadataInput {
  Deferred<std::string> payload_base64{};
  static constexpr std::array kFields{field("payload_base64", "Instead of payload, for any bytes.")};

  static ContentInput of(const JsonFields& fields);
  // Returns the member that has this name in JSON, or null.
  JsonValue* find(std::string_view name);
  bool empty() const;
  // Returns the payload. `json` is the text of the JSON value, and may be empty for null. Errors: as above.
  RequestResult<Bytes> encode(std::string_view json) const;
};
BOOST_DESCRIBE_STRUCT(ContentInput, (MetadataInput), (payload_base64))

struct Base64View {
  static constexpr std::string_view kSchema = R"("type":"string","contentEncoding":"base64")";
  void write(JsonWriter& out) const { out.text(base64(bytes)); }
  BytesView bytes;
};

struct HeaderFields {
  std::string_view name;
  Omitted<std::optional<std::string_view>> value{};
  Omitted<Base64View> value_base64{};
};
BOOST_DESCRIBE_STRUCT(HeaderFields, (), (name, value, value_base64))

// The last text value of each name, in the order of their first text values.
using TextHeaders = std::vector<std::pair<std::string_view, std::string_view>>;

// What a response has beside MessageContent::json(): no field unless the content is extended. Include it with
// field(...).flatten(). Borrows the bytes of the content.
struct ContentFields {
  Omitted<Base64View> payload_base64{};
  Omitted<std::string_view> key{};
  Omitted<Base64View> key_base64{};
  Omitted<TextHeaders> headers{};
  Omitted<std::vector<HeaderFields>> header_list{};
  Omitted<std::int64_t> timestamp{};
  static constexpr std::array kFields{
      field("payload_base64", "A binary value. The JSON value is then null."),
      field("key_base64", "Instead of key, if that is not text."),
      field("headers", "The last text value of each name."),
      field("header_list",
            "All headers, in order. Present only if a name repeats, or a value is binary or null."),
      field("timestamp", "The producer's time, in epoch milliseconds.")};

  static ContentFields of(const MessageContent& content);
};
BOOST_DESCRIBE_STRUCT(ContentFields, (), (payload_base64, key, key_base64, headers, header_list, timestamp))

// Appends the ContentFields, each after a comma, to an object that is written by hand.
void append_response_fields(std::string& out, const MessageContent& content);

// The same, but `headers` is the complete array and there is no `headerList`. Every release accepts this form
// in a request. JSONL objects in the lake contain these bytes, so a change needs a new writer generation.
void append_content_fields(std::string& out, const MessageContent& content);

// Returns the value that the field `headers` of a response has for `name`: the last that is text.
std::optional<std::string_view> shown_header(const MessageHeaders& headers, std::string_view name);

}  // namespace queen::wire
