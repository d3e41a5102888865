// Shows values that were written with a schema registry as JSON, beside their bytes
// (docs/guides/message-content.md, "Values with a schema").
#pragma once

#include "api/route.h"
#include "base/time_units.h"

namespace queen::api {

BOOST_DEFINE_FIXED_ENUM_CLASS(DecodeError, std::uint8_t, unknown_schema, damaged, too_large, page_full)

struct DecodedJson {
  static constexpr std::string_view kSchema =
      R"("type":["object","array","string","number","boolean","null"])";
  void write(JsonWriter& out) const { out.raw(text); }
  std::string text;
};

// Both are absent unless the queue is decoded and the value names a schema. Include it with flatten().
struct DecodedFields {
  Omitted<DecodedJson> decoded{};
  Omitted<DecodeError> decode_error{};
  static constexpr std::array kFields{
      field("decoded",
            "The JSON form of payloadBase64, if the sink decodes this queue with a schema registry."),
      field("decode_error", "Why a value that names a schema has no `decoded`.")};
};
BOOST_DESCRIBE_STRUCT(DecodedFields, (), (decoded, decode_error))

// Thread-safe.
class ValueDecoder {
 public:
  // The limit on the size of a value, and on that of its JSON. It bounds the time of one call.
  static constexpr std::size_t kBytesMax = 1 << 20;

  virtual ~ValueDecoder() = default;
  // Decodes a binary value. It may read the store and compile a schema, so do not call it on an HTTP thread
  // or with a view of the store. It never waits for a registry.
  virtual DecodedFields decode(const Request& request, const std::string& queue, BytesView value) const = 0;
  // Returns whether decode() would set a field. It is cheap.
  virtual bool applies(const Request& request, const std::string& queue, BytesView value) const = 0;
};

// Decodes the values of one response, until they have taken its bytes or its processor time.
class PageDecoder {
 public:
  explicit PageDecoder(const Request& request) : request_(request) {}

  std::uint64_t bytes() const { return bytes_; }
  // False before the first value.
  bool is_full() const { return bytes_ > bytes_max_ || cpu_us_ > kCpuUsMax; }

  // See ValueDecoder::decode().
  DecodedFields decode(const std::string& queue, const MessageContent& content) {
    const ValueDecoder* decoder = request_.settings().decoder.get();
    if (decoder == nullptr || !content.binary || !decoder->applies(request_, queue, content.value)) return {};
    if (is_full()) return {.decode_error = DecodeError::page_full};
    Clock& clock = request_.context->clock;
    const std::int64_t start_us = clock.thread_cpu_us();
    DecodedFields out = decoder->decode(request_, queue, content.value);
    cpu_us_ += clock.thread_cpu_us() - start_us;
    if (out.decoded) bytes_ += out.decoded->text.size();
    return out;
  }

 private:
  static constexpr std::uint64_t kPageBytesMax = 8 << 20;
  static constexpr std::int64_t kCpuUsMax = 250 * kMsUs;

  const Request& request_;
  const std::uint64_t bytes_max_ = std::min(kPageBytesMax, request_.settings().responses->allowance());
  std::uint64_t bytes_ = 0;
  std::int64_t cpu_us_ = 0;
};

}  // namespace queen::api
