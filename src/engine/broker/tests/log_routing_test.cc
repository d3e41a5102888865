// Tests which logs an entry is written to.
#include "broker/sequencer/log_routing.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::broker::log_routing_test {
namespace {

constexpr std::string_view kTenant = kDefaultTenant;

class LogRouting : public ::testing::Test {
 protected:
  LogRouting() {
    const store::QueueId queue{store_.next_id()};
    store_.put_queue({queue, std::string(kTenant), "q", log_.value, store::QueueRow{}});
    store::Partition row;
    row.queue = queue;
    store_.add_partition(Pid{1}, "p", row);
  }
  std::vector<LogId> touched(machine::Effect effect) const {
    machine::Entry entry;
    entry.effects.push_back(std::move(effect));
    return touched_logs(entry, layout_, store_, [this](LogId) { return log_exists_; });
  }

  store::Store store_;
  qlog::Layout layout_;
  const LogId log_ = qlog::Layout::queue_id(kTenant, "q");
  bool log_exists_ = true;
};

machine::PartitionStartSet start_of(Pid pid) {
  machine::PartitionStartSet start;
  start.pid = pid;
  return start;
}
std::vector<machine::Effect> deleting_effects() {
  return {start_of(Pid{1}),
          machine::PartitionDelete{Pid{1}},
          machine::CursorDelete{Pid{1}, "g"},
          machine::QueueDelete{std::string(kTenant), "q"},
          machine::GroupDelete{std::string(kTenant), "q", "g"},
          machine::DlqDelete{std::string(kTenant), "q", Uuid{}}};
}

TEST_F(LogRouting, DeletionsAndPartitionStartsGoToTheLogOfTheirQueue) {
  for (const machine::Effect& effect : deleting_effects())
    EXPECT_EQ(touched(effect), std::vector{log_}) << effect.index();
}

TEST_F(LogRouting, DeletionsDoNotRecreateRemovedLog) {
  log_exists_ = false;
  for (const machine::Effect& effect : deleting_effects())
    EXPECT_EQ(touched(effect), std::vector{kSystemLog}) << effect.index();
  machine::Append append;
  append.pid = Pid{1};
  EXPECT_EQ(touched(append), std::vector{log_});  // an append does recreate it
}

TEST_F(LogRouting, PartitionsThatAreGoneAndGarbageGoToTheSystemLog) {
  EXPECT_EQ(touched(start_of(Pid{9})), std::vector{kSystemLog});
  EXPECT_EQ(touched(machine::PartitionDelete{Pid{9}}), std::vector{kSystemLog});
  EXPECT_EQ(touched(machine::GarbageAdd{Uuid{}, 1, {Pid{1}}}), std::vector{kSystemLog});
  EXPECT_EQ(touched(machine::DeleteChunk{10, {Pid{1}}}), std::vector{kSystemLog});
}

TEST_F(LogRouting, AnEntryTouchesTheUnionOfItsEffectsElseTheSystemLog) {
  machine::Entry entry;
  EXPECT_EQ(touched_logs(entry, layout_, store_, [](LogId) { return true; }), std::vector{kSystemLog});
  entry.effects.emplace_back(machine::KvDelete{std::string(kTenant), "ns", "k"});
  entry.effects.push_back(start_of(Pid{1}));
  entry.effects.emplace_back(machine::QueueUpsert{std::string(kTenant), "other", {}});
  std::vector<LogId> all{kSystemLog, log_, qlog::Layout::queue_id(kTenant, "other")};
  std::sort(all.begin(), all.end());
  EXPECT_EQ(touched_logs(entry, layout_, store_, [](LogId) { return true; }), all);
}

// Routing must work before the partition's creation has been applied.
TEST_F(LogRouting, APartitionThatIsOnlyPlannedHasItsLog) {
  machine::Entry entry;
  entry.effects.emplace_back(machine::PartitionCreate{Pid{77}, Uuid{}, std::string(kTenant), "q", "new", 1});
  machine::Append append;
  append.pid = Pid{77};
  append.queue_id = log_.value;
  entry.effects.emplace_back(append);
  EXPECT_EQ(touched_logs(entry, layout_, store_, [](LogId) { return true; }), std::vector{log_});
}

}  // namespace
}  // namespace queen::broker::log_routing_test
