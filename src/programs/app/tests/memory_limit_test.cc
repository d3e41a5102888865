#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>

#include "app/process.h"

namespace queen::app::memory_limit_test {
namespace {

constexpr std::uint64_t kMachine = 1'000'000;

class MemoryLimit : public ::testing::Test {
 protected:
  MemoryLimit() { EXPECT_NE(mkdtemp(root_.data()), nullptr); }
  ~MemoryLimit() override { std::filesystem::remove_all(root_); }

  void write(const std::string& path, const std::string& text) {
    std::filesystem::create_directories(std::filesystem::path(root_ + path).parent_path());
    std::ofstream(root_ + path) << text << '\n';
  }

  std::string root_ = ::testing::TempDir() + "queen-cgroup-XXXXXX";
};

TEST_F(MemoryLimit, IsTheMachinesWithoutALowerOne) {
  EXPECT_EQ(memory_limit(root_, kMachine), kMachine);
  write("/proc/self/cgroup", "0::/");
  write("/sys/fs/cgroup/memory.max", "2000000");
  EXPECT_EQ(memory_limit(root_, kMachine), kMachine);
}

TEST_F(MemoryLimit, IsTheLowestOfTheAncestors) {
  write("/proc/self/cgroup", "0::/a/b/c");
  write("/sys/fs/cgroup/a/b/c/memory.max", "max");
  write("/sys/fs/cgroup/a/b/memory.max", "7000");
  write("/sys/fs/cgroup/a/memory.max", "5000");
  write("/sys/fs/cgroup/other/memory.max", "1000");
  EXPECT_EQ(memory_limit(root_, kMachine), 5000U);
}

TEST_F(MemoryLimit, IsFoundInAVersion1ContainerThatSeesOnlyItsOwnGroup) {
  write("/proc/self/cgroup", "5:cpu,cpuacct:/docker/x\n4:memory:/docker/x\n0::/");
  write("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000");
  EXPECT_EQ(memory_limit(root_, kMachine), 3000U);
}

}  // namespace
}  // namespace queen::app::memory_limit_test
