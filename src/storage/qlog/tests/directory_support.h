// A fixture for tests of directory files.
#pragma once

#include <fmt/format.h>

#include "qlog/tests/reclamation_support.h"
#include "qlog/tests/watched_disk.h"

namespace queen::qlog {

// Fills one log with sealed files. Partitions 1 and 2 span many files; each file also has its own partition.
struct DirectoryNode : ReclamationNode {
  WatchedDisk watched{disk};
  std::uint64_t filled = 0;
  using Node::put;
  using ReclamationNode::put;

  DirectoryNode() {
    effective_disk = &watched;
    options.segment_bytes = 33;
  }
  ~DirectoryNode() {
    reclamation.reset();
    logs.reset();
  }
  void fill(std::uint64_t files) {
    for (std::uint64_t i = 0; i < files; ++i) {
      const std::uint64_t n = filled++;
      TestEntry entry = push(written + 1, 5, 1, 2 * n, {"a" + std::to_string(n), "b" + std::to_string(n)});
      if (n % 3 == 0) entry.messages.push_back({{5}, {2}, n / 3, {"c" + std::to_string(n)}});
      entry.messages.push_back({{5}, {1000 + n}, 0, {"d"}});
      for (const auto& messages : entry.messages)
        host.partitions.try_emplace(messages.pid.value,
                                    ReclamationHost::Partition{.log = {5}, .txns_start = 0});
      ASSERT_TRUE(put({entry}));
    }
  }
  std::vector<std::string> directory_names() const {
    std::vector<std::string> names;
    for (const auto& [path, bytes] : disk.files())
      if (path.ends_with(".qdx")) names.push_back(path.substr(path.rfind('/') + 1));
    return names;
  }
  // Returns the results of every kind of lookup and read, for comparison before and after a change.
  std::vector<std::string> query_results() {
    std::vector<std::string> all;
    for (const std::uint64_t pid :
         {std::uint64_t{1}, std::uint64_t{2}, std::uint64_t{1003}, std::uint64_t{9}}) {
      for (std::uint64_t from = 0; from <= 2 * filled; from += 1 + filled / 20) {
        const auto located = logs->locate({5}, {pid}, from, 3);
        EXPECT_TRUE(located);
        for (const auto& at : *located) all.push_back(fmt::format("{} {} {}", pid, at.base_offset, at.end));
        const auto first_offset =
            logs->offset_for_timestamp({5}, {pid}, 0, 10'000, 1'000'000 + static_cast<std::int64_t>(from));
        EXPECT_TRUE(first_offset);
        all.push_back(fmt::format("{} since {}", pid, *first_offset));
      }
      for (const auto& text : texts({5}, {pid})) all.push_back(text);
    }
    return all;
  }
};

}  // namespace queen::qlog
