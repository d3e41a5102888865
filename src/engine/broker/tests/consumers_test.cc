// Tests how long consumers and their leases are remembered, and the limits.
#include "broker/consume/consumers.h"

#include <gtest/gtest.h>

#include "support/manual_executor.h"

namespace queen::broker::consumers_test {
namespace {

class ConsumersTest : public ::testing::Test {
 protected:
  ConsumersTest() {
    const store::QueueId queue{store_.next_id()};
    store_.put_queue({queue, tenant_, "q", 1, store::QueueRow{}});
    group_ = store::GroupId{store_.next_id()};
    store_.put_group({group_, queue, tenant_, SharedBytes(std::string("g")), std::nullopt});
    store::Partition partition;
    partition.queue = queue;
    store_.add_partition(Pid{1}, "p", partition);
  }

  machine::Command command() {
    machine::PopCommand body;
    body.queue = "q";
    body.group = "g";
    body.lease_id = make_uuid_v7(clock_.wall_us(), random_);
    return {tenant_, {}, body};
  }
  // Delivers one message, whose lease the store does not have, as after an ack.
  store::LeaseId pop(const std::string& name) {
    const machine::Command sent = command();
    const query::Message message{};
    PopResponse response;
    response.parts.emplace_back().messages = {&message, 1};
    Consumers::Pop(consumers_, sent, {name}).end(response.parts);
    return {std::get<machine::PopCommand>(sent.body).lease_id};
  }
  ConsumerList list() { return consumers_.list({tenant_}); }

  const std::string tenant_{kDefaultTenant};
  ManualClock clock_;
  SeededRandom random_{1};
  store::Store store_;
  store::GroupId group_;
  bool pressure_ = false;
  HeldMemory memory_{store_, {.pressure = [this] { return pressure_; }}};
  Consumers consumers_{store_, memory_, clock_};
};

TEST_F(ConsumersTest, ConsumerIsActiveDuringItsPopAndForAMinute) {
  const machine::Command sent = command();
  Consumers::Pop waiting(consumers_, sent, {"w"});
  clock_.advance(kHourUs);
  EXPECT_EQ(list().consumers.at(0).waiting_pops, 1U);
  EXPECT_TRUE(consumers_.list({"another tenant"}).consumers.empty());
  waiting.end({});
  clock_.advance(Consumers::kActiveUs);
  EXPECT_EQ(list().consumers.at(0).idle_us, Consumers::kActiveUs);
  clock_.advance(1);
  EXPECT_TRUE(list().consumers.empty());
}

TEST_F(ConsumersTest, HolderIsKnownAfterManyLaterPopsAndAfterTheExpiry) {
  store::CursorRow cursor;
  cursor.worker = pop("w");
  cursor.batch_end = 0;
  cursor.lease_expires = clock_.wall_us() + kDayUs;
  store_.put_cursor(Pid{1}, group_, cursor);
  const store::LeaseId acknowledged = pop("w");
  for (int i = 0; i < 100; ++i) pop("w");
  clock_.advance(kHourUs);
  EXPECT_EQ(list().consumers.at(0).leased_partitions, 1U);
  clock_.advance(kDayUs);
  const ConsumerList known = consumers_.list({.tenant = tenant_, .leases = {*cursor.worker, acknowledged}});
  EXPECT_TRUE(known.consumers.empty());
  ASSERT_EQ(known.holders.size(), 1U);
  EXPECT_EQ(known.holders[0].lease.str(), cursor.worker->str());
}

TEST_F(ConsumersTest, TenantAtItsLimitIsIncompleteUntilConsumersLeave) {
  for (std::size_t i = 0; i <= Consumers::kPerTenantMax; ++i) pop(std::to_string(i));
  EXPECT_EQ(list().consumers.size(), Consumers::kPerTenantMax);
  EXPECT_FALSE(list().complete);
  EXPECT_TRUE(consumers_.list({"another tenant"}).complete);
  clock_.advance(2 * Consumers::kActiveUs);
  consumers_.drop_idle_consumers();
  EXPECT_EQ(memory_.bytes_of(tenant_), 0);
  pop("new");
  EXPECT_EQ(list().consumers.size(), 1U);
  EXPECT_TRUE(list().complete);
}

TEST_F(ConsumersTest, ConsumersAreChargedUntilTheirTenantIsPurged) {
  pressure_ = true;
  for (int i = 0; i < 1000; ++i) pop(std::to_string(i));
  EXPECT_FALSE(list().complete);
  EXPECT_GT(memory_.bytes_of(tenant_), HeldMemory::kSmallBytes / 4);
  EXPECT_LE(memory_.bytes_of(tenant_), HeldMemory::kSmallBytes / 2);
  consumers_.purge(tenant_);
  EXPECT_EQ(memory_.bytes_of(tenant_), 0);
}

}  // namespace
}  // namespace queen::broker::consumers_test
