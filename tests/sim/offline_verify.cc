#include "sim/offline_verify.h"

#include <algorithm>
#include <filesystem>

#include "base/invariant.h"

namespace queen::sim {
namespace {

// A read-only view of a disk, mounted at `root`.
class ReadOnlyDisk final : public disk::Disk {
 public:
  ReadOnlyDisk(disk::Disk& disk, std::string root) : disk_(disk), root_(std::move(root)) {}

  Result<std::unique_ptr<disk::File>> open(const std::string& path, disk::Open mode) override {
    if (mode != disk::Open::read) return read_only_error(path);
    return disk_.open(inner(path), mode);
  }
  Result<bool> exists(const std::string& path) override { return disk_.exists(inner(path)); }
  Result<std::vector<disk::DirEntry>> list(const std::string& path) override {
    return disk_.list(inner(path));
  }
  Result<disk::VolumeUse> volume(const std::string& path) override { return disk_.volume(inner(path)); }
  Status make_dirs(const std::string& path) override { return read_only_error(path); }
  Status rename(const std::string& from, const std::string& /*to*/) override { return read_only_error(from); }
  Status remove_file(const std::string& path) override { return read_only_error(path); }
  Status remove_dir(const std::string& path) override { return read_only_error(path); }
  Status sync_dir(const std::string& path) override { return read_only_error(path); }
  Result<std::unique_ptr<disk::FileLock>> lock(const std::string& path) override {
    return read_only_error(path);
  }

 private:
  static Error read_only_error(const std::string& path) {
    return {Errc::unavailable, path + ": read-only disk"};
  }
  std::string inner(const std::string& path) const {
    INVARIANT(path.starts_with(root_), "a path outside of the directory");
    return path.substr(root_.size());
  }

  disk::Disk& disk_;
  const std::string root_;
};

}  // namespace

std::optional<cli::VerifyReport> verify_offline(const disk::RamDisk& disk, const LmdbDirectory& home,
                                                Clock& clock) {
  const std::string directory = home.real(kDataDirectory);
  if (!std::filesystem::is_directory(directory + "/store")) return std::nullopt;
  // Use a copy, so that faults injected into the node's disk do not affect verification.
  const auto snapshot = disk.copy();
  ReadOnlyDisk view(*snapshot, home.real(""));
  auto report = cli::verify_directory(view, directory, clock, {null_log(), "verify"});
  INVARIANT(report.has_value(), "the directory cannot be verified: {}", report.error().what);
  return std::move(*report);
}

void expect_undamaged(Trace& trace, const disk::RamDisk& disk, const LmdbDirectory& home, Clock& clock,
                      std::string_view when) {
  const auto report = verify_offline(disk, home, clock);
  if (!report) return;
  trace.note("verify", "{}: {} findings, entry {} the last of {} logs", when, report->findings.size(),
             report->logs.last_index, report->logs.logs);
  for (const auto& found : report->findings)
    if (found.severity == Severity::damage || found.boot == Boot::refused)
      return trace.violate("crashes leave no damage", "{}: {} {}", when, name_of(found.kind), found.what);
}

}  // namespace queen::sim
