#include "broker/quota/held_memory.h"

#include <gmock/gmock.h>

#include <list>

namespace queen::broker::held_memory_test {
namespace {

constexpr std::size_t kKiB = 1 << 10, kMiB = 1 << 20;

// The budget is 32 MiB.
class HeldMemoryTest : public ::testing::Test {
 protected:
  // Adds charges of `step` bytes until one is refused, and returns their sum.
  std::size_t fill(const std::string& tenant, std::size_t step, HeldNeed need = HeldNeed::required) {
    HeldAccount& account = *accounts_.emplace_back(memory_->account(tenant));
    for (std::size_t sum = 0;; sum += step) {
      refusal_ = charges_.emplace_back(account).set(step, need);
      if (refusal_) return sum;
    }
  }
  void limit_tenants(std::size_t bytes) { memory_.emplace(store_, HeldMemory::Limits{32 * kMiB, bytes}); }
  std::int64_t add_rows(const std::string& tenant, std::size_t bytes) {
    store::QueueRow row;
    while (std::cmp_less(store_.memory_of(tenant), bytes)) {
      const store::QueueId id{store_.next_id()};
      store_.put_queue({id, tenant, std::to_string(id.value), 1, row});
    }
    return store_.memory_of(tenant);
  }

  store::Store store_;
  bool pressure_ = false;
  std::optional<HeldMemory> memory_{std::in_place, store_,
                                    HeldMemory::Limits{32 * kMiB, 0, [this] { return pressure_; }}};
  std::vector<std::shared_ptr<HeldAccount>> accounts_;
  std::list<HeldCharge> charges_;
  std::optional<HeldLimit> refusal_;
};

TEST_F(HeldMemoryTest, ManyGreedyTenantsLeaveRoomForASmallOne) {
  EXPECT_EQ(fill(std::string(kDefaultTenant), kMiB), 12 * kMiB);
  EXPECT_EQ(refusal_, HeldLimit::share);
  for (int i = 0; i < 50; ++i) fill(std::to_string(i), 4 * kKiB);
  EXPECT_GE(fill("small", 4 * kKiB), 60 * kKiB);
  EXPECT_LT(memory_->consumer_bytes(), memory_->consumer_bytes_max());
  charges_.clear();
  EXPECT_EQ(memory_->consumer_bytes(), 0);
  EXPECT_EQ(memory_->bytes_of("small"), 0);
}

TEST_F(HeldMemoryTest, RowsAndChargesAreOneAccount) {
  limit_tenants(2 * kMiB);
  const std::int64_t rows = add_rows("t", 2 * kMiB);
  const auto held = static_cast<std::int64_t>(fill("t", 100 * kKiB));
  EXPECT_EQ(held, 1000 << 10);
  EXPECT_EQ(refusal_, HeldLimit::account);
  EXPECT_EQ(memory_->totals().at("t"), rows + held);
  EXPECT_EQ(memory_->ephemeral_bytes_max("t"), (2 << 20) - rows - held);
  EXPECT_THAT(memory_->error_text(*accounts_.back(), *refusal_),
              ::testing::HasSubstr("QUEEN_TENANT_MEMORY_MB"));
}

TEST_F(HeldMemoryTest, AFullAccountLeavesASmallAmount) {
  limit_tenants(kKiB);
  add_rows("t", 2 * kKiB);
  EXPECT_EQ(fill("t", kKiB), std::size_t{HeldMemory::kSmallBytes});
}

TEST_F(HeldMemoryTest, MemoryPressureRefusesOnlyGrowthBeyondASmallAmount) {
  fill("large", kMiB);
  pressure_ = true;
  EXPECT_EQ(charges_.front().set(kMiB + 1), HeldLimit::pressure);
  EXPECT_EQ(charges_.front().set(kMiB), std::nullopt);
  EXPECT_EQ(fill("small", kKiB), std::size_t{HeldMemory::kSmallBytes});
}

TEST_F(HeldMemoryTest, OptionalChargesLeaveRoomForRequiredOnes) {
  EXPECT_EQ(fill("t", kMiB, HeldNeed::optional), 8 * kMiB);
  EXPECT_EQ(fill("t", kMiB), 4 * kMiB);
}

}  // namespace
}  // namespace queen::broker::held_memory_test
