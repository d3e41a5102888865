#include "broker/sequencer/command_queue.h"

#include <gtest/gtest.h>

namespace queen::broker::command_queue_test {
namespace {

// A command's name is its tenant's letter and a digit.
void push_named(CommandQueue& queue, const std::string& name) {
  queue.push({{name.substr(0, 1), {}, machine::QueueDeleteCommand{name, 0}}, nullptr});
}

// Plans one command per step, as the planner does if each is costly, and returns their names.
std::string run_steps(CommandQueue& queue, int steps) {
  std::string order;
  for (; steps > 0; --steps) {
    std::vector<Pending> batch;
    queue.take_batch(batch, 100, UINT64_MAX, 0);
    const machine::Command& first = batch.at(0).command;
    order += std::get<machine::QueueDeleteCommand>(first.body).queue + ' ';
    queue.charge(batch[0], first.tenant == "a" ? 1'000'000 : 0);
    queue.requeue(std::span(batch).subspan(1));
  }
  return order;
}

TEST(CommandQueue, ATenantWithCheapCommandsOvertakesOneWithCostlyOnes) {
  CommandQueue queue;
  for (const char* name : {"a1", "a2", "a3", "b1", "b2", "b3"}) push_named(queue, name);
  EXPECT_EQ(run_steps(queue, 6), "a1 b1 b2 b3 a2 a3 ");
  EXPECT_TRUE(queue.empty());
}

TEST(CommandQueue, KeepsOrderAndCountsBytesWhenLateCommandsAreTaken) {
  CommandQueue queue;
  for (int i = 0; i < 8; ++i)
    queue.push({{"a", {}, machine::QueueDeleteCommand{std::to_string(i), 0}, i % 2}, nullptr});
  const std::uint64_t bytes = queue.bytes();
  EXPECT_EQ(queue.take_late(2).size(), 4U);
  EXPECT_EQ(queue.bytes(), bytes / 2);
  EXPECT_EQ(run_steps(queue, 4), "0 2 4 6 ");
  EXPECT_EQ(queue.bytes(), 0U);
}

TEST(CommandQueue, AnIdleTenantSavesUpNoWork) {
  CommandQueue queue;
  for (const char* name : {"a1", "a2", "a3", "a4"}) push_named(queue, name);
  EXPECT_EQ(run_steps(queue, 3), "a1 a2 a3 ");
  for (int i = 0; i < 1000; ++i) push_named(queue, "b1");
  EXPECT_NE(run_steps(queue, 600).find("a4"), std::string::npos);
}

}  // namespace
}  // namespace queen::broker::command_queue_test
