#include "sink/format/checkpoint.h"

#include <fmt/format.h>
#include <zstd.h>

#include <algorithm>
#include <memory>

#include "base/invariant.h"
#include "base/text.h"
#include "json/field_reader.h"
#include "sink/format/json_limit.h"

namespace queen::sink {
namespace {

constexpr int kLevel = 3;

struct FreeDctx {
  void operator()(ZSTD_DCtx* context) const { ZSTD_freeDCtx(context); }
};

Error corrupt_checkpoint(std::string_view why) {
  return Error{Errc::corrupt, fmt::format("the checkpoint {}", why)};
}

// Decompresses exactly one frame. The size in its header is untrusted, so the output grows incrementally up
// to `bytes_max`.
Result<Bytes> decompress_frame(BytesView object, std::uint64_t bytes_max) {
  const std::unique_ptr<ZSTD_DCtx, FreeDctx> context(ZSTD_createDCtx());
  Bytes text;
  Bytes piece(ZSTD_DStreamOutSize(), '\0');
  ZSTD_inBuffer in{object.data(), object.size(), 0};
  std::size_t left = 1;
  while (left != 0) {
    ZSTD_outBuffer out{piece.data(), piece.size(), 0};
    const std::size_t before = in.pos;
    left = ZSTD_decompressStream(context.get(), &out, &in);
    if (ZSTD_isError(left) != 0) return corrupt_checkpoint("is not a valid zstd frame");
    if (text.size() + out.pos > bytes_max)
      return corrupt_checkpoint(fmt::format("exceeds {} bytes when decompressed", bytes_max));
    text.append(piece.data(), out.pos);
    if (left != 0 && out.pos == 0 && in.pos == before) return corrupt_checkpoint("is truncated");
  }
  if (in.pos != in.size) return corrupt_checkpoint("has bytes after its zstd frame");
  return text;
}

Result<CheckpointPosition> parse_position(simdjson::dom::element element) {
  simdjson::dom::array list;
  if (element.get(list) != simdjson::SUCCESS) return corrupt_checkpoint("has a position that is not a list");
  std::string_view name;
  CheckpointPosition position;
  if (list.at(0).get(name) != simdjson::SUCCESS || list.at(1).get(position.offset) != simdjson::SUCCESS)
    return corrupt_checkpoint("has a position without name and offset");
  position.partition = std::string(name);
  const auto third = list.at(2);
  if (third.error() == simdjson::INDEX_OUT_OF_BOUNDS) return position;
  std::string_view id;
  if (third.get(id) != simdjson::SUCCESS)
    return corrupt_checkpoint("has a partition id that is not a string");
  position.id = Uuid::parse(id);
  if (!position.id) return corrupt_checkpoint("has a partition id that is not a UUID");
  return position;
}

}  // namespace

Bytes encode_checkpoint(Checkpoint checkpoint) {
  std::sort(checkpoint.positions.begin(), checkpoint.positions.end(),
            [](const auto& a, const auto& b) { return a.partition < b.partition; });
  Bytes text = fmt::format(R"({{"k":{},"tEnd":{},"positions":[)", checkpoint.k, checkpoint.t_end);
  bool first = true;
  for (const CheckpointPosition& position : checkpoint.positions) {
    if (!first) text += ',';
    first = false;
    text += '[';
    append_json_string(text, position.partition);
    fmt::format_to(std::back_inserter(text), ",{}", position.offset);
    if (position.id) fmt::format_to(std::back_inserter(text), R"(,"{}")", position.id->str());
    text += ']';
  }
  text += "]}";
  Bytes object(ZSTD_compressBound(text.size()), '\0');
  const std::size_t size = ZSTD_compress(object.data(), object.size(), text.data(), text.size(), kLevel);
  INVARIANT(ZSTD_isError(size) == 0, "zstd failed to compress a checkpoint of {} bytes: {}", text.size(),
            ZSTD_getErrorName(size));
  object.resize(size);
  return object;
}

Result<Checkpoint> decode_checkpoint(BytesView object, std::uint64_t bytes_max,
                                     std::uint64_t memory_bytes_max) {
  auto text = decompress_frame(object, bytes_max);
  if (!text) return std::move(text).error();
  if (auto fits = check_json_limit(*text, memory_bytes_max); !fits) return std::move(fits).error();
  simdjson::dom::parser parser;
  auto document = parse_json(parser, *text, "the checkpoint");
  if (!document) return std::move(document).error();
  FieldReader fields("the checkpoint", *document);
  Checkpoint checkpoint;
  checkpoint.k = fields.count("k");
  checkpoint.t_end = fields.integer("tEnd");
  const auto positions = fields.array("positions");
  if (auto status = fields.status(); !status) return std::move(status).error();
  for (const simdjson::dom::element element : *positions) {
    auto position = parse_position(element);
    if (!position) return std::move(position).error();
    checkpoint.positions.push_back(*std::move(position));
  }
  return checkpoint;
}

}  // namespace queen::sink
