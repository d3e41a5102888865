// Tests that a read of a large push returns the right messages from only the sections that have them.
#include "qlog/format/sections.h"

#include "qlog/tests/support.h"

namespace queen::qlog::sections_test {
namespace {

constexpr LogId kLog{3};
constexpr Pid kPid{1};
constexpr std::uint64_t kCount = 2000;

// A third of each text is random, and from offset 500 to 999 all of it, so that those sections stay raw.
std::vector<std::string> large_push() {
  SeededRandom random(7);
  std::vector<std::string> texts(kCount);
  for (std::size_t i = 0; i < kCount; ++i) {
    const std::size_t size = 8 * (i % 120), random_bytes = i / 500 == 1 ? size : size / 3;
    while (texts[i].size() < random_bytes) append_le(texts[i], random.next());
    texts[i].resize(size, 'x');
  }
  return texts;
}

class Sections : public testing::TestWithParam<Stamp> {
 protected:
  void SetUp() override {
    node_.must_open();
    TestEntry entry = push(1, kLog.value, kPid.value, 0, texts_);
    entry.stamp = GetParam();
    node_.must_write({entry});

    file_ = node_.bytes_of(path_);
    record_ = scan_record(BytesView(file_).substr(kFileHeaderBytes)).record;
    table_ = decode_section_table(record_.payload(), kCount, record_.payload().size()).value();
  }

  Result<ReadBatch> read(std::uint64_t first, std::uint32_t count) const {
    return node_.logs->read(kLog, kPid, first,
                            {.end_offset = kCount, .messages_max = count, .payload_bytes_max = UINT64_MAX});
  }
  void expect_reads(std::uint64_t first, std::uint32_t count) const {
    const ReadBatch batch = read(first, count).value();
    ASSERT_EQ(batch.messages.size(), std::min<std::uint64_t>(count, kCount - first));
    for (std::uint64_t offset = first; const ReadMessage& message : batch.messages) {
      ASSERT_EQ(message.offset, offset);
      ASSERT_EQ(message.frame.payload, texts_[offset++]);
    }
  }
  void flip_in_payload(std::size_t position) {
    node_.flip(path_, static_cast<std::size_t>(record_.payload().data() - file_.data()) + position);
  }

  Node node_;
  const std::string path_ = node_.file(kLog.value, 1);
  const std::vector<std::string> texts_ = large_push();
  Bytes file_;
  Record record_;
  std::vector<Section> table_;
};

TEST_P(Sections, AReadAtEachBoundaryReturnsItsMessages) {
  ASSERT_TRUE(std::ranges::any_of(table_, &Section::compressed));
  ASSERT_FALSE(std::ranges::all_of(table_, &Section::compressed));

  for (const Section& section : table_)
    for (const std::uint64_t first : {section.first, section.first + section.messages - 1})
      for (const std::uint32_t count : {1U, 2U, 400U, 5000U}) expect_reads(first, count);
}

TEST_P(Sections, AReadOfOneMessageHoldsOneSection) {
  const ReadBatch batch = read(1234, 1).value();
  ASSERT_EQ(batch.buffers.size(), 1U);
  EXPECT_LT(batch.buffers[0]->size(), kSectionBytes + 2000);
}

TEST_P(Sections, TheRawSizeIsThatOfAllFrames) {
  const std::size_t raw_bytes = decode_messages(record_).value().buffer->size();
  EXPECT_EQ(raw_payload_bytes(record_).value(), raw_bytes);
  EXPECT_EQ(node_.logs->raw_bytes_of(kLog, kPid, node_.logs->locate(kLog, kPid, 0, 1)->front()).value(),
            raw_bytes);
}

TEST_P(Sections, DamageInASectionFailsOnlyTheReadsThatNeedIt) {
  for (const Section& section : std::span(table_).subspan(1)) {
    flip_in_payload(section.end_position() - 1);
    EXPECT_EQ(read(section.first, 1).error().code, Errc::corrupt);
    EXPECT_EQ(read(0, kCount).error().code, Errc::corrupt);
    expect_reads(section.first - 1, 1);
    flip_in_payload(section.end_position() - 1);
  }
}

TEST_P(Sections, DamageInTheTableIsFound) {
  for (std::size_t position = 0; position < table_.front().position; position += 3) {
    flip_in_payload(position);
    EXPECT_EQ(read(1234, 1).error().code, Errc::corrupt) << position;
    flip_in_payload(position);
  }
}

TEST_P(Sections, ATableMustMatchItsRecord) {
  const BytesView payload = record_.payload();
  EXPECT_FALSE(decode_section_table(payload, kCount + 1, payload.size()));
  EXPECT_FALSE(decode_section_table(payload, kCount, payload.size() - 1));
  EXPECT_FALSE(decode_section_table(payload.substr(0, table_.front().position - 1), kCount, payload.size()));
}

INSTANTIATE_TEST_SUITE_P(WithAndWithoutStamp, Sections, testing::Values(Stamp{}, Stamp{1, marker_from(9)}));

TEST(SectionsOfRandomBytes, AreNotWorthIt) {
  SeededRandom random(7);
  Bytes frames;
  while (frames.size() < 3 * kSectionBytes) append_le(frames, random.next());
  const std::array<std::uint32_t, 3> ends{kSectionBytes, 2 * kSectionBytes, 3 * kSectionBytes};
  EXPECT_FALSE(in_sections(frames, ends));
}

}  // namespace
}  // namespace queen::qlog::sections_test
