#include "iceberg/file_names.h"

#include <fmt/format.h>

#include <charconv>
#include <utility>

#include "compression/decompress.h"
#include "s3/digests.h"

namespace queen::iceberg {
namespace {

constexpr std::string_view kMetadataExtension = ".metadata.json";

std::string_view extension_of(FileKind kind) {
  if (kind == FileKind::metadata) return kMetadataExtension;
  if (kind == FileKind::gzip_metadata) return ".gz.metadata.json";  // readers choose the codec by this name
  return kind == FileKind::manifest_list ? ".list.avro" : ".manifest.avro";
}

std::string_view last_segment(std::string_view location) {
  return location.substr(location.rfind('/') + 1);
}

// The hash is cryptographic, so the owner of a bucket cannot make the broker parse a file that it did not
// write.
std::string content_hash(BytesView content) {
  constexpr std::size_t kDigits = 32;
  return s3::sha256_hex(content).substr(0, kDigits);
}

}  // namespace

std::string location_of(std::string_view bucket, std::string_view key) {
  // Not a `file:` URL, in which a reader may decode the percent signs of a key.
  return fmt::format("{}{}/{}", bucket.starts_with('/') ? "" : "s3://", bucket, key);
}

std::optional<std::string> key_of(std::string_view location, std::string_view bucket) {
  const std::string root = location_of(bucket, "");
  if (!location.starts_with(root)) return std::nullopt;
  return std::string(location.substr(root.size()));
}

File make_file(std::string_view table, std::uint64_t snapshot, FileKind kind, Bytes content) {
  std::string location =
      fmt::format("{}/metadata/{:010}-{}{}", table, snapshot, content_hash(content), extension_of(kind));
  return {std::move(location), std::move(content)};
}

std::optional<std::uint64_t> snapshot_of(std::string_view location) {
  const std::string_view name = last_segment(location);
  const char* const end = name.data() + name.size();
  std::uint64_t snapshot = 0;
  const auto [stop, failure] = std::from_chars(name.data(), end, snapshot);
  if (failure != std::errc() || stop == end || *stop != '-') return std::nullopt;
  for (const FileKind kind : {FileKind::metadata, FileKind::manifest_list, FileKind::manifest})
    if (name.ends_with(extension_of(kind))) return snapshot;
  return std::nullopt;
}

bool matches_name(std::string_view location, BytesView content) {
  return last_segment(location).find("-" + content_hash(content) + ".") != std::string_view::npos;
}

Result<Bytes> metadata_json(BytesView content, std::uint64_t bytes_max) {
  if (!content.starts_with("\x1f\x8b")) return Bytes(content);
  auto json =
      compression::Decompressor().decompress(compression::Format::gzip, content, {.output_bytes = bytes_max});
  if (json) return json;
  return Error{Errc::corrupt, fmt::format("it cannot be decompressed within the size limit of {} bytes: {}",
                                          bytes_max, json.error().what)};
}

std::string version_hint_of(std::string_view table) {
  return fmt::format("{}/metadata/version-hint.text", table);
}

File make_version_hint(std::string_view metadata_location) {
  std::string_view name = last_segment(metadata_location);
  if (name.ends_with(kMetadataExtension)) name.remove_suffix(kMetadataExtension.size());
  return {version_hint_of(metadata_location.substr(0, metadata_location.rfind("/metadata/"))), Bytes(name)};
}

std::string hinted_metadata(std::string_view table, BytesView hint) {
  return fmt::format("{}/metadata/{}{}", table, hint, kMetadataExtension);
}

}  // namespace queen::iceberg
