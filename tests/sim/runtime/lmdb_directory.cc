#include "sim/runtime/lmdb_directory.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

#include "base/invariant.h"
#include "store/checkpoint/lmdb_checkpoint.h"

namespace queen::sim {
namespace {

// Syncs are free on tmpfs.
constexpr const char* kMemory = "/dev/shm";

std::filesystem::path temp_root() {
  return std::filesystem::is_directory(kMemory) ? std::filesystem::path(kMemory)
                                                : std::filesystem::temp_directory_path();
}

class PowerAwareFile final : public store::CheckpointFile {
 public:
  PowerAwareFile(disk::RamDisk& disk, std::string directory, std::unique_ptr<store::CheckpointFile> file)
      : disk_(disk), directory_(std::move(directory)), file_(std::move(file)) {}

  Status scan(const RowVisitor& visit) override { return file_->scan(visit); }
  // The disk operations around the commit let the power fail just before or after it.
  Status write(const store::Delta& delta) override {
    if (auto on = disk_.make_dirs(directory_); !on) return on;
    if (auto done = file_->write(delta); !done) return done;
    return disk_.make_dirs(directory_);
  }
  Result<bool> fold(Fold when) override {
    if (auto on = disk_.make_dirs(directory_); !on) return on.error();
    return file_->fold(when);
  }
  Result<store::VerifyProgress> verify(const store::ScanPosition& from, std::size_t rows_max) override {
    return file_->verify(from, rows_max);
  }
  bool fresh() const override { return file_->fresh(); }
  Usage usage() const override { return file_->usage(); }

 private:
  disk::RamDisk& disk_;
  const std::string directory_;
  std::unique_ptr<store::CheckpointFile> file_;
};

}  // namespace

TemporaryDirectory::TemporaryDirectory() {
  path_ = (temp_root() / fmt::format("queen-sim-{}-XXXXXX", getpid())).string();
  INVARIANT(mkdtemp(path_.data()) != nullptr, "no directory for the store");
}

TemporaryDirectory::~TemporaryDirectory() {
  std::error_code ignored;
  std::filesystem::remove_all(path_, ignored);
}

Status LmdbDirectory::powered() const {
  if (disk_.power_is_off()) return Error{Errc::unavailable, "the power is off"};
  return {};
}

Result<bool> LmdbDirectory::exists(const std::string& directory) {
  if (auto on = powered(); !on) return on.error();
  return store::checkpoint_exists(real(directory));
}

Result<std::unique_ptr<store::CheckpointFile>> LmdbDirectory::open(const std::string& directory) {
  if (auto on = powered(); !on) return on.error();
  std::filesystem::create_directories(std::filesystem::path(real(directory)).parent_path());
  // So small that a short history has a journal, and folds of several steps.
  const store::detail::JournalLimits limits{
      .slack_bytes = 0, .fold_bytes_min = 0, .fold_runs = 4, .step_bytes = 1024};
  auto file = store::detail::open_lmdb(real(directory), {}, log_, limits);
  if (!file) return std::move(file).error();
  return std::unique_ptr<store::CheckpointFile>(
      std::make_unique<PowerAwareFile>(disk_, directory, std::move(*file)));
}

void LmdbDirectory::copy_from(const LmdbDirectory& other) {
  std::filesystem::copy(other.real_.path(), real_.path(), std::filesystem::copy_options::recursive);
}

}  // namespace queen::sim
