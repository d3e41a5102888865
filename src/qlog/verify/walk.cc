#include "qlog/verify/walk.h"

#include "qlog/format/file_scan.h"
#include "qlog/format/layout_files.h"
#include "qlog/format/paths.h"

namespace queen::qlog {
namespace {

Status walk_file(disk::File& file, std::uint64_t size, RecordLocation location, RecordWalker& walker) {
  const auto data_end = detail::end_of_non_zero(file, size, 0);  // preallocated zeros follow
  if (!data_end) return data_end.error();
  const auto record = [&](std::uint64_t position, const ScanResult& found) {
    location.position = position;
    walker.record(location, found.record, found.bytes);
    return true;
  };
  return detail::salvage_records(file, size, kFileHeaderBytes, record,
                                 [&](std::uint64_t begin, std::uint64_t end) {
                                   location.position = begin;
                                   if (begin < *data_end) walker.damaged(location, end - begin);
                                 });
}

}  // namespace

Status walk_logs(disk::Disk& disk, const std::string& directory, const std::vector<LogId>& logs,
                 RecordWalker& walker) {
  const auto wanted = logs.empty() ? detail::list_logs(disk, directory) : Result<std::vector<LogId>>(logs);
  if (!wanted) return wanted.error();
  for (const LogId log : *wanted) {
    const auto files = detail::list_record_files(disk, directory, log);
    if (!files) return files.error();
    for (const auto id : *files) {
      const std::string path = detail::record_file(directory, log, id);
      const auto file = disk.open(path, disk::Open::read);
      if (!file) return file.error();
      const auto size = (*file)->size();
      if (!size) return size.error();
      const auto header = detail::read_file_header(**file);
      if (!header && header.error().code != Errc::corrupt) return header.error();
      walker.file(path, header ? *header : FileHeader{},
                  header ? std::nullopt : std::optional(header.error()));
      if (auto done = walk_file(**file, *size, {log, id, 0}, walker); !done) return done;
    }
  }
  return {};
}

Result<Layout> layout_of(disk::Disk& disk, const std::string& directory) {
  const auto found = detail::read_layout(disk, directory, detail::HasLogs::yes, std::nullopt);
  if (!found) return found.error();
  return Layout{.shards = *found->shards, .lanes = *found->lanes};
}

}  // namespace queen::qlog
