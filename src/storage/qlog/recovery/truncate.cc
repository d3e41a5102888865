#include "qlog/recovery/truncate.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/invariant.h"
#include "disk/paths.h"
#include "disk/rewrite.h"
#include "qlog/format/file_scan.h"
#include "qlog/format/paths.h"

namespace queen::qlog::detail {
namespace {

// Checks that the file has only valid records from `begin` to `end`.
Status check_records(disk::File& file, const std::string& path, std::uint64_t begin, std::uint64_t end) {
  for (FileScanner scanner(file, end, begin); scanner.position() < end;) {
    const auto found = scanner.next();
    if (!found) return found.error();
    if (found->outcome != Scan::record)
      return Error{Errc::unavailable,
                   fmt::format("{} byte {}: a record that a failed sync had left in memory is gone; start "
                               "the node again",
                               path, scanner.position())};
  }
  return {};
}

// Truncates a log's active file to `end` bytes, and makes all that it keeps durable.
Status cut_active_file(disk::Disk& disk, const std::string& root, const LogImage& image, std::uint64_t end,
                       std::uint64_t truncate_from) {
  const FoundFile& found = image.files.back();
  const std::string path = record_file(root, image.id, found.id);
  const auto opened = disk.open(path, disk::Open::read_write);
  if (!opened) return opened.error();
  disk::File& file = **opened;
  if (image.active_is_checkpointed) return cut_file(file, found, FileRole::active, end, truncate_from);

  const std::uint64_t tail = image.active_starts.empty() ? end : image.active_starts.front().position;
  INVARIANT(tail <= end, "{} is cut at {}, before the checkpoint at {}", path, end, tail);
  Status done = disk::rewrite(file, 0, kFileHeaderBytes);
  if (done) done = disk::rewrite(file, tail, end);
  if (done) done = cut_file(file, found, FileRole::active, end, truncate_from);

  // The kernel may have evicted a page since the inspection, so that its old contents were written instead.
  return done ? check_records(file, path, tail, end) : done;
}

// Truncates a log's sealed files, oldest first. The order matters for a crash: a file's header gives its
// first entry index, which is also taken as the upper bound of the previous file's entries. It may therefore
// be lowered only once the previous file is durably truncated.
Status cut_sealed_files(disk::Disk& disk, const std::string& root, LogImage& image,
                        std::uint64_t truncate_from) {
  for (std::size_t i = 0; i + 1 < image.files.size(); ++i) {
    FoundFile& file = image.files[i];
    if (image.files[i + 1].first_seq <= truncate_from) continue;

    if (file.cut_at)
      if (auto done = remove_directory_files(disk, root, image.id, file.id); !done) return done;
    const std::uint64_t end = file.cut_at.value_or(file.bytes);
    const auto opened = disk.open(record_file(root, image.id, file.id), disk::Open::read_write);
    if (!opened) return opened.error();
    if (auto done = disk::rewrite(**opened, 0, kFileHeaderBytes); !done) return done;
    if (auto done = cut_file(**opened, file, FileRole::sealed, end, truncate_from); !done) return done;

    file.index_missing = file.index_missing || end != file.bytes;
    file.bytes = end;
    file.first_seq = std::min(file.first_seq, truncate_from);
  }
  return {};
}

// Rebuilds the index of a sealed file. A full volume is not an error here, because a missing index is also
// rebuilt on first use.
Status write_missing_index(disk::Disk& disk, const std::string& root, LogId log, const FoundFile& file) {
  const auto opened = disk.open(record_file(root, log, file.id), disk::Open::read);
  if (!opened) return opened.error();
  const auto index = index_by_scan(**opened, file.id, file.bytes);
  if (!index) return index.error();
  auto done = disk::replace_file(disk, index_path(root, log, file.id), encode_index_file(*index));
  if (!done && done.error().code == Errc::full) return {};
  return done;
}

// Memory-maps the log's valid directory files (indexes over many log files). Removes damaged and overlapping
// ones, which are rebuilt in the background.
SealedDirectories load_directories(disk::Disk& disk, const std::string& root, const LogImage& image) {
  auto ranges = image.directories;
  std::ranges::sort(ranges, [](const auto& a, const auto& b) {
    return a.first != b.first ? a.first < b.first : a.second > b.second;
  });

  SealedDirectories good;
  for (const auto& [first, last] : ranges) {
    const std::string path = directory_path(root, image.id, first, last);
    auto mapping = disk.map(path);
    const bool disjoint = good.empty() || good.back()->last() < first;
    if (mapping && disjoint) {
      auto directory = SealedDirectory::from_mapping(std::move(*mapping), image.id, first, last);
      if (directory) good.push_back(std::move(*directory));
      if (directory) continue;
    }
    ignore(disk.remove_file(path), "the file is unused; the next open retries");
  }
  return good;
}

// Creates a numbered directory for a copy of the bytes that this recovery truncates, and returns the number.
// Removes the oldest such directories.
Result<std::uint64_t> make_cut_directory(disk::Disk& disk, const Options& options) {
  const std::string& parent = options.cut_directory;
  if (auto made = disk.make_dirs(parent); !made) return std::move(made).error();
  const auto numbers = list_cuts(disk, parent);
  if (!numbers) return numbers.error();
  for (std::size_t i = 0; !options.keeps_all_cuts && i + kCutsKept <= numbers->size(); ++i)
    ignore(sweep_dead(disk, cut_directory(parent, (*numbers)[i])), "the next cut tries again");

  const std::uint64_t number = numbers->empty() ? 1 : numbers->back() + 1;
  Status done = disk.make_dirs(cut_directory(parent, number));
  if (done) done = disk.sync_dir(parent);
  if (done) done = disk.sync_dir(disk::parent_directory(parent));
  if (!done) return std::move(done).error();
  return number;
}

Status copy_cut(disk::Disk& disk, const std::string& from, const CutBytes& cut, const std::string& to) {
  const auto source = disk.open(from, disk::Open::read);
  if (!source) return source.error();
  const auto target = disk.open(to, disk::Open::create_new);
  if (!target) return target.error();

  Bytes chunk;
  for (std::uint64_t at = cut.begin; at < cut.end; at += chunk.size()) {
    chunk.resize(std::min(kChunkBytes, cut.end - at));
    if (const auto got = (*source)->pread(at, chunk); !got) return got.error();
    if (auto done = (*target)->pwrite(at - cut.begin, chunk); !done) return done;
  }

  if (auto done = (*target)->sync(); !done) return done;
  return disk.sync_dir(disk::parent_directory(to));
}

}  // namespace

std::uint64_t active_end_below(const LogImage& image, std::uint64_t truncate_from) {
  const auto start = std::ranges::lower_bound(image.active_starts, truncate_from, {}, &SeqStart::seq);
  return start == image.active_starts.end() ? image.active_end : start->position;
}

Result<LogState> repair_log(disk::Disk& disk, const std::string& root, LogImage image,
                            std::uint64_t truncate_from) {
  const std::string directory = log_directory(root, image.id);
  for (const auto& name : image.leftovers)
    if (auto done = remove_if_exists(disk, directory + "/" + name); !done) return std::move(done).error();

  if (image.files.empty()) {
    ignore(disk.remove_dir(directory), "it holds files that are not ours, or the next open retries");
    if (auto done = disk.sync_dir(root); !done) return std::move(done).error();
    return LogState{};
  }

  if (auto done = cut_sealed_files(disk, root, image, truncate_from); !done) return std::move(done).error();

  LogState state;
  const FoundFile& active = image.files.back();
  state.active.id = active.id;
  state.active.version = active.version;
  state.active.length = active_end_below(image, truncate_from);
  state.active.first_seq = std::min(active.first_seq, truncate_from);
  state.active.highest_seq = std::min(image.highest_seq, truncate_from - 1);
  auto cut = cut_active_file(disk, root, image, state.active.length, truncate_from);
  if (!cut) return std::move(cut).error();

  if (!state.active.empty()) state.active.opened_us = image.active_since_us;
  state.active.points = std::move(image.active_points);
  state.active.points.truncate(state.active.length);

  // Visit the sealed files newest first, because the highest entry index of each is derived from the first
  // index of the next.
  image.files.pop_back();
  std::uint64_t next_first_seq = state.active.first_seq;
  for (auto file = image.files.rbegin(); file != image.files.rend(); ++file) {
    state.sealed.push_back({.id = file->id,
                            .bytes = file->bytes,
                            .first_seq = file->first_seq,
                            .highest_seq = next_first_seq - 1,
                            .generation = 0});
    next_first_seq = file->first_seq;
    if (!file->index_missing) continue;
    if (auto done = write_missing_index(disk, root, image.id, *file); !done) return std::move(done).error();
  }
  std::ranges::reverse(state.sealed);

  state.directories = load_directories(disk, root, image);
  state.unlisted = std::move(image.unlisted);
  for (const auto& record : image.active_records)
    if (record.position < state.active.length) state.active.add(record);

  if (auto done = disk.sync_dir(directory); !done) return std::move(done).error();
  return state;
}

Status cut_file(disk::File& file, const FoundFile& found, FileRole role, std::uint64_t end,
                std::uint64_t truncate_from) {
  INVARIANT(end >= kFileHeaderBytes, "file {} is cut at {}, inside its header", found.id, end);
  INVARIANT(end <= found.bytes, "file {} of {} bytes is cut at {}", found.id, found.bytes, end);

  if (found.bytes != end) {
    if (auto done = file.truncate(end); !done) return done;
  }
  // Sync even if nothing was truncated: the records that recovery found may exist only in the page cache. Do
  // it before rewriting the header, because after a crash recovery accepts a half-written header only in a
  // file that has no records.
  if (auto done = file.sync(); !done) return done;

  const auto before = read_file_header(file);
  if (!before && before.error().code != Errc::corrupt) return before.error();
  FileHeader header = before.value_or(FileHeader{.file_id = found.id});
  const std::uint64_t seal = role == FileRole::active ? 0 : std::min(header.sealed_bytes, end);
  if (header.first_seq == found.first_seq && header.first_seq <= truncate_from && header.sealed_bytes == seal)
    return {};

  // The header gives the index of the file's first entry. New entries will reuse the indexes from
  // `truncate_from` on, so it must not be higher than that.
  header.first_seq = std::min(found.first_seq, truncate_from);
  header.sealed_bytes = seal;
  if (auto done = file.pwrite(0, encode_file_header(header)); !done) return done;
  return file.sync();
}

Status remove_directory_files(disk::Disk& disk, const std::string& root, LogId log,
                              std::uint32_t from_file_id) {
  const std::string directory = log_directory(root, log);
  const auto names = disk.list(directory);
  if (!names) return names.error();
  for (const auto& entry : *names) {
    const auto range = parse_directory_name(entry.name);
    if (!range || range->second < from_file_id) continue;
    if (auto done = remove_if_exists(disk, directory + "/" + entry.name); !done) return done;
  }
  return disk.sync_dir(directory);
}

Status remove_if_exists(disk::Disk& disk, const std::string& path) {
  auto done = disk.remove_file(path);
  if (!done && done.error().code == Errc::not_found) return {};
  return done;
}

Status sweep_dead(disk::Disk& disk, const std::string& directory) {
  const auto names = disk.list(directory);
  if (!names) return names.error();
  for (const auto& entry : *names)
    if (auto done = remove_if_exists(disk, directory + "/" + entry.name); !done) return done;
  return disk.remove_dir(directory);
}

Result<std::vector<CutBytes>> find_cut_bytes(disk::Disk& disk, const std::string& root,
                                             const std::vector<LogImage>& images,
                                             std::uint64_t truncate_from) {
  std::vector<CutBytes> cuts;
  for (const LogImage& image : images) {
    for (const FoundFile& file : image.files) {
      const bool active = &file == &image.files.back();
      const std::uint64_t begin =
          active ? active_end_below(image, truncate_from) : file.cut_at.value_or(file.bytes);
      if (begin >= file.bytes) continue;

      const auto opened = disk.open(record_file(root, image.id, file.id), disk::Open::read);
      if (!opened) return opened.error();
      const auto end = end_of_non_zero(**opened, file.bytes, begin);
      if (!end) return end.error();
      if (*end > begin) cuts.push_back({image.id, file.id, begin, *end});
    }
  }
  return cuts;
}

Result<std::uint64_t> keep_cut_bytes(disk::Disk& disk, const Options& options,
                                     const std::vector<CutBytes>& cuts, const Bytes& base) {
  auto number = make_cut_directory(disk, options);
  if (!number) return number;

  const std::string directory = cut_directory(options.cut_directory, *number);
  Status done =
      base.empty() ? Status() : disk::replace_file(disk, fmt::format("{}/{}", directory, kCutBaseName), base);
  for (const CutBytes& cut : cuts)
    if (done)
      done = copy_cut(disk, record_file(options.directory, cut.log, cut.file_id), cut,
                      directory + "/" + cut_name({cut.log, cut.file_id, cut.begin}));
  if (done) return number;

  // Remove the incomplete copy of the truncated bytes. Only the newest copies are kept, so repeated failures
  // would push out the good ones.
  ignore(sweep_dead(disk, directory), "the failure above is the one to report");
  return std::move(done).error();
}

void log_cut_bytes(const Options& options, const std::vector<CutBytes>& cuts, const Merged& merged,
                   const Result<std::uint64_t>& kept, Logger& log) {
  for (const CutBytes& cut : cuts) {
    const std::string copy = cut_directory(options.cut_directory, kept.value_or(0)) + "/" +
                             cut_name({cut.log, cut.file_id, cut.begin});
    log.warn("log_cut",
             {{"file", record_file(options.directory, cut.log, cut.file_id)},
              {"position", cut.begin},
              {"bytes", cut.end - cut.begin},
              {"first_index", merged.truncate_from},
              {"last_index", merged.truncate_from + std::max<std::uint64_t>(merged.entries_truncated, 1) - 1},
              {"synced", merged.synced >= merged.truncate_from},
              kept ? LogField("kept_in", copy) : LogField("not_kept", kept.error().what)});
  }
}

}  // namespace queen::qlog::detail
