#include "qlog/recovery/cut_bytes.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "qlog/format/file_scan.h"
#include "qlog/format/paths.h"
#include "qlog/recovery/truncate.h"

namespace queen::qlog::detail {
namespace {

// Removes the oldest directories, and returns a new one.
Result<std::string> make_cut_directory(disk::Disk& disk, const std::string& parent) {
  if (auto made = disk.make_dirs(parent); !made) return std::move(made).error();
  const auto names = disk.list(parent);
  if (!names) return names.error();
  std::vector<std::uint64_t> numbers;
  for (const auto& [name, is_directory] : *names) {
    std::uint64_t number = 0;
    std::from_chars(name.data(), name.data() + name.size(), number);
    if (is_directory && name == fmt::format("{:06}", number)) numbers.push_back(number);
  }
  std::ranges::sort(numbers);
  const auto path_of = [&](std::uint64_t number) { return fmt::format("{}/{:06}", parent, number); };
  for (std::size_t i = 0; i + kCutsKept <= numbers.size(); ++i)
    ignore(sweep_dead(disk, path_of(numbers[i])), "the next cut tries again");
  const std::string path = path_of(numbers.empty() ? 1 : numbers.back() + 1);
  Status done = disk.make_dirs(path);
  if (done) done = disk.sync_dir(parent);
  if (done) done = disk.sync_dir(parent_directory(parent));
  if (!done) return std::move(done).error();
  return path;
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
  return disk.sync_dir(parent_directory(to));
}

Result<std::string> keep_cut(disk::Disk& disk, const std::string& from, const CutBytes& cut,
                             const Result<std::string>& directory) {
  if (!directory) return directory;
  std::string to = fmt::format("{}/q{}-r{:08}-{}.bin", *directory, cut.log.value, cut.file_id, cut.begin);
  auto copied = copy_cut(disk, from, cut, to);
  if (copied) return to;
  ignore(disk.remove_file(to), "the failure above is the one to report");
  return std::move(copied).error();
}

}  // namespace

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

void keep_cut_bytes(disk::Disk& disk, const Options& options, const std::vector<CutBytes>& cuts,
                    const Merged& merged, Logger& log) {
  if (cuts.empty() || options.cut_directory.empty()) return;
  const auto directory = make_cut_directory(disk, options.cut_directory);
  for (const CutBytes& cut : cuts) {
    const std::string path = record_file(options.directory, cut.log, cut.file_id);
    const auto kept = keep_cut(disk, path, cut, directory);
    log.warn("log_cut",
             {{"file", path},
              {"position", cut.begin},
              {"bytes", cut.end - cut.begin},
              {"first_index", merged.truncate_from},
              {"last_index", merged.truncate_from + std::max<std::uint64_t>(merged.entries_truncated, 1) - 1},
              {"synced", merged.synced >= merged.truncate_from},
              kept ? LogField("kept_in", *kept) : LogField("not_kept", kept.error().what)});
  }
}

}  // namespace queen::qlog::detail
