#include "qlog/format/paths.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "base/strings.h"

namespace queen::qlog::detail {
namespace {

std::string file_name(std::uint32_t file_id, std::string_view suffix) {
  return fmt::format("r{:08}{}", file_id, suffix);
}

}  // namespace

std::string log_directory(const std::string& root, LogId log) {
  return fmt::format("{}/q{}", root, log.value);
}
std::string record_file(const std::string& root, LogId log, std::uint32_t file_id) {
  return log_directory(root, log) + "/" + file_name(file_id, ".qlog");
}
std::string index_path(const std::string& root, LogId log, std::uint32_t file_id) {
  return log_directory(root, log) + "/" + file_name(file_id, ".qidx");
}
std::string rewrite_path(const std::string& root, LogId log, std::uint32_t file_id) {
  return log_directory(root, log) + "/" + file_name(file_id, ".compact");
}
std::string removal_marker_path(const std::string& root) {
  return root + "/REMOVED";
}
std::string truncation_marker_path(const std::string& root) {
  return root + "/TRUNCATE";
}
std::string dead_directory(const std::string& root, LogId log) {
  return log_directory(root, log) + ".dead";
}
std::string manifest_directory(const std::string& root) {
  return root + "/manifest";
}
std::string manifest_path(const std::string& root, LogId log, std::uint32_t file_id) {
  return log_directory(manifest_directory(root), log) + "-" + file_name(file_id, "");
}

std::optional<LogId> parse_log_directory(std::string_view name) {
  if (!name.starts_with('q')) return std::nullopt;
  const auto id = to_number<std::uint64_t>(name.substr(1));
  if (!id || fmt::format("q{}", *id) != name) return std::nullopt;
  return LogId{*id};
}

std::string directory_path(const std::string& root, LogId log, std::uint32_t first, std::uint32_t last) {
  return fmt::format("{}/dirx-{:08}-{:08}.qdx", log_directory(root, log), first, last);
}

std::optional<std::pair<std::uint32_t, std::uint32_t>> parse_directory_name(std::string_view name) {
  constexpr std::string_view kFront = "dirx-", kBack = ".qdx";
  const auto dash = name.rfind('-');
  if (!name.starts_with(kFront) || !name.ends_with(kBack) || dash < kFront.size()) return std::nullopt;
  const auto first = to_number<std::uint32_t>(name.substr(kFront.size(), dash - kFront.size()));
  const auto last = to_number<std::uint32_t>(name.substr(dash + 1, name.size() - dash - 1 - kBack.size()));
  if (!first || !last || *first == 0 || *last < *first) return std::nullopt;
  if (fmt::format("dirx-{:08}-{:08}.qdx", *first, *last) != name) return std::nullopt;
  return std::pair(*first, *last);
}

std::optional<std::uint32_t> parse_file_name(std::string_view name, std::string_view suffix) {
  if (!name.starts_with('r') || !name.ends_with(suffix) || name.size() < suffix.size() + 2)
    return std::nullopt;
  const auto id = to_number<std::uint32_t>(name.substr(1, name.size() - 1 - suffix.size()));
  if (!id || *id == 0 || file_name(*id, suffix) != name) return std::nullopt;
  return id;
}

std::optional<std::pair<LogId, std::uint32_t>> parse_manifest_name(std::string_view name) {
  const auto dash = name.find('-');
  if (dash == std::string_view::npos) return std::nullopt;
  const auto log = parse_log_directory(name.substr(0, dash));
  const auto file_id = parse_file_name(name.substr(dash + 1), "");
  if (!log || !file_id) return std::nullopt;
  return std::pair(*log, *file_id);
}

std::string cut_directory(const std::string& cuts, std::uint64_t number) {
  return fmt::format("{}/{:06}", cuts, number);
}

std::string cut_name(const CutName& name) {
  return fmt::format("q{}-r{:08}-{}.bin", name.log.value, name.file_id, name.position);
}

std::optional<CutName> parse_cut_name(std::string_view name) {
  const std::size_t dash = name.rfind('-');
  const auto file = parse_manifest_name(name.substr(0, dash));
  if (dash == std::string_view::npos || !file) return std::nullopt;
  CutName parsed{file->first, file->second};
  std::from_chars(name.data() + dash + 1, name.data() + name.size(), parsed.position);
  return name == cut_name(parsed) ? std::optional(parsed) : std::nullopt;
}

Result<std::vector<std::uint64_t>> list_cuts(disk::Disk& disk, const std::string& cuts) {
  const auto names = disk.list(cuts);
  if (!names) return names.error();
  std::vector<std::uint64_t> numbers;
  for (const auto& [name, is_directory] : *names) {
    const std::uint64_t number = to_number<std::uint64_t>(name).value_or(0);
    if (is_directory && number > 0 && name == fmt::format("{:06}", number)) numbers.push_back(number);
  }
  std::ranges::sort(numbers);
  return numbers;
}

Result<std::vector<LogId>> list_logs(disk::Disk& disk, const std::string& root) {
  const auto names = disk.list(root);
  if (!names) return names.error();
  std::vector<LogId> logs;
  for (const auto& [name, is_directory] : *names)
    if (const auto log = is_directory ? parse_log_directory(name) : std::nullopt) logs.push_back(*log);
  std::ranges::sort(logs);
  return logs;
}

Result<std::vector<std::uint32_t>> list_record_files(disk::Disk& disk, const std::string& root, LogId log) {
  const auto names = disk.list(log_directory(root, log));
  if (!names) return names.error();
  std::vector<std::uint32_t> files;
  for (const auto& [name, is_directory] : *names)
    if (const auto id = is_directory ? std::nullopt : parse_file_name(name, ".qlog")) files.push_back(*id);
  std::ranges::sort(files);
  return files;
}

}  // namespace queen::qlog::detail
