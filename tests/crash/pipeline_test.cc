// Writes the same entries through the replicator serially and pipelined (one group is written while the
// previous one is synced). Both must produce the same log bytes and the same store, except for the
// field that says how far the log was synced.
#include <gtest/gtest.h>

#include <algorithm>
#include <condition_variable>
#include <cstring>
#include <mutex>

#include "broker/settings.h"
#include "crash/workload.h"
#include "machine/apply/apply.h"
#include "qlog/format/record.h"
#include "replica/local/local_replicator.h"
#include "support/blocking_disk.h"
#include "support/manual_clock.h"
#include "support/store_digest.h"

namespace queen::crash {
namespace {

struct History {
  std::vector<Planned> entries;
  std::uint64_t digest = 0;  // the store digest of the node that planned the entries
};

History history_of(const LogConfig& log_config, std::uint64_t seed) {
  History history;
  disk::RamDisk disk;
  EXPECT_TRUE(disk.make_dirs("/data"));
  Workload work(disk, log_config.options, seed);
  work.on_planned = [&](const Planned& planned) { history.entries.push_back(planned); };
  EXPECT_TRUE(work.start());
  work.run_every_kind();
  work.run(100);
  EXPECT_EQ(work.violation(), "");
  history.digest = work.digest_at(work.acknowledged()).value_or(0);
  return history;
}

struct FinalState {
  std::map<std::string, Bytes> logs;  // files and indexes
  std::uint64_t digest = 0, recovered = 0;
};

enum class Pace : std::uint8_t {
  one_at_a_time,
  pipelined,
  pipelined_forced,  // blocks the syncs of the second half until two writes have happened
};

Bytes without_synced_seqs(BytesView file) {
  Bytes out(file.substr(0, qlog::kFileHeaderBytes));
  for (auto found = qlog::scan_record(file.substr(out.size())); found.outcome == qlog::Scan::record;
       found = qlog::scan_record(file.substr(out.size()))) {
    if (found.record.is_part()) found.record.count = 0;
    qlog::append_record(out, found.record, found.record.body);
  }
  return out.append(file.substr(out.size()));
}

// A node that runs only the writer, the syncer and apply.
class WriterNode {
 public:
  WriterNode(NodeOptions options, std::size_t group_entries_max) {
    EXPECT_TRUE(ram_.make_dirs("/data"));
    settings_.directory = "/data";
    settings_.logs = std::move(options.logs);
    settings_.checkpoint_home = &checkpoints_;
    open();
    replica::Events events;
    events.on_committed = [this](const std::vector<replica::EntryPtr>& entries) { committed(entries); };
    events.on_lost = [](EntryIndex, const Error& cause) { ADD_FAILURE() << cause.what; };
    events.on_stopped = [](const Error& cause) { ADD_FAILURE() << cause.what; };
    replicator_ = replica::local_replicator({group_entries_max, 4U << 20})(
        {*opened_->logs, EntryIndex{1}, writer_, syncer_, std::move(events), log_});
  }
  ~WriterNode() {
    controller_.unblock();
    replicator_->stop();
    writer_.stop();
    syncer_.stop();
  }

  FinalState write(const History& history, Pace pace) {
    const std::size_t half = history.entries.size() / 2;
    std::size_t blocked_at = 0;
    for (const Planned& planned : history.entries) {
      if (pace == Pace::pipelined_forced && planned.index == half) {
        EXPECT_TRUE(wait_until(planned.index - 1));
        controller_.block();
        blocked_at = controller_.writes();
      }
      EXPECT_TRUE(replicator_->propose(std::make_shared<replica::LogEntry>(*planned.proposal), {}));
      if (pace == Pace::one_at_a_time) {
        EXPECT_TRUE(wait_until(planned.index));
      }
    }
    if (pace == Pace::pipelined_forced) {
      EXPECT_TRUE(controller_.wait_for_writes(blocked_at + 2));
      EXPECT_EQ(replicator_->committed().value, half - 1);
      controller_.unblock();
    }
    EXPECT_TRUE(wait_until(history.entries.size()));
    return stop();
  }

