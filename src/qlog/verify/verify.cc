#include "qlog/verify/verify.h"

#include <fmt/format.h>

#include <algorithm>

#include "qlog/format/file_scan.h"
#include "qlog/format/layout_files.h"
#include "qlog/format/paths.h"
#include "qlog/log.h"
#include "qlog/queue_logs_impl.h"
#include "qlog/recovery/inspect.h"
#include "qlog/recovery/merge.h"
#include "qlog/verify/directory_check.h"
#include "qlog/verify/part_table.h"

namespace queen::qlog {
namespace detail {
namespace {

Finding finding_of(const DamageLocation& location, std::string what) {
  Finding finding;
  finding.rule = location.rule;
  finding.path = location.path;
  finding.position = location.position;
  finding.what = std::move(what);
  return finding;
}

// Records damage as findings and continues. Also checks the contents of every record.
class CollectFindings final : public DamagePolicy {
 public:
  CollectFindings(const VerifyInput& input, RecordReader& reader, Findings& findings, VerifySummary& summary)
      : input_(input),
        reader_(reader),
        findings_(findings),
        summary_(summary),
        parts_(input.parts_max, *this),
        directories_(input.disk, input.directory, *this) {}

  Status damage(const DamageLocation& location, Error error) override {
    // record() has already reported this undecodable entry.
    if (std::string_view(location.rule) == "EN-5") return {};
    Finding finding = finding_of(location, std::move(error.what));
    finding.boot = below_durable_ ? Boot::starts : Boot::refused;
    findings_.add(std::move(finding));
    return {};
  }
  bool scans_all_files() const override { return true; }
  void report(Severity severity, const DamageLocation& location, std::string what) override {
    Finding finding = finding_of(location, std::move(what));
    finding.severity = severity;
    findings_.add(std::move(finding));
  }

  void record(LogId log, const FoundFile& file, std::uint64_t position, const ScanResult& found) override {
    const RecordLocation location{log, file.id, position};
    if (found.record.kind == RecordKind::message) {
      ++summary_.message_records;
      index_.push_back(index_record_of(found.record, position, found.bytes));
      if (const auto good = check_content(found.record); !good)
        report_record("QL-15", location, Boot::starts, good.error().what);
      reader_.message(location, found.record);
      return;
    }
    if (!found.record.is_part()) {
      has_padding_ = true;
      return;
    }
    has_part_ = true;
    if (found.record.seq <= input_.durable.durable_index) parts_.add(part_of(found, log, file.id, position));
    if (found.record.kind != RecordKind::entry) return;
    ++summary_.entries;
    const Boot boot = found.record.seq > input_.durable.durable_index ? Boot::refused : Boot::starts;
    if (const auto good = reader_.entry(location, found.record); !good)
      report_record("EN-5", location, boot, fmt::format("entry {}: {}", found.record.seq, good.error().what));
  }

  void sealed_file(LogId log, const FoundFile& file, bool damaged) override {
    sort_records(index_);
    check_index(log, file, damaged);
    // Only a rewritten file has no entry parts. Padding replaces records too.
    directories_.file({.file_id = file.id, .records = index_, .all = !damaged && has_part_ && !has_padding_});
    reset_file_state();
  }

  Status begin_log(LogId log) { return directories_.open(log); }
  void end_log(const LogImage& image) {
    reset_file_state();
    directories_.finish(image);
  }

  // Compares the parts of checkpointed entries, re-reading the logs if they did not fit in one pass.
  Status finish_parts(const std::vector<LogImage>& images) {
    below_durable_ = true;
    while (parts_.next_pass())
      for (const auto& image : images)
        for (const auto& file : image.files)
          if (auto done = read_parts(image.id, file); !done) return done;
    below_durable_ = false;
    return {};
  }

 private:
  void reset_file_state() {
    index_.clear();
    has_part_ = has_padding_ = false;
  }

  void report_record(const char* rule, const RecordLocation& location, Boot boot, std::string_view what) {
    Finding finding =
        finding_of({rule, record_path(input_.directory, location), location.position},
                   fmt::format("log q{} file {} byte {}: {}", location.log.value,
                               record_path(input_.directory, location), location.position, what));
    finding.boot = boot;
    findings_.add(std::move(finding));
  }

