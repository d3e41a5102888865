#include "lake/record_reader.h"

#include <fmt/format.h>

#include "lake/detail/readers.h"

namespace queen::lake {
namespace {

struct Extension {
  std::string_view text;
  Kind kind;  // for Parquet, the codec is read from the footer instead
};
constexpr Extension kExtensions[] = {{".jsonl.zst", {Format::jsonl, Codec::zstd}},
                                     {".jsonl.gz", {Format::jsonl, Codec::gzip}},
                                     {".jsonl", {Format::jsonl, Codec::none}},
                                     {".parquet", {Format::parquet, Codec::zstd}}};

std::optional<Kind> kind_of_key(std::string_view key) {
  for (const Extension& candidate : kExtensions)
    if (key.ends_with(candidate.text)) return candidate.kind;
  return std::nullopt;
}

}  // namespace

Result<std::unique_ptr<RecordReader>> open_object(std::string_view key, BytesView object) {
  const auto kind = kind_of_key(key);
  if (!kind)
    return Error{Errc::invalid,
                 fmt::format("{} does not end in .jsonl, .jsonl.zst, .jsonl.gz or .parquet", key)};
  return kind->format == Format::parquet ? open_parquet(object) : open_jsonl(kind->codec, object);
}

}  // namespace queen::lake
