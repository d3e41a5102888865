// Where the files of a table are (docs/formats/iceberg.md, "Files"). A location is `s3://<bucket>/<key>` or
// `<directory>/<key>`. The key is copied as it is: readers do not decode percent-escapes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/result.h"

namespace queen::iceberg {

std::string location_of(std::string_view bucket, std::string_view key);
// Returns nullopt if `location` is not in `bucket`.
std::optional<std::string> key_of(std::string_view location, std::string_view bucket);

struct File {
  std::string location;
  Bytes content;
};

enum class FileKind : std::uint8_t { metadata, gzip_metadata, manifest_list, manifest };
// Places `content` at `<table>/metadata/<snapshot>-<hash of the content>.<extension>`.
File make_file(std::string_view table, std::uint64_t snapshot, FileKind kind, Bytes content);
// The snapshot that the file at this location or key was written for; nullopt for any other name, such as the
// version hint's.
std::optional<std::uint64_t> snapshot_of(std::string_view location);
// Returns whether `content` has the hash in the name of this location or key.
bool matches_name(std::string_view location, BytesView content);
// Returns the JSON in an untrusted metadata file of either kind. Errors: corrupt, also if it decompresses to
// more than `bytes_max`.
Result<Bytes> metadata_json(BytesView content, std::uint64_t bytes_max);

// `<table>/metadata/version-hint.text`. `table` is a location or a key.
std::string version_hint_of(std::string_view table);
// The version hint that names this metadata file.
File make_version_hint(std::string_view metadata_location);
// The location or key of the metadata file that a version hint with this content names.
std::string hinted_metadata(std::string_view table, BytesView hint);

}  // namespace queen::iceberg
