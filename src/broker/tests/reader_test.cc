// Tests that the range that a pop reads has no gaps, so that acknowledging it skips no message.
#include "broker/read/reader.h"

#include "broker/tests/node_context_fixture.h"
#include "qlog/format/record.h"

namespace queen::broker::reads_test {
namespace {

class ReadsRange : public testing::NodeContextFixture {
 protected:
  // Writes one message in an entry of its own.
  void append(std::uint64_t offset, const std::string& payload) {
    qlog::MessageFrame frame;
    frame.payload = payload;
    Bytes frames;
    qlog::append_frame(frames, frame);
    const Bytes hash(16, 'h');
    const LogId log = logs_->layout().of_partition(kQueue, kPid);
    const qlog::StoredEntry entry{next_, 0, 1, "entry", {{log, kPid, offset, 1, 1, hash, frames}}, {log}, {}};
    ASSERT_TRUE(logs_->sync(logs_->write_group(std::array{entry.to_write()}).value()));
    ++next_.value;
  }
  std::string range(std::uint64_t first, std::uint64_t last, std::uint64_t bytes_max = 1 << 20) {
    const Messages read = reads_.range(kPid, kQueue.value, first, last, bytes_max);
    std::string payloads;
    for (const auto& message : read.messages) payloads += message.payload;
    return payloads;
  }

 private:
  static constexpr LogId kQueue{7};
  static constexpr Pid kPid{1};
  EntryIndex next_{1};
  Reads reads_{store_, *logs_};
};

TEST_F(ReadsRange, StopsBeforeAMissingOffset) {
  append(0, "a");
  append(1, "b");
  append(3, "d");
  EXPECT_EQ(range(0, 0), "a");
  EXPECT_EQ(range(0, 3), "ab");
  EXPECT_EQ(range(2, 3), "");
  EXPECT_EQ(range(3, 3), "d");
}

TEST_F(ReadsRange, OnlyTheFirstMessageMayExceedTheLimit) {
  const std::string large(10'000, 'x');
  append(0, "a");
  append(1, large);
  append(2, "c");
  EXPECT_EQ(range(0, 2, 5'000), "a");
  EXPECT_EQ(range(1, 2, 5'000), large);
}

}  // namespace
}  // namespace queen::broker::reads_test