 private:
  void open() {
    auto opened = broker::open_directory(settings_, disk_, runner_, clock_, {}, log_);
    ASSERT_TRUE(opened) << opened.error().what;
    opened_.emplace(std::move(*opened));
  }
  void committed(const std::vector<replica::EntryPtr>& entries) {
    for (const auto& each : entries) {
      const auto entry = machine::decode_entry(each->entry);
      ASSERT_TRUE(entry);
      const auto done = machine::apply_entry(*opened_->store, each->index, 0, *entry);
      ASSERT_TRUE(done) << done.error().what;
    }
    const std::lock_guard guard(mutex_);
    applied_ = entries.back()->index.value;
    changed_.notify_all();
  }
  bool wait_until(std::uint64_t index) {
    std::unique_lock guard(mutex_);
    return changed_.wait_for(guard, std::chrono::seconds(60), [&] { return applied_ >= index; });
  }
  FinalState stop() {
    replicator_->stop();
    FinalState left;
    left.digest = digest_of(*opened_->store);
    EXPECT_TRUE(opened_->logs->close());
    opened_.reset();
    for (auto& [path, bytes] : ram_.files())
      if (path.starts_with("/data/qlog/"))
        left.logs[path] = path.ends_with(".qlog") ? without_synced_seqs(bytes) : bytes;
    open();
    left.recovered = digest_of(*opened_->store);
    return left;
  }

  disk::RamDisk ram_;
  disk::DiskController controller_;
  disk::BlockingDisk disk_{ram_, controller_};
  DiskCheckpoints checkpoints_{ram_};
  ManualClock clock_;
  qlog::InlineRunner runner_;
  Logger log_{null_log(), "crash"};
  broker::Settings settings_;
  std::optional<broker::OpenedStorage> opened_;
  std::mutex mutex_;  // guards applied_
  std::condition_variable changed_;
  std::uint64_t applied_ = 0;
  SystemClock system_clock_;
  ThreadExecutor writer_{"queen-writer", system_clock_}, syncer_{"queen-syncer", system_clock_};
  std::unique_ptr<replica::Replicator> replicator_;
};

FinalState write(const History& history, const NodeOptions& options, std::size_t group_entries_max,
                 Pace pace) {
  return WriterNode(options, group_entries_max).write(history, pace);
}

void expect_same(const FinalState& left, const FinalState& right) {
  EXPECT_EQ(left.digest, right.digest);
  EXPECT_EQ(left.recovered, right.recovered);
  ASSERT_EQ(left.logs.size(), right.logs.size());
  for (const auto& [path, bytes] : left.logs) {
    ASSERT_TRUE(right.logs.contains(path)) << path;
    EXPECT_TRUE(bytes == right.logs.at(path)) << path;
  }
}

// With identical groups, the files also roll at the same positions.
TEST(Pipeline, MatchesSerialWriter) {
  for (const LogConfig& log_config : log_configs()) {
    for (std::uint64_t seed = 21; seed < 24; ++seed) {
      SCOPED_TRACE(log_config.name + ", seed " + std::to_string(seed));
      const History history = history_of(log_config, seed);
      ASSERT_GT(history.entries.size(), 50U);
      const FinalState serial = write(history, log_config.options, 1, Pace::one_at_a_time);
      const FinalState pipelined = write(history, log_config.options, 1, Pace::pipelined);
      EXPECT_EQ(serial.digest, history.digest);
      EXPECT_EQ(serial.recovered, history.digest);
      EXPECT_GT(serial.logs.size(), 10U);
      expect_same(serial, pipelined);
    }
  }
}

// Returns the records of a file, sorted so that the result does not depend on group boundaries.
std::vector<Bytes> records_of(const Bytes& file) {
  std::vector<Bytes> records;
  for (std::size_t at = qlog::kFileHeaderBytes; at < file.size();) {
    std::uint32_t length = 0;
    std::memcpy(&length, file.data() + at, sizeof length);
    records.push_back(file.substr(at, sizeof length + length));
    at += sizeof length + length;
  }
  std::sort(records.begin(), records.end());
  return records;
}

// Grouping may affect the order of the records, but not their contents.
TEST(Pipeline, RecordsDoNotDependOnGrouping) {
  for (LogConfig log_config : log_configs()) {
    SCOPED_TRACE(log_config.name);
    log_config.options.logs.segment_bytes = 1U << 20;
    const History history = history_of(log_config, 25);
    const FinalState serial = write(history, log_config.options, 1, Pace::one_at_a_time);
    EXPECT_EQ(serial.recovered, history.digest);
    for (const auto& [entries_max, pace] :
         {std::pair{4096, Pace::pipelined_forced}, std::pair{3, Pace::pipelined}}) {
      const FinalState grouped =
          write(history, log_config.options, static_cast<std::size_t>(entries_max), pace);
      EXPECT_EQ(serial.digest, grouped.digest);
      EXPECT_EQ(serial.recovered, grouped.recovered);
      ASSERT_EQ(serial.logs.size(), grouped.logs.size());
      for (const auto& [path, bytes] : serial.logs) {
        ASSERT_TRUE(grouped.logs.contains(path)) << path;
        if (path.ends_with(".qlog")) {
          EXPECT_TRUE(records_of(bytes) == records_of(grouped.logs.at(path))) << path;
        }
      }
    }
  }
}

}  // namespace
}  // namespace queen::crash
