#include "iceberg/avro/avro_file.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "base/varint.h"
#include "compression/decompress.h"
#include "iceberg/avro/bridge/bridge.h"

namespace queen::iceberg {
namespace {

// Holds a full manifest with the most typed columns and the longest bounds.
constexpr std::size_t kDecodedBytesMax = 64 << 20;
constexpr std::size_t kBlockBytesMax = 4 << 20;
constexpr std::size_t kBlocksMax = 16'384;  // some writers give each record a block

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

std::int64_t take_long(ByteReader& in) {
  const std::uint64_t bits = take_varint(in);
  return static_cast<std::int64_t>(bits >> 1 ^ -(bits & 1));
}

BytesView take_string(ByteReader& in) {
  return in.take(static_cast<std::size_t>(take_long(in)));
}

void append_string(Bytes& to, BytesView text) {
  append_varint(to, 2 * text.size());
  to += text;
}

// Returns the same file with the codec `null`, because the library's decoder limits only the size of each
// block. Errors: corrupt, full.
Result<Bytes> without_compression(BytesView file) {
  constexpr BytesView kAvroMagic = "Obj\x01";
  constexpr std::size_t kSchemaBytesMax = 64 << 10, kMarkerBytes = 16;
  ByteReader in(file);
  if (in.take(kAvroMagic.size()) != kAvroMagic) in.fail();
  BytesView schema, codec = "null";
  for (std::int64_t count = take_long(in); count != 0 && in.ok(); count = take_long(in)) {
    if (count < 0) take_long(in);  // the size of the entries
    for (; count != 0 && in.ok(); count += count < 0 ? 1 : -1) {
      const BytesView key = take_string(in), value = take_string(in);
      if (key == "avro.schema") schema = value;
      if (key == "avro.codec") codec = value;
    }
  }
  const BytesView marker = in.take(kMarkerBytes);
  if (!in.ok()) return Error{Errc::corrupt, "the header is damaged"};
  if (codec != "null" && codec != "deflate") return Error{Errc::corrupt, "the codec must be null or deflate"};
  if (schema.size() > kSchemaBytesMax)
    return Error{Errc::corrupt,
                 fmt::format("the schema has {} bytes; the limit is {}", schema.size(), kSchemaBytesMax)};

  Bytes out(kAvroMagic);
  append_varint(out, 2);  // one entry
  append_string(out, "avro.schema");
  append_string(out, schema);
  append_varint(out, 0);
  out += marker;
  compression::Decompressor decompressor;
  for (std::size_t blocks = 1; !in.done(); ++blocks) {
    const std::uint64_t count = take_varint(in);
    const BytesView stored = take_string(in);
    if (in.take(kMarkerBytes) != marker) return Error{Errc::corrupt, "a block is damaged"};
    if (blocks > kBlocksMax) return Error{Errc::corrupt, fmt::format("more than {} blocks", kBlocksMax)};
    const auto block = codec == "null"
                           ? Result<Bytes>(Bytes(stored))
                           : decompressor.decompress(compression::Format::deflate, stored,
                                                     {.output_bytes = kBlockBytesMax, .one_frame = true});
    if (!block) return block.error();
    if (out.size() + block->size() > kDecodedBytesMax)
      return Error{Errc::full, fmt::format("the blocks exceed {} bytes", kDecodedBytesMax)};
    append_varint(out, count);
    append_string(out, *block);
    out += marker;
  }
  return out;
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
  const auto plain = without_compression(file);
  if (!plain) return Error{Errc::corrupt, "cannot decode Avro: " + plain.error().what};
  const BridgeResult result(queen_avro_decode(input_of(*plain), kDecodedBytesMax));
  if (!result.ok()) return Error{Errc::corrupt, "cannot decode Avro: " + to_valid_utf8(result.message())};
  for (BytesView rest = result.bytes(); !rest.empty();) {
    const std::size_t line_bytes = std::min(rest.find('\n'), rest.size() - 1) + 1;
    if (Status status = read(rest.substr(0, line_bytes)); !status) return status;
    rest.remove_prefix(line_bytes);
  }
  return {};
}

}  // namespace queen::iceberg