  void check_index(LogId log, const FoundFile& file, bool damaged) {
    const std::string path = index_path(input_.directory, log, file.id);
    const auto index = read_index_file(input_.disk, path, file.id, file.bytes);
    if (!index)
      return report(Severity::note, {"QL-21", path, {}},
                    index.error().code == Errc::not_found
                        ? std::string("missing: the next boot rebuilds it")
                        : fmt::format("unusable ({}): the next boot rebuilds it", index.error().what));
    if (damaged ? std::ranges::includes(index->records, index_, before) : index->records == index_) return;
    const auto [at, unused] = std::ranges::mismatch(index->records, index_);
    const auto number = static_cast<std::uint64_t>(at - index->records.begin());
    report(Severity::damage, {"QL-16", path, kIndexHeaderBytes + number * kIndexRecordBytes},
           fmt::format("{} does not match its file: record {} differs; remove it, "
                       "and the next boot rebuilds it",
                       path, number));
  }

  static bool before(const IndexRecord& a, const IndexRecord& b) {
    return std::tie(a.pid, a.base_offset, a.position) < std::tie(b.pid, b.base_offset, b.position);
  }

  Status read_parts(LogId log, const FoundFile& file) {
    const auto opened = input_.disk.open(record_file(input_.directory, log, file.id), disk::Open::read);
    if (!opened) return opened.error();
    FileScanner scanner(**opened, file.bytes);
    for (;;) {
      const std::uint64_t position = scanner.position();
      const auto found = scanner.next();
      if (!found) return found.error();
      if (found->outcome != Scan::record) {
        const auto good = find_valid_record(**opened, file.bytes, position + 1, input_.durable.durable_index);
        if (!good) return good.error();
        if (!*good) return {};
        scanner.seek((*good)->position);
        continue;
      }
      if (found->record.is_part() && found->record.seq <= input_.durable.durable_index)
        parts_.add(part_of(*found, log, file.id, position));
    }
  }

  const VerifyInput& input_;
  RecordReader& reader_;
  Findings& findings_;
  VerifySummary& summary_;
  PartTable parts_;
  DirectoryCheck directories_;
  bool below_durable_ = false;      // checking entries that a boot does not read
  std::vector<IndexRecord> index_;  // the message records of the current file
  bool has_part_ = false;           // the current file has an entry part
  bool has_padding_ = false;
};

class Verification {
 public:
  Verification(const VerifyInput& input, RecordReader& reader, Findings& findings)
      : input_(input), policy_(input, reader, findings, summary_), progress_(&input.clock, input.log) {
    options_.directory = input.directory;
    options_.fd_cache = 16;
  }

  Result<VerifySummary> run() {
    auto logs = list_directory();
    if (!logs) return std::move(logs).error();
    if (auto done = check_layout(*logs); !done) return std::move(done).error();
    if (auto done = verify_removals(); !done) return std::move(done).error();
    if (auto done = verify_truncation(); !done) return std::move(done).error();
    std::vector<LogImage> images;
    for (const LogId log : *logs) {
      auto image = verify_log(log);
      if (!image) return std::move(image).error();
      images.push_back(std::move(*image));
    }
    ignore(check_durable_tails(images, input_.durable, input_.directory, policy_),
           "the policy records the damage");
    SharedState shared(input_.disk, options_, input_.log, disk::Open::read);
    auto merged = merge(context(), images, input_.appends_of,
                        [&](const ReplayEntry& at) { return read_entry_record(shared, at); });
    if (!merged) return std::move(merged).error();
    report_truncation(*merged);
    if (auto done = policy_.finish_parts(images); !done) return std::move(done).error();
    return summary_;
  }

 private:
  void note(const char* rule, const std::string& path, std::string_view what) {
    policy_.report(Severity::note, {rule, path, {}}, std::string(what));
  }

  Result<std::vector<LogId>> list_directory() {
    std::vector<LogId> logs;
    const auto names = input_.disk.list(input_.directory);
    if (!names && names.error().code == Errc::not_found) return logs;
    if (!names) return names.error();
    for (const auto& [name, directory] : *names) {
      const std::string path = input_.directory + "/" + name;
      const auto log = directory ? parse_log_directory(name) : std::nullopt;
      if (log)
        logs.push_back(*log);
      else if (directory && name.ends_with(".dead"))
        note("DIR-8", path, "a removed log: the next boot deletes it");
      else if (!directory && name.ends_with(".tmp"))
        note("DIR-1", path, "temporary file: the next boot removes it");
      else if (name != "LANES" && name != "SHARDS" && name != "REMOVED" && name != "TRUNCATE")
        note("DIR-8", path, "unknown file: ignored");
    }
    std::ranges::sort(logs);
    return logs;
  }

