#include "qlog/repair/tail.h"

#include <algorithm>
#include <cerrno>
#include <map>
#include <ranges>
#include <set>

#include "qlog/format/file_scan.h"
#include "qlog/format/paths.h"

namespace queen::qlog {
namespace detail {
namespace {

constexpr std::uint64_t kTailBlockBytes = 4096;

using TailPaths = std::map<TailFile, std::string>;

bool lacks_resources(const Error& error) {
  return error.sys_errno == EMFILE || error.sys_errno == ENFILE || error.sys_errno == ENOMEM;
}

// Repeats a call once after an I/O error, so that a transient error is not taken for damage.
auto try_twice(const auto& call) {
  auto result = call();
  if (!result && result.error().code == Errc::unavailable) return call();
  return result;
}

// Calls `list`, and treats a directory that cannot be listed as empty, unless the process lacks descriptors
// or memory. Reclamation and the erasure of data remove directories at any time.
auto list_or_empty(const auto& list) {
  auto listed = try_twice(list);
  using Listed = decltype(listed);
  if (!listed && !lacks_resources(listed.error())) return Listed(typename Listed::value_type());
  return listed;
}

// A file whose unreadable blocks read as 0xFF bytes, so that the records around them can be salvaged. Zeros
// would look like the intact end of a log.
class SalvagedFile final : public disk::File {
 public:
  SalvagedFile(std::unique_ptr<disk::File> file, std::uint64_t bytes)
      : file_(std::move(file)), bytes_(bytes) {}

  static Result<SalvagedFile> open(disk::Disk& disk, const std::string& path) {
    auto file = try_twice([&] { return disk.open(path, disk::Open::read); });
    if (!file) return std::move(file).error();
    const auto bytes = try_twice([&] { return (*file)->size(); });
    if (!bytes) return bytes.error();
    return SalvagedFile(std::move(*file), *bytes);
  }
  std::uint64_t bytes() const { return bytes_; }

  Result<std::size_t> pread(std::uint64_t offset, std::span<char> into) override {
    if (bad_blocks_.empty())
      if (auto got = file_->pread(offset, into)) return got;

    std::size_t done = 0;
    while (done < into.size() && offset + done < bytes_) {
      const std::uint64_t at = offset + done, block = at / kTailBlockBytes;
      const auto piece = into.subspan(
          done,
          std::min<std::uint64_t>({into.size() - done, (block + 1) * kTailBlockBytes - at, bytes_ - at}));
      if (!bad_blocks_.contains(block)) {
        auto got = file_->pread(at, piece);
        if (got && *got < piece.size()) return done + *got;
        if (!got && lacks_resources(got.error())) return got;
        if (!got) bad_blocks_.insert(block);
      }
      if (bad_blocks_.contains(block)) std::ranges::fill(piece, '\xff');
      done += piece.size();
    }
    return done;
  }
  Result<std::uint64_t> size() override { return bytes_; }
  Status pwrite(std::uint64_t offset, BytesView data) override { return file_->pwrite(offset, data); }
  Status sync() override { return file_->sync(); }
  Status truncate(std::uint64_t length) override { return file_->truncate(length); }

