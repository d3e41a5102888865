#include "lake/record_reader.h"

#include <fmt/format.h>

#include <algorithm>

#include "lake/detail/readers.h"
#include "lake/row_group.h"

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

Result<std::unique_ptr<RecordReader>> open_object(std::string_view key, BytesView object,
                                                  std::uint64_t memory_bytes_max) {
  const auto kind = kind_of_key(key);
  if (!kind)
    return Error{Errc::invalid,
                 fmt::format("{} does not end in .jsonl, .jsonl.zst, .jsonl.gz or .parquet", key)};
  // A value is both in the reader's buffer and in the record.
  const std::uint64_t buffer_bytes_max = memory_bytes_max / 2;
  if (kind->format == Format::jsonl)
    return open_jsonl(kind->codec, object, std::min<std::uint64_t>(buffer_bytes_max, kValueBytesMax));
  if (auto fits = check_footer_memory(object, memory_bytes_max); !fits) return std::move(fits).error();
  return open_parquet(object, std::min(static_cast<std::int64_t>(buffer_bytes_max), kReaderBytesMax));
}

}  // namespace queen::lake