  Status check_layout(const std::vector<LogId>& logs) {
    const bool has_logs = std::ranges::any_of(logs, [](LogId log) { return log != kSystemLog; });
    const auto found = read_layout(input_.disk, input_.directory, has_logs ? HasLogs::yes : HasLogs::no,
                                   input_.durable.layout);
    if (found) {
      summary_.layout = Layout{.shards = found->shards.value_or(0), .lanes = found->lanes.value_or(1)};
      return {};
    }
    if (found.error().code != Errc::corrupt) return found.error();
    const bool lanes = found.error().what.find("/LANES") != std::string::npos;
    return policy_.damage({"BR-9", input_.directory + (lanes ? "/LANES" : "/SHARDS"), {}}, found.error());
  }

  Status verify_removals() {
    Status whole = check_removals(input_.disk, input_.directory, input_.durable);
    if (whole || whole.error().code != Errc::corrupt) return whole;
    return policy_.damage({"HD-29", removal_marker_path(input_.directory), {}}, whole.error());
  }

  Status verify_truncation() {
    const std::string path = truncation_marker_path(input_.directory);
    const auto first = read_truncation(input_.disk, input_.directory, input_.durable);
    if (!first && first.error().code == Errc::corrupt)
      return policy_.damage({"QL-28", path, {}}, first.error());
    if (!first) return first.error();
    drop_from_ = *first;
    if (drop_from_ != kNoTruncation)
      note("QL-28", path,
           fmt::format("unfinished truncation: the next boot removes the entries from {} on", drop_from_));
    return {};
  }

  InspectContext context() { return {input_.disk, options_, input_.durable, progress_, policy_, drop_from_}; }

  Result<LogImage> verify_log(LogId log) {
    if (auto done = policy_.begin_log(log); !done) return std::move(done).error();
    auto image = inspect_log(context(), log);
    if (!image) return std::move(image).error();
    policy_.end_log(*image);
    ++summary_.logs;
    summary_.files += image->files.size();
    for (const auto& file : image->files) summary_.bytes += file.bytes;
    const std::string directory = log_directory(input_.directory, log);
    for (const auto& name : image->leftovers)
      note(name.ends_with(".qlog") ? "QL-19" : "RC-6", directory + "/" + name,
           name.ends_with(".qlog") ? "precreated and unused: the next boot removes it"
                                   : "a leftover that the next boot removes");
    for (const auto id : image->unlisted)
      note("RE-9", record_file(input_.directory, log, id),
           "not in the last checkpoint's list: reclaim was stopped before it could remove it");
    if (auto done = note_unknown_files(directory); !done) return std::move(done).error();
    return image;
  }

  Status note_unknown_files(const std::string& directory) {
    const auto names = input_.disk.list(directory);
    if (!names) return names.error();
    for (const auto& [name, is_directory] : *names) {
      const bool ours = !is_directory &&
                        (parse_file_name(name, ".qlog") || parse_file_name(name, ".qidx") ||
                         name.ends_with(".tmp") || name.ends_with(".compact") || parse_directory_name(name));
      if (!ours) note("DIR-8", directory + "/" + name, "unknown file: ignored");
    }
    return {};
  }

  void report_truncation(const Merged& merged) {
    summary_.last_index = merged.truncate_from - 1;
    summary_.entries_to_replay = merged.replay.size();
    summary_.entries_truncated = merged.entries_truncated;
    if (merged.entries_truncated == 0 || merged.truncate_from == drop_from_) return;
    policy_.report(Severity::note, {"RC-3", input_.directory, {}},
                   fmt::format("entry {} is missing or incomplete: the next boot truncates the logs there, "
                               "removing {} entries",
                               merged.truncate_from, merged.entries_truncated));
  }

  const VerifyInput& input_;
  VerifySummary summary_;
  CollectFindings policy_;
  Progress progress_;
  Options options_;
  std::uint64_t drop_from_ = kNoTruncation;
};

}  // namespace
}  // namespace detail

std::string record_path(const std::string& directory, const RecordLocation& location) {
  return detail::record_file(directory, location.log, location.file_id);
}

Result<VerifySummary> verify_logs(const VerifyInput& input, RecordReader& reader, Findings& findings) {
  return detail::Verification(input, reader, findings).run();
}

}  // namespace queen::qlog
