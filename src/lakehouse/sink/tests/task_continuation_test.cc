// `queenctl lake continue` between data directories that have a common beginning and one bucket.
#include <gmock/gmock.h>

#include "lake/record_reader.h"
#include "sink/tests/support/task_fixture.h"

namespace queen::sink::test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::UnorderedElementsAre;

constexpr ContinueRequest kWithoutLoss{.accept_loss = false}, kAcceptingLoss{.accept_loss = true};

class Continuing : public testing::Test {
 protected:
  struct Directory {
    std::map<std::string, FakeLog> queues;
    std::map<std::string, KvRow> rows;
  };
  Directory copy_directory() const { return {.queues = env.broker.queues, .rows = env.broker.rows}; }
  void use(const Directory& directory) {
    env.run_for(kSecond);
    env.broker.queues = directory.queues;
    env.broker.rows = directory.rows;
  }

  // The payload names the record.
  void push(const std::string& partition, const std::string& name) {
    env.broker.push(kQueue, partition, '"' + name + '"');
  }
  FakeLog& log() { return env.broker.at(kQueue); }

  // Runs a node until it has nothing left to do, and returns its last status.
  QueueRow run(std::optional<ContinueRequest> request = std::nullopt) {
    if (request) env.broker.force_put(continue_key("default", kQueue), encode(*request));
    const Node node(env, settings);
    env.run_for(40 * kSecond);
    return node.row();
  }

  // The original mirrors "a". A backup stands in for it, and mirrors "b" at the next offset. The original,
  // which had meanwhile got the records that `before_failing` pushes, is then in use again.
  void stand_in(const std::function<void()>& before_failing) {
    push("p", "a");
    run();
    const Directory backup = copy_directory();
    before_failing();
    const Directory original = copy_directory();

    use(backup);
    push("p", "b");
    run();
    use(original);
  }

  Committed pointer() const {
    return *parse_committed(env.broker.live(committed_key("default", kQueue)).value().value);
  }
  std::uint64_t counted(Loss kind = Loss::removed) const {
    const auto row = env.broker.live(loss_total_key("default", kQueue, kind));
    return row ? parse_loss_count(row->value)->records : 0;
  }

  // The ranges that manifests name as lost, as `partition:from-to`.
  std::vector<std::string> reported() const {
    std::vector<std::string> out;
    const auto objects = env.store.objects();
    for (std::uint64_t k = 1; k <= env.committed_k(); ++k) {
      const auto manifest = parse_manifest(objects.at(manifest_key(env.path(), k)));
      for (const LostRange& lost : manifest->lost)
        out.push_back(fmt::format("{}:{}-{}", lost.partition, lost.from, lost.to));
    }
    return out;
  }

  // The names of the lake's rows in the order of time; those of abandoned rows are in brackets.
  std::vector<std::string> rows() const {
    std::map<std::int64_t, std::string> by_time;
    for (const auto& [key, body] : env.data_objects()) {
      const auto reader = lake::open_object(key, body);
      for (auto row = (*reader)->next(); *row; row = (*reader)->next()) {
        const std::string name = (*row)->payload->substr(1, (*row)->payload->size() - 2);
        by_time[(*row)->ts] = is_abandoned(pointer().abandoned, (*row)->ts) ? "(" + name + ")" : name;
      }
    }
    std::vector<std::string> out;
    for (const auto& [ts, name] : by_time) out.push_back(name);
    return out;
  }

  TestEnv env;
  NodeSettings settings = quick_node();
};

TEST_F(Continuing, ABackupWhoseRecordsWereAllMirroredLosesNothing) {
  push("p", "a");
  run();
  push("p", "b");
  push("emptied", "c");
  const Directory backup = copy_directory();
  push("p", "late");
  run();

  use(backup);
  log().trim("emptied", 1);
  push("p", "new");
  EXPECT_EQ(run(kWithoutLoss).state, QueueState::filling);
  EXPECT_THAT(rows(), ElementsAre("a", "b", "c", "(late)", "new"));
  EXPECT_EQ(counted(), 0U);
  EXPECT_EQ(pointer().unreported_from, std::nullopt);
}

TEST_F(Continuing, IsRefusedIfOnlyTheLogHasARecord) {
  for (const std::string partition : {"new", "p"}) {  // "p" has a row with the same offset
    SCOPED_TRACE(partition);
    use({});
    for (const auto& [key, body] : env.store.objects()) env.store.erase(key);
    stand_in([&] { push(partition, "unmirrored"); });
    const Committed before = pointer();

    const QueueRow status = run(kWithoutLoss);
    EXPECT_EQ(status.state, QueueState::failed);
    ASSERT_TRUE(status.last_error);
    EXPECT_THAT(status.last_error->message, HasSubstr("the lake lacks 1 of the log's records"));
    EXPECT_EQ(pointer(), before) << "retention would stop waiting";
  }
}

TEST_F(Continuing, CountsAnAcceptedLossOnceAndNamesItInAManifest) {
  settings.checkpoint_every = 0;  // so that every run judges what has left the log anew
  stand_in([&] {
    push("new", "unmirrored");
    push("p", "unmirrored");
    push("p", "unmirrored");
  });

  run(kAcceptingLoss);
  EXPECT_EQ(counted(), 3U);
  EXPECT_THAT(reported(), UnorderedElementsAre("new:0-0", "p:1-2"));
  EXPECT_EQ(pointer().unreported_from, std::nullopt);

  push("p", "c");
  log().trim("p", 3);
  run();
  EXPECT_THAT(rows(), ElementsAre("a", "(b)", "c"));
  EXPECT_EQ(counted(), 3U);
}

