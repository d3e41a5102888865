#include "qlog/verify/directory_check.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "qlog/format/paths.h"

namespace queen::qlog::detail {
namespace {

constexpr std::size_t kSectorBytes = 512;
// Position in the header of the row count, which is followed by the file count.
constexpr std::size_t kRowsAt = 16;
// A node builds a directory once this many files are uncovered (index/directory_builder.cc).
constexpr std::size_t kUncoveredFilesMax = 16;

bool all_zeros(BytesView bytes) {
  return bytes.find_first_not_of('\0') == BytesView::npos;
}

// Returns whether the file looks like an unsynced file after a crash: too short, or with a zeroed header or
// sector. A valid file has no all-zero sector, because a row's file id is never 0.
bool is_torn_file(BytesView bytes) {
  if (bytes.size() < kDirectoryHeaderBytes || all_zeros(bytes.substr(0, kDirectoryHeaderBytes))) return true;
  for (std::size_t at = 0; at < bytes.size(); at += kSectorBytes)
    if (all_zeros(bytes.substr(at, kSectorBytes))) return true;
  ByteReader reader(bytes.substr(kRowsAt));
  const auto rows = reader.le<std::uint64_t>();
  const auto files = reader.le<std::uint32_t>();
  // The counts in a damaged header cannot be trusted.
  if (xxh3_64(bytes.substr(0, kDirectoryChecksumAt)) !=
      load_le<std::uint64_t>(bytes.data() + kDirectoryChecksumAt))
    return false;
  const std::uint64_t content = bytes.size() - kDirectoryHeaderBytes;
  const std::uint64_t files_bytes = std::uint64_t{files} * sizeof(std::uint32_t);
  return content < files_bytes || (content - files_bytes) / kDirectoryRowBytes < rows;
}

// Returns the lower bound of (pid, file_id) among the rows. File ids ascend within a partition.
std::uint64_t lower_bound_row(const SealedDirectory& directory, std::uint64_t pid, std::uint32_t file_id) {
  std::uint64_t from = 0, to = directory.rows();
  while (from < to) {
    const std::uint64_t middle = from + (to - from) / 2;
    const DirectoryRow row = directory.at(middle);
    const bool below = row.pid < pid || (row.pid == pid && row.file_id < file_id);
    (below ? from : to) = below ? middle + 1 : middle;
  }
  return from;
}

}  // namespace

std::string DirectoryCheck::path_of(const SealedDirectory& directory) const {
  return directory_path(root_, log_, directory.first(), directory.last());
}

Status DirectoryCheck::open(LogId log) {
  log_ = log;
  used_.clear();
  omitted_.clear();
  const auto names = disk_.list(log_directory(root_, log));
  if (!names) return names.error();
  std::vector<std::pair<std::uint32_t, std::uint32_t>> ranges;
  for (const auto& [name, is_directory] : *names)
    if (const auto range = parse_directory_name(name); range && !is_directory) ranges.push_back(*range);
  // Use the same order as recovery.
  std::ranges::sort(ranges, [](const auto& a, const auto& b) {
    return a.first != b.first ? a.first < b.first : a.second > b.second;
  });
  for (const auto& [first, last] : ranges)
    if (auto done = load(log, first, last); !done) return done;
  return {};
}

Status DirectoryCheck::load(LogId log, std::uint32_t first, std::uint32_t last) {
  const std::string path = directory_path(root_, log, first, last);
  auto mapping = disk_.map(path);
  if (!mapping) return mapping.error();
  auto directory = SealedDirectory::from_mapping(std::move(*mapping), log, first, last);
  if (!directory) {
    auto again = disk_.map(path);
    if (!again) return again.error();
    const disk::MappedReadGuard reading(**again);
    report_unusable(path, (*again)->bytes(), directory.error());
    return {};
  }
  if (!used_.empty() && used_.back().directory->last() >= first) {
    policy_.report(Severity::note, {"RD-10", path, {}},
                   "superseded by another directory file: the next boot removes it");
    return {};
  }
  Used used{.directory = std::move(*directory), .rows_of = {}};
  for (std::uint64_t row = 0; row < used.directory->rows(); ++row)
    ++used.rows_of[used.directory->at(row).file_id];
  used_.push_back(std::move(used));
  return {};
}

void DirectoryCheck::report_unusable(const std::string& path, BytesView bytes, const Error& error) {
  if (is_torn_file(bytes))
    return policy_.report(Severity::note, {"RD-10", path, {}},
                          fmt::format("unusable ({}), probably after a crash: the next boot removes it, and "
                                      "the node rebuilds it",
                                      error.what));
  policy_.report(
      Severity::damage, {"RD-10", path, {}},
      fmt::format("{} is damaged ({}) and will not be used; the next boot removes it, and the node "
                  "rebuilds it",
                  path, error.what));
}

void DirectoryCheck::file(const Contents& contents) {
  for (const auto& used : used_) {
    if (!used.directory->covers(contents.file_id)) continue;
    if (std::ranges::binary_search(used.directory->files(), contents.file_id))
      compare(used, contents);
    else
      omitted_.insert(contents.file_id);
  }
}

// Every partition in the file must have a row that covers its records. The match must be exact unless the
// file was rewritten or is damaged.
void DirectoryCheck::compare(const Used& used, const Contents& contents) {
  const SealedDirectory& directory = *used.directory;
  std::uint64_t partitions = 0;
  for (auto at = contents.records.begin(); at != contents.records.end();) {
    const auto first = at;
    while (at != contents.records.end() && at->pid == first->pid) ++at;
    const IndexRecord& last = *std::prev(at);
    ++partitions;
    const std::uint64_t row_index = lower_bound_row(directory, first->pid, contents.file_id);
    const auto row = directory.at(row_index, first->pid);
    if (!row || row->file_id != contents.file_id)
      return report_mismatch(used, row_index,
                             fmt::format("no row for partition {} in file {}", first->pid, contents.file_id));
    const DirectoryRow actual{.pid = first->pid,
                              .first_offset = first->base_offset,
                              .end = last.end,
                              .last_created_at = last.created_at,
                              .file_id = contents.file_id};
    const bool spans = row->first_offset <= actual.first_offset && row->end >= actual.end &&
                       row->last_created_at >= actual.last_created_at;
    if (contents.all ? *row != actual : !spans)
      return report_mismatch(
          used, row_index,
          fmt::format("the row of partition {} in file {} has offsets {} to {}, but the file has {} to {}",
                      row->pid, row->file_id, row->first_offset, row->end, actual.first_offset, actual.end));
  }
  const auto rows = used.rows_of.find(contents.file_id);
  if (contents.all && (rows == used.rows_of.end() ? 0 : rows->second) != partitions)
    report_mismatch(
        used, 0, fmt::format("rows of file {} name partitions that it does not contain", contents.file_id));
}

void DirectoryCheck::report_mismatch(const Used& used, std::uint64_t row, std::string_view how) {
  const std::string path = path_of(*used.directory);
  const std::uint64_t rows_at =
      kDirectoryHeaderBytes + used.directory->files().size() * sizeof(std::uint32_t);
  policy_.report(
      Severity::damage, {"RD-9", path, rows_at + row * kDirectoryRowBytes},
      fmt::format("{} does not match its files: {}; remove it, and the node rebuilds it", path, how));
}

void DirectoryCheck::finish(const LogImage& image) {
  // No directory covers the active file.
  const std::size_t sealed = image.files.empty() ? 0 : image.files.size() - 1;
  const std::span files(image.files.data(), sealed);
  for (const auto& used : used_) {
    const auto& listed = used.directory->files();
    const auto actual = static_cast<std::size_t>(std::ranges::count_if(
        listed, [&](std::uint32_t id) { return std::ranges::binary_search(files, id, {}, &FoundFile::id); }));
    if (2 * actual < listed.size())
      policy_.report(Severity::note, {"RD-10", path_of(*used.directory), {}},
                     fmt::format("{} of the {} files that it covers no longer exist: the node will remove it",
                                 listed.size() - actual, listed.size()));
    for (const std::uint32_t id : omitted_) {
      // Reclaim had unlinked the file when the directory was built, and a crash undid the unlink.
      const bool leftover = std::ranges::find(image.unlisted, id) != image.unlisted.end();
      if (used.directory->covers(id) && !leftover)
        report_mismatch(used, 0, fmt::format("it omits file {}, which hides that file from reads", id));
    }
  }
  report_uncovered(image);
}

void DirectoryCheck::report_uncovered(const LogImage& image) const {
  std::size_t run = 0, longest = 0;
  for (std::size_t i = 0; i + 1 < image.files.size(); ++i) {
    const bool covered = std::ranges::any_of(
        used_, [&](const Used& used) { return used.directory->covers(image.files[i].id); });
    run = covered ? 0 : run + 1;
    longest = std::max(longest, run);
  }
  if (longest >= kUncoveredFilesMax)
    policy_.report(Severity::note, {"RD-9", log_directory(root_, log_), {}},
                   fmt::format("{} sealed files have no directory file: the node will build one", longest));
}

}  // namespace queen::qlog::detail
