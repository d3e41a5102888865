// A fixture that keeps a model of the entries, for tests of truncate() and read_entries().
#pragma once

#include <fmt/format.h>

#include "qlog/tests/reclamation_support.h"

namespace queen::qlog {

// Prints every field of an EntryToWrite or a StoredEntry.
template <class Entry>
std::string describe(const Entry& entry) {
  std::string text = fmt::format("entry {} term {} at {} bytes {:x} logs", entry.index.value, entry.term,
                                 entry.now_us, xxh3_64(entry.entry));
  for (const LogId log : entry.touched) text += fmt::format(" {}", log.value);
  for (const MessageToWrite& message : entry.messages)
    text += fmt::format(" [q{} pid {} offset {}+{} at {} hashes {:x} payload {:x} {}]", message.log.value,
                        message.pid.value, message.base_offset, message.count, message.created_at,
                        xxh3_64(message.hashes), xxh3_64(message.payload), message.compressed);
  return text;
}

template <class Entries>
std::vector<std::string> describe_all(const Entries& entries) {
  std::vector<std::string> all;
  for (const auto& entry : entries) all.push_back(describe(entry));
  return all;
}

// Partition `pid` is stored in log `pid / 10`.
struct EntriesNode : ReclamationNode {
  static constexpr std::uint64_t kAnySize = UINT64_MAX;

  std::vector<TestEntry> model;                 // entry i + 1
  std::map<std::uint64_t, std::uint64_t> ends;  // next offset, by pid
  std::uint64_t term = 1;                       // part of every payload, so that reused offsets differ
  std::int64_t idle_us = 10'000'000'000'000;

  using Node::put;
  using ReclamationNode::put;

  // Adds an entry with one message for each of `pids` to the model.
  TestEntry next(const std::vector<std::uint64_t>& pids, std::size_t padding = 0) {
    TestEntry entry{.index = model.size() + 1, .messages = {}, .touched = {}, .note = "note", .term = term};
    for (const std::uint64_t pid : pids) {
      std::string text = fmt::format("term {} entry {} ", term, entry.index);
      while (text.size() < padding) text += fmt::format("{:x}", xxh3_64(text));
      entry.messages.push_back({{pid / 10}, {pid}, ends[pid]++, {text}});
    }
    if (pids.empty()) entry.touched = {kSystemLog};
    model.push_back(entry);
    return entry;
  }
  void add(const std::vector<std::uint64_t>& pids, std::size_t padding = 0) {
    const auto done = put({next(pids, padding)});
    ASSERT_TRUE(done) << done.error().what;
  }
  // Adds entries over four logs, with appends that are in neither log nor partition order.
  void add_mixed(std::size_t count) {
    const std::vector<std::vector<std::uint64_t>> kinds = {{52, 31, 51, 31}, {}, {31}, {71, 51}, {51}};
    for (std::size_t i = 0; i < count; ++i) add(kinds[(model.size() + term) % kinds.size()]);
  }
  void forget_from(std::uint64_t first) {
    for (; model.size() >= first; model.pop_back())
      for (const auto& messages : model.back().messages) --ends[messages.pid.value];
    written = model.size();
    ++term;
  }
  void must_truncate(std::uint64_t first) {
    const auto done = logs->truncate({first});
    ASSERT_TRUE(done) << done.error().what;
    forget_from(first);
  }
  void seal_all() { ASSERT_TRUE(reclamation->idle_pass(idle_us += 1'000'000'000)); }

  // Takes a checkpoint of the entries up to `applied`. As in a cluster, it lists the files of later entries
  // too.
  void checkpoint_at(std::uint64_t applied, std::uint64_t floor) {
    tails.clear();
    TestCheckpoint taken = begin_checkpoint();
    for (std::uint64_t i = on_disk.state.durable_index; i < applied; ++i) {
      const TestGroup group({model[i]});
      const auto entries = group.entries();
      for (const LogId id : entries.front().touched) taken.state.tails[id] = i + 1;
    }
    taken.state.durable_index = taken.state.qlog_durable_index = applied;
    commit(std::move(taken));
    host.floor = floor;
  }
  void restart() {
    const std::uint64_t floor = host.floor;
    disk.crash();
    must_start();
    host.floor = floor;
  }

  std::vector<std::string> expected(std::uint64_t first, std::uint64_t last) const {
    const TestGroup group({model.begin() + static_cast<std::ptrdiff_t>(first - 1),
                           model.begin() + static_cast<std::ptrdiff_t>(last)});
    return describe_all(group.entries());
  }
  // Reads in batches of `bytes_max`. An error is returned as the last element.
  std::vector<std::string> stored(std::uint64_t first, std::uint64_t last,
                                  std::uint64_t bytes_max = kAnySize) {
    std::vector<std::string> all;
    while (first + all.size() <= last) {
      const auto batch = logs->read_entries({first + all.size()}, {last}, bytes_max);
      if (!batch) all.push_back(batch.error().what);
      if (!batch) break;
      for (const auto& entry : *batch) all.push_back(describe(entry));
    }
    return all;
  }
  std::vector<std::string> expected_texts(std::uint64_t pid) const {
    std::vector<std::string> all;
    for (const auto& entry : model)
      for (const auto& messages : entry.messages)
        if (messages.pid.value == pid) all.push_back(messages.texts.front());
    return all;
  }
  void expect_model() {
    EXPECT_EQ(stored(1, model.size()), expected(1, model.size()));
    EXPECT_FALSE(logs->read_entries({model.size() + 1}, {model.size() + 1}, kAnySize));
    for (const auto& [pid, end] : ends) EXPECT_EQ(texts({pid / 10}, {pid}), expected_texts(pid)) << pid;
    EXPECT_TRUE(logs->damaged_files().empty());
  }
  std::string marker() const { return detail::truncation_marker_path(options.directory); }
};

}  // namespace queen::qlog