TEST_F(Continuing, AnAcceptedLossSurvivesACrashInTheWindowThatNamesIt) {
  for (const CrashPoint point :
       {CrashPoint::after_intent, CrashPoint::after_upload, CrashPoint::after_commit}) {
    SCOPED_TRACE(name_of(point));
    use({});
    for (const auto& [key, body] : env.store.objects()) env.store.erase(key);
    stand_in([&] { push("new", "unmirrored"); });

    settings.crash_at = point;
    run(kAcceptingLoss);
    settings = quick_node();
    settings.redo_wait_us = kSecond;
    EXPECT_EQ(run().state, QueueState::filling);
    EXPECT_EQ(counted(), 1U);
    EXPECT_THAT(reported(), ElementsAre("new:0-0"));
  }
}

TEST_F(Continuing, CountsUnmirroredRecordsThatHaveLeftTheLog) {
  stand_in([&] {
    push("p", "at the offset of b");
    push("deleted", "unmirrored");
  });
  log().trim("p", 2);
  log().remove("deleted");

  run(kWithoutLoss);
  EXPECT_EQ(counted(), 2U);
  EXPECT_THAT(reported(), UnorderedElementsAre("p:1-1", "deleted:0-0"));
}

TEST_F(Continuing, AnAbandonedRowDoesNotHideALossAtItsOffset) {
  push("other", "first");
  run();
  push("p", "a");
  push("other", "b");
  const Directory backup = copy_directory();
  push("p", "late");  // in the same object as "a"
  run();

  use(backup);
  push("p", "at the offset of late");
  log().trim("p", 2);
  run(kWithoutLoss);
  EXPECT_THAT(rows(), ElementsAre("first", "a", "b", "(late)"));
  EXPECT_THAT(reported(), ElementsAre("p:1-1"));
}

TEST_F(Continuing, ALossOfTheAbandonedLogDoesNotHideOneAtALowerOffset) {
  push("p", "a");
  run();
  const Directory backup = copy_directory();
  push("p", "late");
  run();
  push("p", "lost by the first");
  log().trim("p", 3);
  push("other", "b");
  run();

  use(backup);
  push("p", "at the offset of late");
  log().trim("p", 2);
  run(kWithoutLoss);
  EXPECT_THAT(reported(), ::testing::Contains("p:1-1"));
}

TEST_F(Continuing, EachOfSeveralDirectoriesTellsItsRowsFromTheOthers) {
  push("p", "a");
  run();
  const Directory older = copy_directory();
  push("p", "original");
  run();
  const Directory original = copy_directory();

  use(older);
  push("p", "backup");
  const Directory before_continuing = copy_directory();
  run(kWithoutLoss);
  EXPECT_THAT(rows(), ElementsAre("a", "(original)", "backup"));

  use(original);
  push("p", "returned");
  run(kWithoutLoss);
  EXPECT_THAT(rows(), ElementsAre("a", "original", "(backup)", "returned"));

  use(before_continuing);
  push("p", "last");
  run(kWithoutLoss);
  EXPECT_THAT(rows(), ElementsAre("a", "(original)", "backup", "(returned)", "last"));
  EXPECT_THAT(reported(), IsEmpty());
}

TEST_F(Continuing, ComparesMoreRecordsThanOneBatchHolds) {
  constexpr int kPartitions = 300;
  push("p", "a");
  run();
  for (int i = 0; i < kPartitions; ++i) push(std::to_string(i), "shared");
  const Directory backup = copy_directory();
  for (int i = 0; i < kPartitions; i += 100) push(std::to_string(i), "unmirrored");
  const Directory original = copy_directory();
  use(backup);
  push("p", "b");
  run();

  use(original);
  settings.bounds.discovery_page.shrink_to(70);
  settings.bounds.compared_bytes.shrink_to(4096);
  run(kAcceptingLoss);
  EXPECT_EQ(counted(), kPartitions / 100U);
}

TEST_F(Continuing, AWindowOfAnotherDirectoryWithTheSameBoundsIsNotAdopted) {
  push("p", "a");
  run();
  push("p", "shared");
  const Directory backup = copy_directory();
  push("p", "unmirrored");
  env.run_for(kHour);  // so that both windows end with the hour
  settings.crash_at = CrashPoint::after_intent;
  run();
  const Directory original = copy_directory();
  settings = quick_node();
  use(backup);
  run();

  use(original);
  EXPECT_EQ(run().state, QueueState::failed);
  run(kAcceptingLoss);
  EXPECT_THAT(reported(), ElementsAre("p:2-2"));
}

TEST_F(Continuing, RecordsThatWereCompactedBeforeTheFirstWindowCountAsSkippedOnce) {
  env.broker.compacted = 99;
  push("p", "a");
  settings.crash_at = CrashPoint::after_intent;
  run();
  EXPECT_EQ(counted(Loss::skipped), 99U);

  settings = quick_node();
  run();
  env.broker.compacted = 100;  // now with a mirrored one
  run();
  EXPECT_THAT(rows(), ElementsAre("a"));
  EXPECT_EQ(counted(Loss::skipped), 99U);
}

}  // namespace
}  // namespace queen::sink::test
