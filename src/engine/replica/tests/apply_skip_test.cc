#include "replica/raft/apply_skip.h"

#include <gmock/gmock.h>

#include <set>

#include "machine/model/control_entry.h"
#include "replica/raft/log/entries.h"
#include "store/store.h"
#include "support/ram_disk.h"

namespace queen::replica::apply_skip_test {
namespace {

using ::testing::HasSubstr;

const Bytes kHash(machine::kHashBytes, 'h');

// An entry that appends one message at `offset` of the only partition in log `log`.
machine::Entry append_entry(std::uint64_t log, std::uint64_t offset) {
  machine::Append append;
  append.pid = Pid{log};
  append.base_offset = offset;
  append.count = 1;
  append.created_at = 1000;
  append.hashes = kHash;
  return {1000, 1, 1, {{Uuid{}, 0, 1}}, {append}};
}

Result<std::vector<qlog::AppendKey>> append_keys(BytesView entry) {
  std::vector<qlog::AppendKey> keys;
  const auto appends = machine::appends_of(entry);
  for (const auto& append : appends.value()) keys.push_back({append.pid, append.base_offset});
  return keys;
}

// The log is "1:blank 1:a 2:blank 2:b 2:c 2:members 2:d 3:blank 3:e", as term:payload. Entry 4 is b.
class ApplySkip : public ::testing::Test {
 protected:
  static constexpr std::string_view kOriginal = "1:blank 1:a 2:blank 2:b 2:c 2:members 2:d 3:blank 3:e ";
  static constexpr std::string_view kSkipped =
      "1:blank 1:a 2:blank 2:skip 2:skip 2:members 2:skip 3:blank 3:e ";

  ApplySkip() {
    EXPECT_TRUE(disk.make_dirs("/data/raft") && disk.sync_dir("/") && disk.sync_dir("/data"));
    const auto logs = open(disk).value();
    write(*logs, *make_blank_entry({1}, 1, 1000));
    write_append(*logs, {2}, 1, append_entry(7, 0), "a");
    write(*logs, *make_blank_entry({3}, 2, 1000));
    write_append(*logs, {4}, 2, append_entry(7, 1), "b");
    write_append(*logs, {5}, 2, append_entry(8, 0), "c");
    write(*logs, *make_membership_entry({{6}, 1, 7, {{NodeId{1}, true, "a:1", "a:2", 1}}}, 2, 1000));
    write_append(*logs, {7}, 2, append_entry(7, 2), "d");
    write(*logs, *make_blank_entry({8}, 3, 1000));
    write_append(*logs, {9}, 3, append_entry(7, 1), "e");
    EXPECT_TRUE(logs->close());
    settings.apply_skip = {{{4}, machine::entry_digest(append_entry(7, 1))}};
  }

  static void write(qlog::QueueLogs& logs, const qlog::StoredEntry& entry) {
    const qlog::EntryToWrite record = entry.to_write();
    EXPECT_TRUE(logs.sync(logs.write_group({&record, 1}).value()));
  }
  static void write_append(qlog::QueueLogs& logs, EntryIndex index, std::uint64_t term,
                           const machine::Entry& entry, BytesView payload) {
    const auto& append = std::get<machine::Append>(entry.effects.front());
    const LogId log{append.pid.value};
    const qlog::MessageToWrite message{log, append.pid, append.base_offset, 1, 1000, kHash, payload};
    write(logs, {index, term, 1000, machine::encode_entry(entry), {message}, {log}, {}});
  }

  Result<std::unique_ptr<qlog::QueueLogs>> open(disk::Disk& on) {
    qlog::Options options;
    options.directory = "/data/qlog";
    options.segment_bytes = 400;  // the truncation reaches into sealed files
    return qlog::QueueLogs::open(on, runner, options, durable, append_keys, log);
  }

  static std::string text_of(const qlog::StoredEntry& entry) {
    if (!entry.messages.empty()) return std::string(entry.messages.front().payload);
    if (machine::membership_in(entry.entry)) return "members";
    return machine::is_skip_marker(machine::decode_entry(entry.entry).value()) ? "skip" : "blank";
  }

  // Does what a start does, and returns the log or the error.
  std::string boot(disk::Disk& on, const RaftSettings& with) {
    for (;;) {
      const auto logs = open(on);
      if (!logs) return logs.error().what;
      const auto rewritten = skip_entries({on, "/data", with, log}, store, **logs);
      if (!rewritten) return rewritten.error().what;
      if (*rewritten == LogRewritten::yes) continue;
      const auto entries = (*logs)->read_entries({1}, {(*logs)->recovery().last_index}, UINT64_MAX);
      if (!entries) return entries.error().what;
      std::string text;
      for (const auto& entry : *entries) text += fmt::format("{}:{} ", entry.term, text_of(entry));
      return text;
    }
  }
  std::string boot() { return boot(disk, settings); }

