// Tests that a large batch is taken only by a pop that has reserved memory for it.
#include <gtest/gtest.h>

#include "ephemeral/tests/harness.h"

namespace queen::ephemeral::reservation_test {
namespace {

const std::string kLarge(100'000, 'x');
const std::uint64_t kLargeBytes = message_bytes(kDefaultPartition, kLarge);

std::shared_ptr<Harness::Pop> commit(Harness& harness, std::uint32_t batch, std::uint64_t reserved_bytes) {
  PopRequest request = Harness::pop_request("q", "", batch);
  request.commit = true;
  request.reserved_bytes = reserved_bytes;
  return harness.send(std::move(request));
}

TEST(EphemeralReservation, IsNeededFromOneByteAboveTheLimit) {
  Harness harness;
  const std::string largest(Batch::kUnreservedBytesMax - message_bytes(kDefaultPartition, ""), 'x');
  harness.push("q", {largest, largest + "x"});
  EXPECT_EQ(commit(harness, 1, 0)->text(), largest);
  EXPECT_EQ(commit(harness, 1, 0)->bytes_to_reserve, Batch::kUnreservedBytesMax + 1);
  EXPECT_EQ(harness.depth("q"), 1U);
}

TEST(EphemeralReservation, TakesTheMessagesThatFit) {
  Harness harness;
  harness.push("q", {kLarge, kLarge, kLarge});
  EXPECT_EQ(commit(harness, 9, 0)->bytes_to_reserve, 3 * kLargeBytes);
  EXPECT_EQ(commit(harness, 9, kLargeBytes - 1)->bytes_to_reserve, 3 * kLargeBytes);
  EXPECT_EQ(commit(harness, 9, 3 * kLargeBytes - 1)->messages.size(), 2U);
  EXPECT_EQ(harness.depth("q"), 1U);
}

TEST(EphemeralReservation, CoversRedeliveriesAndEveryPartition) {
  Harness harness;
  harness.push("q", {"1", "22"}, "a");
  harness.push("q", {kLarge}, "b");
  harness.ack("q", {harness.pop("q", "", 2)->messages.at(1)}, Status::retry);
  const std::uint64_t bytes = commit(harness, 9, 0)->bytes_to_reserve;
  EXPECT_EQ(bytes, message_bytes("a", "22") + message_bytes("b", kLarge));
  EXPECT_EQ(commit(harness, 9, bytes)->text(), "22#2 " + kLarge);
}

TEST(EphemeralReservation, ExceedsTheBatchLimitOnlyForOneMessage) {
  Harness harness({.queue_bytes_max = 64 << 20});
  const std::string huge(Batch::kBytesMax, 'x');
  harness.push("q", {"1", huge, "2"});
  EXPECT_EQ(commit(harness, 9, 0)->text(), "1");
  const std::uint64_t bytes = commit(harness, 9, 0)->bytes_to_reserve;
  EXPECT_EQ(bytes, message_bytes(kDefaultPartition, huge));
  EXPECT_EQ(commit(harness, 9, bytes)->messages.size(), 1U);
}

TEST(EphemeralReservation, WakesOneWaiterOfAGroupForEachBatch) {
  Harness harness;
  const auto first = harness.wait("q"), second = harness.wait("q"), third = harness.wait("q");
  harness.push("q", {kLarge, kLarge});
  EXPECT_EQ(first->text() + " " + second->text(), "reserve parked");
  commit(harness, 1, first->bytes_to_reserve);
  EXPECT_EQ(second->text() + " " + third->text(), "reserve parked");
  commit(harness, 1, second->bytes_to_reserve);
  harness.executor.run_for(1'000'000);
  EXPECT_EQ(third->text(), "parked");
}

TEST(EphemeralReservation, WakesTheNextWaiterIfTheFirstDoesNotComeBack) {
  Harness harness;
  const auto first = harness.wait("q"), second = harness.wait("q"), third = harness.wait("q");
  harness.push("q", {kLarge});
  harness.executor.run_for(100'000);
  EXPECT_EQ(second->text() + " " + third->text(), "reserve parked");
  harness.executor.run_for(100'000);
  EXPECT_EQ(third->text(), "reserve");
}

}  // namespace
}  // namespace queen::ephemeral::reservation_test
