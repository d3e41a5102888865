#include "iceberg/avro/avro_file.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "iceberg/avro/bridge/bridge.h"

namespace queen::iceberg {
namespace {

// Holds a full manifest with the most typed columns and the longest bounds.
constexpr std::size_t kDecodedBytesMax = 64 << 20;

class BridgeResult {
 public:
  explicit BridgeResult(AvroOutput output) : output_(output) {}
  BridgeResult(const BridgeResult&) = delete;
  BridgeResult& operator=(const BridgeResult&) = delete;
  ~BridgeResult() { queen_avro_free(output_); }

  bool ok() const { return output_.ok; }
  BytesView bytes() const { return {output_.data, output_.size}; }
  // The library's messages may quote a whole value.
  std::string_view message() const { return bytes().substr(0, 200); }

 private:
  AvroOutput output_;
};

AvroInput input_of(BytesView bytes) {
  return {bytes.data(), bytes.size()};
}

}  // namespace

std::string avro_field(std::string_view name, int id, std::string_view type) {
  return fmt::format(R"({{"name":"{}","field-id":{},"type":{}}})", name, id, type);
}

std::string avro_optional(std::string_view name, int id, std::string_view type) {
  return fmt::format(R"({{"name":"{}","field-id":{},"type":["null",{}],"default":null}})", name, id, type);
}

std::string avro_record(std::string_view name, std::initializer_list<std::string> fields) {
  return fmt::format(R"({{"type":"record","name":"{}","fields":[{}]}})", name, fmt::join(fields, ","));
}

Result<Bytes> encode_avro(std::string_view header, std::string_view records) {
  const BridgeResult result(queen_avro_encode(input_of(header), input_of(records)));
  if (!result.ok()) return Error{Errc::invalid, "cannot encode Avro: " + to_valid_utf8(result.message())};
  return Bytes(result.bytes());
}

Status decode_avro(BytesView file, const std::function<Status(std::string_view record)>& read) {
  const BridgeResult result(queen_avro_decode(input_of(file), kDecodedBytesMax));
  if (!result.ok()) return Error{Errc::corrupt, "cannot decode Avro: " + to_valid_utf8(result.message())};
  for (BytesView rest = result.bytes(); !rest.empty();) {
    const std::size_t line_bytes = std::min(rest.find('\n'), rest.size() - 1) + 1;
    if (Status status = read(rest.substr(0, line_bytes)); !status) return status;
    rest.remove_prefix(line_bytes);
  }
  return {};
}

}  // namespace queen::iceberg
