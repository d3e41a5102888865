// Makes one disk call fail. Whether the node continues or stops, a restart must find every acknowledged entry
// and no rejected one.
#include <execinfo.h>
#include <gtest/gtest.h>

#include <array>
#include <cerrno>
#include <set>

#include "crash/long_run.h"
#include "crash/workload.h"
#include "support/manual_clock.h"
#include "support/store_digest.h"

namespace queen::crash {
namespace {

using disk::RamOp;

struct Fault {
  RamOp op = RamOp::pwrite;
  Errc code = Errc::unavailable;
  int sys_errno = EIO;
  bool half_written = false;
};

const std::vector<RamOp> kOperations{RamOp::open,   RamOp::pread,       RamOp::pwrite,     RamOp::sync,
                                     RamOp::size,   RamOp::truncate,    RamOp::list,       RamOp::make_dirs,
                                     RamOp::rename, RamOp::remove_file, RamOp::remove_dir, RamOp::sync_dir};

std::vector<Fault> errors() {
  std::vector<Fault> faults;
  for (const RamOp op : kOperations) faults.push_back({op, Errc::unavailable, EIO});
  return faults;
}
std::vector<Fault> full_volumes() {
  std::vector<Fault> faults;
  for (const RamOp op : {RamOp::open, RamOp::pwrite, RamOp::make_dirs, RamOp::rename, RamOp::truncate})
    faults.push_back({op, Errc::full, ENOSPC});
  return faults;
}
std::vector<Fault> short_writes() {
  return {{RamOp::pwrite, Errc::unavailable, EIO, true}, {RamOp::pwrite, Errc::full, ENOSPC, true}};
}

// A node expects its data directory to exist.
void make_directory(disk::RamDisk& disk) {
  ASSERT_TRUE(disk.make_dirs("/data"));
  ASSERT_TRUE(disk.sync_dir("/"));
}
void run_script(Workload& work) {
  if (work.start()) work.run_every_kind();
}

// For each operation, the hash of the call stack of every call that the workload makes.
using CallPaths = std::map<RamOp, std::vector<std::uint64_t>>;
CallPaths call_paths(const LogConfig& log_config) {
  CallPaths paths;
  disk::RamDisk disk;
  make_directory(disk);
  Workload work(disk, log_config.options, 3);
  disk.on_call([&](RamOp op) {
    std::array<void*, 48> frames{};
    const int depth = backtrace(frames.data(), static_cast<int>(frames.size()));
    paths[op].push_back(xxh3_64({reinterpret_cast<const char*>(frames.data()),  // addresses only
                                 static_cast<std::size_t>(depth) * sizeof(void*)}));
  });
  run_script(work);
  return paths;
}

enum class Calls : bool {
  of_every_path,  // the first and last call from each distinct call stack
  all,
};

// Returns the 1-based numbers of the calls to fail.
std::set<std::uint64_t> chosen(const std::vector<std::uint64_t>& paths, Calls calls) {
  std::set<std::uint64_t> numbers;
  std::map<std::uint64_t, std::uint64_t> last;
  for (std::uint64_t nth = 1; nth <= paths.size(); ++nth) {
    const auto [known, first] = last.insert_or_assign(paths[nth - 1], nth);
    if (first || calls == Calls::all) numbers.insert(nth);
  }
  for (const auto& [path, nth] : last) numbers.insert(nth);
  return numbers;
}

void reopen_and_check(const disk::RamDisk& left, const NodeOptions& options, const Workload& work,
                      int variant) {
  const auto disk = left.copy();
  SeededRandom random(work.acknowledged() + static_cast<std::uint64_t>(variant));
  if (variant == 1) disk->crash();
  if (variant == 2) disk->crash_any(random);
  ManualClock clock;
  MiniNode node(*disk, clock, options);
  const auto opened = node.open();
  ASSERT_TRUE(opened) << opened.error().what;
  ASSERT_GE(node.applied(), work.acknowledged());
  ASSERT_LE(node.applied(), work.written());
  ASSERT_EQ(difference(work.model_at(node.applied()), node), "");
  if (const auto live = work.digest_at(node.applied())) {
    ASSERT_EQ(*live, digest_of(node.store()));
  }
}

void fail_once(const LogConfig& log_config, const Fault& fault, std::uint64_t nth) {
  disk::RamDisk disk;
  make_directory(disk);
  Workload work(disk, log_config.options, 3);
  work.reads = Reads::may_fail;
  if (fault.half_written) {
    disk.fail_half_written(nth, fault.code, fault.sys_errno);
  } else {
    disk.fail(fault.op, nth, fault.code, fault.sys_errno);
  }
  run_script(work);
  EXPECT_EQ(disk.failures_left(), 0U);
  EXPECT_EQ(work.violation(), "");
  work.node().kill();
  for (int variant = 0; variant < 3; ++variant)
    if (!testing::Test::HasFailure()) reopen_and_check(disk, log_config.options, work, variant);
}

// Returns how many calls failed.
std::uint64_t fail_each(const std::vector<Fault>& faults, Calls calls) {
  std::uint64_t failed = 0;
  for (const LogConfig& log_config : log_configs()) {
    CallPaths paths = call_paths(log_config);
    for (const Fault& fault : faults) {
      for (const std::uint64_t nth : chosen(paths[fault.op], calls)) {
        ++failed;
        fail_once(log_config, fault, nth);
        if (!testing::Test::HasFailure()) continue;
        ADD_FAILURE() << log_config.name << ": call " << nth << " of operation " << static_cast<int>(fault.op)
                      << (fault.half_written ? ", half written" : "");
        return failed;
      }
    }
  }
  return failed;
}

TEST(Faults, IoErrorLosesNoAcknowledgedEntry) {
  const std::uint64_t failed = fail_each(errors(), Calls::of_every_path);
  std::printf("calls that failed: %llu\n", static_cast<unsigned long long>(failed));
  EXPECT_GT(failed, 1'000u);
}

TEST(Faults, FullVolumeLeavesNoRejectedEntry) {
  const std::uint64_t failed = fail_each(full_volumes(), Calls::of_every_path);
  std::printf("calls on a full volume: %llu\n", static_cast<unsigned long long>(failed));
  EXPECT_GT(failed, 500u);
}

TEST(Faults, PartialWriteLeavesNoRejectedEntry) {
  const std::uint64_t failed = fail_each(short_writes(), Calls::of_every_path);
  std::printf("writes that ended half way: %llu\n", static_cast<unsigned long long>(failed));
  EXPECT_GT(failed, 300u);
}

// Checks that the tests above cover every disk operation.
TEST(Faults, TheScriptUsesEveryOperation) {
  std::map<RamOp, std::size_t> stacks;
  std::size_t calls = 0;
  for (const LogConfig& log_config : log_configs()) {
    for (const auto& [op, paths] : call_paths(log_config)) {
      stacks[op] += std::set<std::uint64_t>(paths.begin(), paths.end()).size();
      calls += paths.size();
    }
  }
  std::size_t sum = 0;
  for (const RamOp op : kOperations) {
    EXPECT_GT(stacks[op], 0U) << static_cast<int>(op);
    sum += stacks[op];
  }
  std::printf("%zu disk calls from %zu call stacks\n", calls, sum);
  EXPECT_GT(sum, 500U);
}

class EveryCall : public testing::Test {
 public:
  void TestBody() override {
    std::uint64_t failed = 0;
    for (const auto& faults : {errors(), full_volumes(), short_writes()})
      if (!HasFailure()) failed += fail_each(faults, Calls::all);
    std::printf("calls that failed: %llu\n", static_cast<unsigned long long>(failed));
  }
};

// The write that fills the volume is partial. Space is then freed, as retention would do.
TEST(Faults, WritesResumeAfterSpaceIsFreed) {
  std::uint64_t rejected = 0;
  for (const LogConfig& log_config : log_configs()) {
    SCOPED_TRACE(log_config.name);
    for (std::uint64_t free_bytes = 0; free_bytes < 30'000; free_bytes += 691) {
      SCOPED_TRACE(free_bytes);
      disk::RamDisk disk;
      make_directory(disk);
      Workload work(disk, log_config.options, 3);
      disk.set_free_bytes(free_bytes);
      run_script(work);
      rejected += work.rejected();
      disk.set_free_bytes(std::nullopt);
      if (work.node().is_open() && !work.node().stopped()) {
        const std::uint64_t before = work.acknowledged();
        work.run(20);
        EXPECT_GT(work.acknowledged(), before);
      }
      ASSERT_EQ(work.violation(), "");
      work.node().kill();
      for (int variant = 0; variant < 3; ++variant) {
        reopen_and_check(disk, log_config.options, work, variant);
        if (HasFailure()) return;
      }
    }
  }
  EXPECT_GT(rejected, 300u);
}

}  // namespace

void register_every_call() {
  testing::RegisterTest("Faults", "EveryCallOfEveryOperation", nullptr, nullptr, __FILE__, __LINE__,
                        []() -> testing::Test* { return new EveryCall; });
}

}  // namespace queen::crash
