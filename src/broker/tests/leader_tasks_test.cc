#include "broker/jobs/leader_tasks.h"

#include "broker/tests/node_context_fixture.h"

namespace queen::broker::leader_tasks_test {
namespace {

constexpr std::size_t kSweeps = 3;

class LeaderTasksTest : public testing::NodeContextFixture {
 protected:
  std::size_t commands_in_one_second() {
    const std::size_t before = submitted_.size();
    timers().run_for(1'000'000);
    return submitted_.size() - before;
  }
  void complete_all() {
    for (auto& call : std::exchange(submitted_, {})) call.done(machine::Outcome{});
  }

  LeaderTasks tasks_{node_, {submit_, [] { return false; }, [] { return 0; }}};
};

TEST_F(LeaderTasksTest, RunOnlyBetweenStartAndStop) {
  EXPECT_EQ(commands_in_one_second(), 0U);
  tasks_.start();
  EXPECT_EQ(commands_in_one_second(), kSweeps);
  complete_all();
  tasks_.stop();
  EXPECT_EQ(commands_in_one_second(), 0U);
  EXPECT_TRUE(timers().idle());
}

TEST_F(LeaderTasksTest, AResponseFromAnEarlierTermStartsNothing) {
  tasks_.start();
  ASSERT_EQ(commands_in_one_second(), kSweeps);
  tasks_.stop();
  tasks_.start();
  tasks_.start();
  complete_all();
  EXPECT_EQ(commands_in_one_second(), kSweeps);
}

}  // namespace
}  // namespace queen::broker::leader_tasks_test
