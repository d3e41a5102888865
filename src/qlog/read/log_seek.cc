// The methods of Log that locate records by entry index.
#include <algorithm>

#include "qlog/format/file_scan.h"
#include "qlog/log.h"
#include "qlog/read/record_read.h"

namespace queen::qlog::detail {
namespace {

// Stops at damage, which is reported by the seek that reaches it.
Result<SeqPoints> points_by_scan(disk::File& file, std::uint64_t bytes) {
  SeqPoints points;
  FileScanner scanner(file, bytes);
  while (scanner.position() < bytes) {
    const auto found = scanner.next();
    if (!found) return found.error();
    if (found->outcome != Scan::record) break;
    points.add(scanner.position(), found->record.seq);
  }
  return points;
}

}  // namespace

SealedFile Log::active_extent() const {
  return {.id = active_.id,
          .bytes = active_.length,
          .first_seq = active_.first_seq,
          .highest_seq = active_.highest_seq,
          .generation = first_generation_};
}

std::optional<SealedFile> Log::file_from(std::uint64_t seq, std::uint32_t file_id,
                                         std::uint64_t position) const {
  const auto passed = [&](const SealedFile& file) {
    return file.highest_seq < seq || file.id < file_id || (file.id == file_id && file.bytes <= position);
  };
  const std::lock_guard guard(mutex_);
  const auto sealed = std::ranges::partition_point(*sealed_, passed);
  if (sealed != sealed_->end()) return *sealed;
  if (passed(active_extent())) return std::nullopt;
  return active_extent();
}

Result<std::uint64_t> Log::position_before(const SealedFile& file, disk::File& opened, std::uint64_t seq) {
  if (file.bytes < SeqPoints::kStrideBytes) return std::uint64_t{kFileHeaderBytes};
  {
    const std::lock_guard guard(mutex_);
    if (file.id == active_.id) return active_.points.position_before(seq);
  }
  if (const auto cached = shared_.points.find(key_of(file))) return cached->position_before(seq);
  auto points = points_by_scan(opened, file.bytes);
  if (!points) return std::move(points).error();
  shared_.keep_points(key_of(file), *points);
  return points->position_before(seq);
}

Result<std::uint64_t> Log::seek(const SealedFile& file, std::uint64_t seq) {
  if (seq <= file.first_seq) return std::uint64_t{kFileHeaderBytes};
  const auto opened = shared_.open_file(key_of(file));
  if (!opened) return opened.error();
  const auto start = position_before(file, **opened, seq);
  if (!start) return start.error();
  FileScanner scanner(**opened, file.bytes, *start, SeqPoints::kStrideBytes);
  while (scanner.position() < file.bytes) {
    const std::uint64_t position = scanner.position();
    const auto found = scanner.next();
    if (!found) return found.error();
    if (found->outcome != Scan::record) return report_damaged_record(shared_, key_of(file), position);
    if (found->record.seq >= seq) return position;
  }
  return file.bytes;
}

}  // namespace queen::qlog::detail