 private:
  std::unique_ptr<disk::File> file_;
  std::uint64_t bytes_;
  // Disk blocks that failed; not read again, because that can take seconds.
  std::set<std::uint64_t> bad_blocks_;
};

Status list_log_tail(const TailDirectories& at, LogId log, const TailQuery& query, TailPaths& paths) {
  const auto ids = list_or_empty([&] { return list_record_files(at.disk, at.logs, log); });
  if (!ids) return ids.error();
  for (const std::uint32_t id : std::views::reverse(*ids)) {
    std::string path = record_file(at.logs, log, id);
    auto file = SalvagedFile::open(at.disk, path);
    const auto header = file ? read_file_header(*file) : Result<FileHeader>(file.error());
    if (!header && lacks_resources(header.error())) return header.error();
    if (!header || header->first_seq > query.last_seq) continue;
    paths[{.cut = 0, .log = log, .id = id}] = std::move(path);
    if (header->first_seq <= query.first_seq) break;
  }
  return {};
}

Result<TailPaths> list_tail(const TailDirectories& at, const TailQuery& query) {
  TailPaths paths;
  const auto logs = list_or_empty([&] { return list_logs(at.disk, at.logs); });
  if (!logs) return logs.error();
  for (const LogId log : *logs) {
    if (query.from.file.cut != 0 || log < query.from.file.log) continue;
    if (auto done = list_log_tail(at, log, query, paths); !done) return std::move(done).error();
  }

  const auto cuts = list_or_empty([&] { return list_cuts(at.disk, at.cuts); });
  if (!cuts) return cuts.error();
  for (const std::uint64_t cut : *cuts) {
    const std::string directory = cut_directory(at.cuts, cut);
    const auto names = list_or_empty([&] { return at.disk.list(directory); });
    if (!names) return names.error();
    for (const disk::DirEntry& each : *names) {
      const auto name = each.name == kCutBaseName ? CutName{} : parse_cut_name(each.name);
      if (name) paths[{cut, name->log, name->file_id}] = directory + "/" + each.name;
    }
  }
  return paths;
}

// Adds the intact records of one file that `query` wants to the response `page`, which has room for
// `bytes_left` more bytes.
Status read_run(SalvagedFile& file, const TailCursor& from, const TailQuery& query, TailPage& page,
                std::size_t& bytes_left) {
  const TailFile& id = from.file;
  TailRun& run = page.runs.emplace_back(TailRun{.file = id, .ends_unreadable = false, .records = {}});
  FileScanner scanner(file, file.bytes(), from.position);
  while (bytes_left > 0) {
    const auto found = scanner.next();
    if (!found) return found.error();
    if (found->outcome == Scan::record) {
      const Record& record = found->record;
      if (id.cut == 0 && record.seq > query.last_seq) return {};
      if (id.id != 0 && (record.seq < query.first_seq || record.stamp.marker != query.marker)) continue;
      append_record(run.records, record, record.body);
      bytes_left -= std::min<std::size_t>(bytes_left, found->bytes);
      continue;
    }

    const auto garbage = first_non_zero(file, file.bytes(), scanner.position());
    if (!garbage) return garbage.error();
    if (!*garbage) return {};
    // Search byte by byte for the next valid record. The length of a damaged record cannot be trusted, and
    // might lead past intact ones.
    const auto next = find_valid_record(file, file.bytes(), scanner.position() + 1, kAnySeq, query.marker);
    if (!next) return next.error();
    run.ends_unreadable = !*next;
    if (!*next) return {};
    scanner.seek((*next)->position);
  }

  page.more = true;
  page.next = {id, scanner.position()};
  return {};
}

}  // namespace
}  // namespace detail

Result<TailPage> read_tail(const TailDirectories& directories, const TailQuery& query,
                           std::size_t page_bytes) {
  const auto paths = detail::list_tail(directories, query);
  if (!paths) return paths.error();

  TailPage page;
  std::size_t bytes_left = page_bytes;
  for (auto each = paths->lower_bound(query.from.file); each != paths->end() && !page.more; ++each) {
    const auto& [id, path] = *each;
    auto file = detail::SalvagedFile::open(directories.disk, path);
    if (!file && detail::lacks_resources(file.error())) return std::move(file).error();
    if (!file && file.error().code != Errc::not_found)
      page.runs.push_back({.file = id, .ends_unreadable = true, .records = {}});
    if (!file) continue;

    // A log file begins with a header, but a saved copy of truncated bytes (`cut` is not 0) has none.
    const std::uint64_t first_record = id.cut == 0 ? kFileHeaderBytes : 0;
    const std::uint64_t resume_at = id == query.from.file ? query.from.position : 0;
    const std::uint64_t from = std::max(resume_at, first_record);
    if (auto done = detail::read_run(*file, {id, from}, query, page, bytes_left); !done)
      return std::move(done).error();
  }

  // If the whole disk has failed, return an error instead of reporting its records as lost: it may come back
  // with all of them.
  const auto alive = detail::try_twice([&] { return directories.disk.list(directories.logs); });
  if (!alive && alive.error().code != Errc::not_found) return alive.error();

  std::erase_if(page.runs, [](const TailRun& run) { return !run.ends_unreadable && run.records.empty(); });
  return page;
}

}  // namespace queen::qlog
