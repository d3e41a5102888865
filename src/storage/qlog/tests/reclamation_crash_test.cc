// Simulates a power loss at every disk mutation while files are sealed, unlinked and rewritten and logs are
// removed. Every acknowledged message that is live in the durable checkpoint must survive, and reclamation
// must still complete afterwards.
#include "qlog/tests/reclamation_support.h"

namespace queen::qlog::reclamation_crash_test {
namespace {

enum class Loss : bool { all_unsynced, by_sector };

constexpr std::int64_t kLong = 10'000'000'000'000;

struct Script {
  ReclamationNode node;
  std::map<std::uint64_t, std::uint64_t> next_offset;  // acknowledged, by pid

  Script() {
    node.options.segment_bytes = 500;
    node.options.prealloc_min_syncs = 2;
    node.options.prealloc_bytes = 200;
  }

  // Partitions 1 and 2 share a log. The system log holds only entry parts.
  static std::uint64_t log_of(std::uint64_t pid) { return pid < 3 ? 5 : 9; }
  static std::string text(std::uint64_t pid, std::uint64_t offset) {
    return "p" + std::to_string(pid) + " o" + std::to_string(offset) + std::string(offset % 60, '.');
  }

  bool push_some(std::uint64_t pid) {
    for (int i = 0; i < 3; ++i) {
      std::uint64_t& next = next_offset[pid];
      if (!node.append(log_of(pid), pid, next, {text(pid, next), text(pid, next + 1)})) return false;
      next += 2;
      if (!node.touch(0)) return false;
    }
    return true;
  }
  // Returns false once the power is off. A reclaim pass does not report errors, so this probes the disk.
  bool reclamation(bool seal) {
    const auto idle = node.reclamation->idle_pass(seal ? kLong : 0);
    if (!idle) return false;
    node.pass();
    return node.disk.exists("/data").has_value();
  }
  bool run_rounds(int rounds, bool seal) {
    for (int i = 0; i < rounds; ++i) {
      if (!reclamation(seal) || !node.touch(0)) return false;
      node.checkpoint();
    }
    return true;
  }
  bool retain(std::uint64_t pid, std::uint64_t below) {
    if (node.host.partitions.contains(pid) && node.host.partitions[pid].txns_start < below)
      node.dead_below(pid, below);
    return true;
  }

  bool run() {
    if (!node.start()) return false;
    if (!push_some(1) || !push_some(2) || !push_some(3)) return false;
    if (!run_rounds(2, false) || !retain(1, 3) || !retain(2, 2) || !run_rounds(4, true)) return false;
    if (!retain(1, 5) || !retain(3, 6) || !run_rounds(6, true)) return false;  // empties log 9
    if (!push_some(3) || !push_some(1) || !run_rounds(2, false)) return false;
    if (!retain(2, 6) || !retain(1, 10) || !run_rounds(6, true)) return false;
    node.reclamation.reset();
    return node.logs->close().has_value();
  }

  void lose_power(Loss loss, std::uint64_t seed) {
    SeededRandom random(seed);
    if (loss == Loss::by_sector) {
      node.disk.crash_torn(random);
    } else {
      node.disk.crash();
    }
  }

  // Checks the messages above the checkpoint's partition start. Unacknowledged messages may be absent.
  void check() {
    for (const auto& [pid, next] : next_offset) {
      const auto known = node.on_disk.partitions.find(pid);
      const std::uint64_t dead_below = known == node.on_disk.partitions.end() ? 0 : known->second.txns_start;
      const std::uint64_t from = std::min(dead_below, next);
      const auto texts = node.texts({log_of(pid)}, {pid}, from);
      ASSERT_GE(texts.size(), next - from) << pid;
      for (std::size_t i = 0; i < texts.size(); ++i) ASSERT_EQ(texts[i], text(pid, from + i));
    }
  }

  void reopen_and_check() {
    const auto opened = node.start();
    ASSERT_TRUE(opened) << opened.error().what;
    check();
    for (const auto& [path, bytes] : node.disk.files()) {
      EXPECT_FALSE(path.ends_with(".compact") || path.ends_with(".tmp")) << path;
      EXPECT_EQ(path.find(".dead"), std::string::npos) << path;
    }
    // In a real node, replay would recreate these partitions.
    for (const auto& [pid, next] : next_offset)
      node.host.partitions.try_emplace(pid,
                                       ReclamationHost::Partition{.log = {log_of(pid)}, .txns_start = 0});
  }
  // Expires all messages and checks that only the newest entries of the system log remain.
  void finish() {
    for (const auto& [pid, next] : next_offset) node.dead_below(pid, 1'000);
    ASSERT_TRUE(run_rounds(12, true));
    for (const auto& [path, bytes] : node.disk.files())
      EXPECT_TRUE(path.find("/q0/") != std::string::npos || !path.ends_with(".qlog")) << path;
    EXPECT_LT(node.logs->bytes_on_disk(), 2'000u);
  }
};

void crash_everywhere(Loss loss) {
  for (std::uint64_t changes = 0;; ++changes) {
    SCOPED_TRACE(changes);
    Script script;
    script.node.disk.power_off_after(changes);
    const bool finished = script.run();
    if (finished) {
      for (const char* event : {"rewritten", "log_removed"})
        EXPECT_NE(std::ranges::find(script.node.log.events, event), script.node.log.events.end()) << event;
    }
    script.lose_power(loss, changes);
    script.reopen_and_check();
    if (testing::Test::HasFailure()) return;
    script.finish();
    script.lose_power(loss, changes + 1);
    script.reopen_and_check();
    if (testing::Test::HasFailure()) return;
    if (finished) {
      EXPECT_GT(changes, 200u);
      return;
    }
    ASSERT_LT(changes, 5000u);
  }
}

TEST(ReclamationCrash, LosingUnsyncedDataAtEveryMutation) {
  crash_everywhere(Loss::all_unsynced);
}

TEST(ReclamationCrash, TearingUnsyncedDataAtEveryMutation) {
  crash_everywhere(Loss::by_sector);
}

}  // namespace
}  // namespace queen::qlog::reclamation_crash_test
