#include "app/memory_limit.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>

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

TEST(FitToMemory, ScalesTheDefaultBudgetDownAndKeepsWhatIsSet) {
  const auto budget_mb = [](std::uint64_t set_mb, std::uint64_t limit_set_mb, std::uint64_t found_mb) {
    NodeSettings settings;
    settings.broker.dedup.bytes_max = set_mb << 20;
    settings.broker.memory.limit_bytes = limit_set_mb << 20;
    fit_to_memory(settings, [](std::string_view) { return std::nullopt; }, found_mb << 20);
    return settings.broker.dedup.bytes_max >> 20;
  };
  EXPECT_EQ(budget_mb(0, 0, 8192), 384U);
  EXPECT_EQ(budget_mb(0, 0, 512), 128U);
  EXPECT_EQ(budget_mb(0, 256, 8192), 64U);
  EXPECT_EQ(budget_mb(1000, 0, 512), 1000U);
}

TEST(FitToMemory, ScalesOnlyTheBuffersThatAreNotSet) {
  NodeSettings settings;
  settings.sink.emplace();
  const auto environment = [](std::string_view name) {
    return name == "QUEEN_HTTP_BODY_BUDGET_MB" ? std::optional<std::string>("256") : std::nullopt;
  };
  fit_to_memory(settings, environment, 512 << 20);
  EXPECT_EQ(settings.sink->node.memory_bytes >> 20, 128U);
  EXPECT_EQ(settings.api.ephemeral.node_bytes_max >> 20, 64);
  EXPECT_EQ(settings.http.body_budget_bytes >> 20, 256U);
  EXPECT_EQ(settings.broker.responses->bytes_max() >> 20, 32U);
  EXPECT_EQ(settings.broker.responses, settings.api.responses);
}

}  // namespace
}  // namespace queen::app::memory_limit_test
