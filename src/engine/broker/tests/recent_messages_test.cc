// Tests that the ring returns exactly the messages of a claim or none, and stays within its budget.
#include "broker/consume/recent_messages.h"

#include <gtest/gtest.h>

#include "qlog/format/sections.h"
#include "support/manual_executor.h"

namespace queen::broker::recent_messages_test {
namespace {

class RecentMessagesTest : public ::testing::Test {
 protected:
  using Ids = std::vector<std::string>;
  static constexpr std::uint64_t kBudget = 256 << 10;

  static Ids ids(std::uint64_t pid, std::uint64_t first, std::uint64_t last) {
    Ids out;
    for (; first <= last; ++first) out.push_back(std::to_string(pid) + '/' + std::to_string(first));
    return out;
  }
  void add(std::uint64_t pid, std::uint64_t base, std::uint32_t count, std::size_t payload_bytes = 100,
           int zstd_level = 1) {
    const std::string payload(payload_bytes, 'x');
    Bytes frames;
    for (const std::string& id : ids(pid, base, base + count - 1)) {
      qlog::MessageFrame frame;
      frame.transaction_id = id;
      frame.payload = payload;
      qlog::append_frame(frames, frame);
    }
    const auto smaller = compressor_.compress(frames, zstd_level);
    if (smaller) frames = *smaller;
    const qlog::MessageToWrite record{{}, Pid{pid}, base, count, 1, {}, frames, smaller.has_value()};
    ring_->add({&record, 1});
  }
  static machine::PopClaim claim(std::uint64_t pid, std::uint64_t first, std::uint64_t last) {
    machine::PopClaim out;
    out.pid = Pid{pid};
    out.deliver_from = first;
    out.last = last;
    return out;
  }
  static Ids read(const RecentMessages::Copy& copy, const machine::PopClaim& of,
                  std::uint64_t bytes_max = UINT64_MAX) {
    query::Messages found;
    copy.read(of.pid, of.deliver_from, of.last, bytes_max, found);
    Ids out;
    for (const query::Message& message : found.messages) out.emplace_back(message.transaction_id);
    return out;
  }
  Ids read(const machine::PopClaim& of, std::uint64_t bytes_max = UINT64_MAX) {
    return read(ring_->copy({&of, 1}), of, bytes_max);
  }

  ManualClock clock_;
  ManualExecutor timers_{clock_};
  qlog::PayloadCompressor compressor_;
  std::optional<RecentMessages> ring_{std::in_place, kBudget, timers_};
};

TEST_F(RecentMessagesTest, ReturnsEveryRangeThatHasNoGap) {
  add(1, 3, 1);
  add(2, 0, 60);
  add(1, 4, 37);
  add(1, 41, 2);
  add(1, 44, 4);
  for (std::uint64_t first = 0; first < 50; ++first) {
    for (std::uint64_t last = first; last < 50; ++last) {
      const bool held = (first >= 3 && last < 43) || (first >= 44 && last < 48);
      EXPECT_EQ(read(claim(1, first, last)), held ? ids(1, first, last) : Ids());
    }
  }
}

TEST_F(RecentMessagesTest, CopiesOnlyTheSectionsThatAPopNeeds) {
  constexpr std::uint32_t kCount = 300;
  const std::string payload(1000, 'x');
  Bytes frames;
  std::vector<std::uint32_t> ends;
  for (const std::string& id : ids(1, 5, 5 + kCount - 1)) {
    qlog::MessageFrame frame;
    frame.transaction_id = id;
    frame.payload = payload;
    qlog::append_frame(frames, frame);
    ends.push_back(static_cast<std::uint32_t>(frames.size()));
  }
  Bytes stored(frames.size(), '\0');
  qlog::CompressorPool compressors;
  stored.resize(qlog::compress_sections(stored, frames, ends, compressors, 1).value());
  const qlog::MessageToWrite record{{}, Pid{1}, 5, kCount, 1, {}, stored, true};
  ring_->add({&record, 1});

  EXPECT_EQ(read(claim(1, 5, 304)), ids(1, 5, 304));
  for (std::uint64_t offset = 5; offset < 5 + kCount; ++offset) {
    const machine::PopClaim one = claim(1, offset, offset);
    const RecentMessages::Copy copy = ring_->copy({&one, 1});
    EXPECT_EQ(read(copy, one), ids(1, offset, offset));
    EXPECT_LT(copy.bytes(), frames.size() / 4);
  }
}

TEST_F(RecentMessagesTest, OnlyTheFirstMessageMayExceedTheLimit) {
  add(1, 0, 10);
  EXPECT_EQ(read(claim(1, 2, 9), 1), ids(1, 2, 2));
  EXPECT_EQ(read(claim(1, 2, 9), 399), ids(1, 2, 4));
}

TEST_F(RecentMessagesTest, DropsTheOldestToStayWithinItsBudgetAndLeavesCopiesIntact) {
  add(2, 0, 1);
  const auto copy = ring_->copy(std::array{claim(2, 0, 0)});
  for (std::uint64_t offset = 0; offset < 10'000; ++offset) {
    add(1, offset, 1, offset < 5'000 ? 400 : 1);
    ASSERT_LE(ring_->bytes(), kBudget);
  }
  EXPECT_EQ(read(claim(2, 0, 0)), Ids());
  EXPECT_EQ(read(claim(1, 9'500, 9'999)), ids(1, 9'500, 9'999));
  EXPECT_EQ(read(copy, claim(2, 0, 0)), ids(2, 0, 0));
}

TEST_F(RecentMessagesTest, ACopyOmitsTheClaimsThatAreTooLarge) {
  add(1, 0, 1, 600'000);
  add(2, 0, 1, 600'000);
  add(3, 0, 1, kBudget / 8, 0);
  add(4, 0, 1);
  const std::array claims{claim(1, 0, 0), claim(2, 0, 0), claim(3, 0, 0), claim(4, 0, 0)};
  const auto copy = ring_->copy(claims);
  EXPECT_EQ(copy.claims(), 2U);
  EXPECT_EQ(read(copy, claims[0]), ids(1, 0, 0));
  EXPECT_EQ(read(copy, claims[3]), ids(4, 0, 0));
}

TEST_F(RecentMessagesTest, HoldsNothingWhenIdleOrWithoutABudget) {
  for (std::uint64_t offset = 0; offset < 2; ++offset) {
    add(1, offset, 1);
    timers_.run_for(RecentMessages::kKeepUs - 1);
    EXPECT_EQ(read(claim(1, offset, offset)), ids(1, offset, offset));
    timers_.run_for(RecentMessages::kKeepUs);
    EXPECT_EQ(ring_->bytes(), 0U);
  }
  ring_.emplace(0, timers_);
  add(1, 0, 1);
  EXPECT_EQ(ring_->bytes(), 0U);
}

}  // namespace
}  // namespace queen::broker::recent_messages_test
