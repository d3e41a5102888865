#include "sink/decoding/value_decoder.h"

#include <algorithm>

#include "base/message_content.h"
#include "sink/model/records.h"

namespace queen::sink {

void SchemaIdCounts::add(schema::SchemaId id) {
  constexpr std::size_t kIdsMax = 1 << 18;
  ++(*this)[id];
  if (size() > kIdsMax) erase(std::prev(end()));
}

std::string_view ValueDecoder::decode(const lake::Record& record, std::uint64_t object_bytes) {
  // Bytes of decoded JSON allowed per byte of a record. In Avro, one byte can stand for a long name and
  // `null`.
  constexpr std::uint64_t kCreditPerByte = 64;
  constexpr std::uint64_t kFieldCreditMax = 32 << 10;
  wasted_bytes_ = 0;
  const std::uint64_t weight =
      weight_of(record.partition, {.transaction_id = record.transaction_id, .payload = record.payload});
  weight_ += weight;
  credit_ += kCreditPerByte * weight;

  const MessageContent content = MessageContent::of(record.payload);
  if (!content.binary) return {};
  const auto id = schema::framed_id(content.value);
  const auto found = id ? schemas_.find(*id) : schemas_.end();
  if (id && found == schemas_.end()) unknown_ids_.add(*id);

  json_.clear();
  if (found != schemas_.end() && found->second.decoder) {
    credit_ += std::min<std::uint64_t>(found->second.decoder->field_bytes(), kFieldCreditMax);
    // A binary value may normally expand to much larger JSON (up to `credit_` bytes), on the assumption that
    // it compresses well. If the Parquet object has grown too large nevertheless, the JSON is limited to a
    // small multiple of the record's size.
    const bool swollen = object_bytes > kDecodedObjectGrowth * weight_ + json_bytes_max_;
    const auto bytes_max =
        std::min<std::uint64_t>({json_bytes_max_, swollen ? (kDecodedObjectGrowth - 1) * weight : credit_,
                                 schema::kJsonBytesBase + schema::kJsonBytesPerByte * content.value.size()});
    const bool ok = found->second.decoder->decode(content.value, json_, bytes_max) == schema::Decoded::ok;
    if (!ok) wasted_bytes_ = bytes_max;
    credit_ -= ok ? std::min<std::uint64_t>(json_.size(), bytes_max) : bytes_max;
  }
  if (json_.empty()) ++undecoded_;
  return json_;
}

}  // namespace queen::sink