  void expect_refused(std::string_view why) {
    EXPECT_THAT(boot(), HasSubstr(std::string(why)));
    EXPECT_EQ(boot(disk, {}), kOriginal);
  }

  // Boots copies of `of` with `with` after a kill and after power losses.
  std::set<std::string> logs_after_crashes(const disk::RamDisk& of, const RaftSettings& with) {
    std::set<std::string> found;
    for (int kind = 0; kind < 4; ++kind) {
      const auto copy = of.copy();
      if (kind == 1) copy->crash();
      if (kind > 1) copy->crash_any(random);
      found.insert(boot(*copy, with));
    }
    return found;
  }
  std::set<std::string> crash_at_each_change(disk::RamDisk& on, const RaftSettings& first,
                                             const RaftSettings& again) {
    std::set<std::string> found;
    on.before_change([&] { found.merge(logs_after_crashes(on, again)); });
    const std::string result = boot(on, first);
    on.before_change(nullptr);
    found.insert(result);
    return found;
  }

  disk::RamDisk disk;
  InlineRunner runner;
  SeededRandom random{1};
  Logger log{null_log(), "test"};
  qlog::DurableState durable;
  store::Store store;
  RaftSettings settings;
};

TEST_F(ApplySkip, ReplacesTheEntryAndTheLaterCommandsOfItsTermOnce) {
  EXPECT_EQ(boot(), kSkipped);
  disk.crash();
  EXPECT_FALSE(disk.exists(skip_journal_path("/data")).value());
  EXPECT_EQ(boot(), kSkipped);
  EXPECT_EQ(boot(disk, {}), kSkipped);
}

TEST_F(ApplySkip, LeavesAnEntryThatHasNotArrivedToTheLeader) {
  settings.apply_skip = {{{10}, ""}};
  EXPECT_EQ(boot(), kOriginal);
}

TEST_F(ApplySkip, RefusesAnotherDigest) {
  settings.apply_skip.push_back({{9}, "0123456789abcdef"});
  expect_refused("entry 9 has the digest");
}

TEST_F(ApplySkip, RefusesBlankAndMembershipEntries) {
  for (const std::uint64_t index : {3, 6}) {
    settings.apply_skip = {{{index}, ""}};
    expect_refused("is a blank or membership entry");
  }
}

TEST_F(ApplySkip, RefusesAnAppliedEntry) {
  durable.durable_index = durable.qlog_durable_index = 4;
  expect_refused("has been applied on this node");
}

TEST_F(ApplySkip, ReplacesTheRestOfTheTermAfterAnAppliedMarker) {
  durable.durable_index = durable.qlog_durable_index = 4;
  store.put(store::Keyspace::meta, store::meta_apply_skipped({4}), store::encode_meta_u64(2));
  EXPECT_EQ(boot(), "1:blank 1:a 2:blank 2:b 2:skip 2:members 2:skip 3:blank 3:e ");
}

TEST_F(ApplySkip, ACrashAtAnyStepIsFinishedByTheNextStart) {
  EXPECT_EQ(crash_at_each_change(disk, settings, settings), std::set{std::string(kSkipped)});
}

TEST_F(ApplySkip, ACrashLosesNoEntryEvenIfTheSettingIsThenRemoved) {
  EXPECT_EQ(crash_at_each_change(disk, settings, {}),
            (std::set{std::string(kOriginal), std::string(kSkipped)}));
}

// A killed process leaves unsynced changes, which the second start sees and a power loss may undo.
TEST_F(ApplySkip, APowerLossAfterAKillLosesNoEntry) {
  for (std::uint64_t changes = 0;; ++changes) {
    const auto copy = disk.copy();
    copy->power_off_after(changes);
    boot(*copy, settings);
    if (!copy->power_is_off()) break;
    copy->end_process();
    ASSERT_THAT(crash_at_each_change(*copy, {}, {}), ::testing::IsSubsetOf({kOriginal, kSkipped})) << changes;
    copy->crash();
    ASSERT_FALSE(copy->exists(skip_journal_path("/data")).value()) << "it would remove later entries";
  }
}

TEST_F(ApplySkip, RefusesADamagedJournal) {
  std::unique_ptr<disk::RamDisk> interrupted;
  disk.before_change([&] {
    if (auto copy = disk.copy(); !interrupted && copy->exists(skip_journal_path("/data")).value())
      interrupted = std::move(copy);
  });
  boot();
  disk.before_change(nullptr);
  ASSERT_TRUE(interrupted->open(skip_journal_path("/data"), disk::Open::read_write).value()->pwrite(9, "x"));
  EXPECT_THAT(boot(*interrupted, settings), HasSubstr("is damaged"));
}

}  // namespace
}  // namespace queen::replica::apply_skip_test
