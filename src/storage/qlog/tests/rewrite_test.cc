// Tests the rewriting of sealed files, and its interaction with checkpoints, recovery and concurrent readers.
#include <atomic>
#include <cerrno>
#include <thread>

#include "qlog/log/record_read.h"
#include "qlog/log_set/queue_logs_impl.h"
#include "qlog/tests/reclamation_support.h"

namespace queen::qlog::rewrite_test {
namespace {

using Texts = std::vector<std::string>;

TEST(Rewrite, WaitsForCheckpointBegunAfterLivenessScan) {
  ReclamationNode node;
  one_sealed_file(node, 5, 3);
  node.dead_below(1, 1);
  const Bytes old = node.bytes_of(node.file(5, 1));
  TestCheckpoint before = node.begin_checkpoint();
  ASSERT_EQ(node.pass().rewritten, 1u);
  node.commit(std::move(before));
  node.pass();
  EXPECT_EQ(node.bytes_of(node.file(5, 1)), old);
  EXPECT_TRUE(node.has(node.rewrite_of(5, 1)));
  EXPECT_TRUE(node.logs->files_changed()) << "an idle node takes that checkpoint too";
  node.checkpoint();
  node.pass();
  EXPECT_NE(node.bytes_of(node.file(5, 1)), old);
  EXPECT_FALSE(node.has(node.rewrite_of(5, 1)));
}

// A snapshot of that checkpoint would end with this file, and so needs its entry parts.
TEST(Purge, KeepsTheFileThatTheCheckpointListsLast) {
  ReclamationNode node;
  node.options.segment_bytes = 1U << 20;
  node.must_start();
  ASSERT_TRUE(node.append(6, 2, 0, {"live"}));
  node.checkpoint();
  node.reclamation->begin_purge({node.written});
  ASSERT_FALSE(node.reclamation->purge_pass(1).value());
  ASSERT_FALSE(node.reclamation->purge_pass(1).value());

  const Bytes sealed = node.bytes_of(node.file(6, 1));
  ASSERT_EQ(node.pass().rewritten, 1U);
  node.pass();
  EXPECT_EQ(node.bytes_of(node.file(6, 1)), sealed);

  node.checkpoint();
  node.pass();
  EXPECT_LT(node.bytes_of(node.file(6, 1)).size(), sealed.size());
}

TEST(Purge, RemovesEntriesAndDeadRecordsBelowTheThresholdOnceTheFloorAllows) {
  ReclamationNode node;
  node.settings.min_dead_pct = 90;
  one_sealed_file(node, 5, 30);
  ASSERT_TRUE(node.append(6, 2, 0, {"live"}));
  for (const std::uint64_t log : {6U, 7U})
    ASSERT_TRUE(
        node.put({{.index = node.written + 1, .messages = {}, .touched = {{log}}, .note = "secret"}}));
  node.dead_below(1, 1);
  const auto files_with = [&](std::string_view text) {
    return std::ranges::count_if(node.disk.files(), [&](const auto& file) {
      return node.bytes_of(file.first).find(text) != Bytes::npos;
    });
  };
  node.reclamation->begin_purge({node.written});
  for (int i = 0; i < 5; ++i, node.pass()) ASSERT_FALSE(node.reclamation->purge_pass(1).value());
  ASSERT_EQ(files_with("secret") + files_with("text 0"), 3);
  for (int i = 0; !node.reclamation->purge_pass(1).value(); ++i, node.pass()) {
    ASSERT_LT(i, 10);
    node.checkpoint();
  }
  EXPECT_EQ(files_with("secret") + files_with("text 0"), 0);
  EXPECT_EQ(files_with("live") + files_with("text 29"), 2);

  node.reclamation->begin_purge({node.written});
  EXPECT_EQ(node.pass().rewritten, 0U);
  EXPECT_TRUE(node.reclamation->purge_pass(1).value());
  node.must_start();
}

// The copy has the original header and only message records. Recovery accepts it with or without its index.
TEST(Rewrite, RecoveryAcceptsRewrittenFile) {
  for (const bool with_index : {true, false}) {
    ReclamationNode node;
    one_sealed_file(node, 5, 3);
    const Bytes old = node.bytes_of(node.file(5, 1));
    node.dead_below(1, 1);
    rewrite_file_one(node);
    const Bytes fresh = node.bytes_of(node.file(5, 1));
    FileHeader header = decode_file_header(old).value();
    header.sealed_bytes = fresh.size();
    EXPECT_EQ(fresh.substr(0, kFileHeaderBytes), encode_file_header(header));
    for (std::size_t at = kFileHeaderBytes; at < fresh.size();) {
      const auto found = scan_record(BytesView(fresh).substr(at));
      ASSERT_EQ(found.outcome, Scan::record);
      EXPECT_EQ(found.record.kind, RecordKind::message);
      EXPECT_NE(old.find(fresh.substr(at, found.bytes)), Bytes::npos);
      at += found.bytes;
    }
    if (!with_index) {
      ASSERT_TRUE(node.disk.remove_file(node.index_of(5, 1)));
      ASSERT_TRUE(node.disk.sync_dir("/data/qlog/q5"));
    }
    node.disk.crash();
    node.must_start();
    EXPECT_EQ(node.texts({5}, {1}), (Texts{"text 1", "text 2"}));
    EXPECT_TRUE(node.has(node.index_of(5, 1)));
    ASSERT_TRUE(node.append(5, 1, 3, {"text 3"}));
    EXPECT_EQ(node.texts({5}, {1}), (Texts{"text 1", "text 2", "text 3"}));
  }
}

// Until the copy is renamed, the path refers to the old file, which the scrub must not report as damaged.
TEST(Rewrite, ScrubSkipsFileAwaitingRename) {
  ReclamationNode node;
  one_sealed_file(node, 5, 3);
  node.dead_below(1, 1);
  ASSERT_EQ(node.pass().rewritten, 1u);
  node.checkpoint();
  node.disk.fail(disk::RamOp::rename, 2, Errc::unavailable, EIO);  // the first rename is the index
  node.pass();
  ASSERT_TRUE(node.has(node.rewrite_of(5, 1)));
  const auto scrub = node.logs->make_scrub();
  while (!scrub->step(1U << 20).round_done) continue;
  EXPECT_TRUE(node.logs->damaged_files().empty());
  node.pass();
  ASSERT_FALSE(node.has(node.rewrite_of(5, 1)));
  while (!scrub->step(1U << 20).round_done) continue;
  EXPECT_TRUE(node.logs->damaged_files().empty());
}

TEST(Rewrite, FileIsRewrittenRepeatedlyThenUnlinked) {
  ReclamationNode node;
  one_sealed_file(node, 5, 4);
  for (std::uint64_t dead = 1; dead <= 3; ++dead) {
    node.dead_below(1, dead);
    rewrite_file_one(node);
    EXPECT_EQ(node.texts({5}, {1}).size(), 4 - dead);
  }
  node.dead_below(1, 4);
  node.pass();
  node.checkpoint();
  EXPECT_EQ(node.pass().unlinked, 1u);
  EXPECT_TRUE(node.texts({5}, {1}).empty());
}

// A rewrite must not silently drop a live record, even a damaged one.
TEST(Rewrite, AFileWithADamagedLiveRecordIsNotRewritten) {
  ReclamationNode node;
  one_sealed_file(node, 5, 3);
  node.flip(node.file(5, 1), node.bytes_of(node.file(5, 1)).size() - 70);
  const Bytes old = node.bytes_of(node.file(5, 1));
  node.dead_below(1, 1);
  EXPECT_EQ(node.pass().rewritten, 0u);
  node.checkpoint();
  node.pass();
  EXPECT_EQ(node.bytes_of(node.file(5, 1)), old);
  EXPECT_FALSE(node.has(node.rewrite_of(5, 1)));
  EXPECT_NE(std::ranges::find(node.log.events, "rewrite_failed"), node.log.events.end());
}

TEST(Rewrite, FullVolumePostponesRewrite) {
  ReclamationNode node;
  one_sealed_file(node, 5, 3);
  node.dead_below(1, 1);
  node.disk.set_free_bytes(10);
  EXPECT_EQ(node.pass().rewritten, 0u);
  EXPECT_FALSE(node.has(node.rewrite_of(5, 1)));
  node.disk.set_free_bytes(std::nullopt);
  rewrite_file_one(node);
  EXPECT_EQ(node.texts({5}, {1}), (Texts{"text 1", "text 2"}));
}

// Positions found before the rewrite remain valid in the old file.
TEST(Rewrite, AReaderThatHoldsTheOldFileKeepsItThroughRewriteAndUnlink) {
  ReclamationNode node;
  one_sealed_file(node, 5, 3);
  auto& logs = static_cast<detail::QueueLogsImpl&>(*node.logs);
  const auto log = logs.find({5});
  const auto run = log->find({.pid = 1, .offset = 1}, 10);
  ASSERT_TRUE(run);
  ASSERT_EQ(run->records.size(), 2u);
  const auto held = logs.shared().open_file(run->file);
  ASSERT_TRUE(held);
  node.dead_below(1, 1);
  rewrite_file_one(node);
  Bytes bytes(run->records[0].length, '\0');
  ASSERT_TRUE((*held)->pread(run->records[0].position, bytes));
  EXPECT_EQ(scan_record(bytes).outcome, Scan::record);
  node.dead_below(1, 3);
  node.pass();
  node.checkpoint();
  ASSERT_EQ(node.pass().unlinked, 1u);
  ASSERT_TRUE((*held)->pread(run->records[1].position, bytes));
  EXPECT_EQ(scan_record(bytes).outcome, Scan::record);
}

// The reader finds a position before the rewrite, but opens the file after it.
TEST(Rewrite, ReaderWithStalePositionRetries) {
  ReclamationNode node;
  node.options.fd_cache = 0;
  one_sealed_file(node, 5, 3);
  auto& logs = static_cast<detail::QueueLogsImpl&>(*node.logs);
  const auto log = logs.find({5});
  int attempts = 0;
  const auto read = detail::retry_on_file_swap(*log, [&]() -> Result<Texts> {
    if (attempts++ > 0) return node.texts({5}, {1});
    const auto run = log->find({.pid = 1, .offset = 1}, 10);
    node.dead_below(1, 1);
    rewrite_file_one(node);
    // The path now refers to the rewritten file.
    const auto old = detail::read_record(logs.shared(), run->file, run->records[0]);
    EXPECT_FALSE(old);
    return Error{Errc::corrupt, "not where it was"};
  });
  EXPECT_EQ(attempts, 2);
  EXPECT_EQ(*read, (Texts{"text 1", "text 2"}));
}

TEST(Rewrite, ConcurrentReadersNeverMissALiveMessage) {
  ReclamationNode node;
  node.options.fd_cache = 2;
  one_sealed_file(node, 5, 60);
  std::atomic<std::uint64_t> dead{0};
  std::atomic<bool> done{false};
  std::vector<std::thread> readers;
  for (int i = 0; i < 3; ++i) {
    readers.emplace_back([&] {
      while (!done) {
        const std::uint64_t from = dead.load();
        const auto batch = node.logs->read({5}, {1}, 59, Node::kAll);
        ASSERT_TRUE(batch) << batch.error().what;
        ASSERT_EQ(batch->messages.size(), 1u);
        const auto more = node.logs->read({5}, {1}, from + 2, Node::kAll);
        ASSERT_TRUE(more) << more.error().what;
        for (const auto& message : more->messages)
          ASSERT_EQ(message.frame.payload, "text " + std::to_string(message.offset));
      }
    });
  }
  for (std::uint64_t below = 1; below < 50; ++below) {
    dead = below;
    node.dead_below(1, below);
    node.pass();
    node.checkpoint();
    node.pass();
  }
  done = true;
  for (auto& reader : readers) reader.join();
}

}  // namespace
}  // namespace queen::qlog::rewrite_test
