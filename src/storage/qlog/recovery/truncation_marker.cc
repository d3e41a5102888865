// See "Truncation" in docs/formats/qlog.md.
#include "qlog/recovery/truncation_marker.h"

#include <algorithm>

#include "base/hash.h"
#include "qlog/format/paths.h"
#include "qlog/recovery/damage_policy.h"

namespace queen::qlog {
namespace {

constexpr std::string_view kTruncationMagic{"QTRUNC1\0", 8};
constexpr std::size_t kTruncationMarkerBytes = 24;

Bytes encode_truncation_marker(EntryIndex first) {
  Bytes bytes(kTruncationMagic);
  append_le(bytes, first.value);
  append_le(bytes, xxh3_64(bytes));
  return bytes;
}

std::optional<EntryIndex> decode_truncation_marker(BytesView bytes) {
  if (bytes.size() != kTruncationMarkerBytes) return std::nullopt;
  const EntryIndex first{load_le<std::uint64_t>(bytes.data() + kTruncationMagic.size())};
  if (first.value == 0 || bytes != encode_truncation_marker(first)) return std::nullopt;
  return first;
}

}  // namespace

Status request_truncation(disk::Disk& disk, const std::string& qlog_directory, EntryIndex first) {
  if (first.value == 0) return Error{Errc::invalid, "a truncation cannot begin at entry 0"};
  const auto pending = pending_truncation(disk, qlog_directory);
  if (!pending) return pending.error();
  return disk::replace_file(disk, detail::truncation_marker_path(qlog_directory),
                            encode_truncation_marker(std::min(first, pending->value_or(first))));
}

Result<std::optional<EntryIndex>> pending_truncation(disk::Disk& disk, const std::string& qlog_directory) {
  const std::string path = detail::truncation_marker_path(qlog_directory);
  const auto bytes = disk::read_file(disk, path, kTruncationMarkerBytes);
  if (!bytes && bytes.error().code == Errc::not_found) return std::optional<EntryIndex>{};
  if (!bytes && bytes.error().code != Errc::invalid) return bytes.error();
  const auto first = bytes ? decode_truncation_marker(*bytes) : std::nullopt;
  if (!first)
    return detail::boot_error("{} is damaged, so the truncation that it records cannot be finished", path);
  return first;
}

Status clear_truncation(disk::Disk& disk, const std::string& qlog_directory) {
  auto done = disk.remove_file(detail::truncation_marker_path(qlog_directory));
  if (!done && done.error().code != Errc::not_found) return done;
  return disk.sync_dir(qlog_directory);
}

}  // namespace queen::qlog
