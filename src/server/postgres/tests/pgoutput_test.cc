// Tests the decoder of replication messages against the formats in PostgreSQL's manual.
#include "postgres/source/pgoutput.h"

#include <gmock/gmock.h>

#include "base/text.h"

namespace queen::postgres::pgoutput_test {
namespace {

using namespace pgoutput;
using testing::ElementsAre;
using testing::IsEmpty;

Bytes big_endian(std::uint64_t value, std::size_t bytes) {
  Bytes out;
  append_be(out, value);
  return out.substr(out.size() - bytes);
}

Bytes terminated(const Bytes& text) {
  return text + '\0';
}

Bytes text_cell(const Bytes& text) {
  return "t" + big_endian(text.size(), 4) + text;
}

Bytes wal_data(const Bytes& message) {
  return "w" + Bytes(24, '\7') + message;
}

Bytes begin_at(std::int64_t since_2000_us) {
  return wal_data("B" + big_endian(0x10, 8) + big_endian(static_cast<std::uint64_t>(since_2000_us), 8) +
                  big_endian(0xFFFF'FFFE, 4));
}

Bytes commit_between(Lsn start, Lsn end) {
  return wal_data("C" + big_endian(0, 1) + big_endian(start, 8) + big_endian(end, 8) + big_endian(0, 8));
}

Bytes relation_with(const Bytes& name) {
  return wal_data("R" + big_endian(9, 4) + terminated("public") + terminated("t") + "d" + big_endian(1, 2) +
                  big_endian(1, 1) + terminated(name) + big_endian(23, 4) + big_endian(UINT32_MAX, 4));
}

Bytes change(const Bytes& tag, const Bytes& tuples) {
  return wal_data(tag + big_endian(9, 4) + tuples);
}

const Bytes kTuple = big_endian(3, 2) + text_cell("é") + "nu";
const Bytes kKeepalive = "k" + big_endian(0x1'0000'0002, 8) + big_endian(0, 8) + "\1";
const Bytes kTruncate = wal_data("T" + big_endian(2, 4) + "\2" + big_endian(9, 4) + big_endian(10, 4));
const Bytes kEmitted = wal_data("M\1" + big_endian(0, 8) + terminated("\xFF") + big_endian(1, 4) + "\xFE");

class Pgoutput : public testing::Test {
 protected:
  template <class Kind>
  Kind decoded(Bytes data) {
    data_ = std::move(data);
    return std::get<Kind>(decoder_.decode(data_).value());
  }

  bool is_refused(const Bytes& data) {
    const auto result = decoder_.decode(data);
    return !result && result.error().code == Code::protocol;
  }

 private:
  Bytes data_;
  Decoder decoder_;
};

TEST_F(Pgoutput, DecodesAKeepalive) {
  const auto keepalive = decoded<Keepalive>(kKeepalive);
  EXPECT_EQ(keepalive.position, 0x1'0000'0002U);
  EXPECT_TRUE(keepalive.wants_reply);
}

TEST_F(Pgoutput, DecodesTheBoundsOfATransaction) {
  const auto begin = decoded<Begin>(begin_at(1));
  EXPECT_EQ(begin.commit, 0x10U);
  EXPECT_EQ(iso_micros(begin.committed_us), "2000-01-01T00:00:00.000001Z");
  EXPECT_EQ(begin.xid, 0xFFFF'FFFEU);

  const auto commit = decoded<Commit>(commit_between(0x10, 0x40));
  EXPECT_EQ(commit.commit, 0x10U);
  EXPECT_EQ(commit.end, 0x40U);
}

TEST_F(Pgoutput, ACommitTimeStaysWithinFourDigitYears) {
  EXPECT_EQ(iso_micros(decoded<Begin>(begin_at(INT64_MIN)).committed_us), "0000-01-01T00:00:00.000000Z");
  EXPECT_EQ(iso_micros(decoded<Begin>(begin_at(INT64_MAX)).committed_us), "9999-12-31T23:59:59.999999Z");
}

TEST_F(Pgoutput, DecodesARelation) {
  const auto relation = decoded<Relation>(relation_with("id"));
  EXPECT_EQ(relation.oid, 9U);
  EXPECT_THAT(relation.attributes, ElementsAre(testing::FieldsAre("id", 23U, -1, true)));
}

TEST_F(Pgoutput, DecodesChanges) {
  using testing::FieldsAre;
  using enum Change::Old;
  const auto cells =
      ElementsAre(Cell{.kind = Cell::Kind::text, .text = "é"}, Cell{}, Cell{.kind = Cell::Kind::unchanged});
  const Bytes old_tuple = big_endian(1, 2) + text_cell("");
  const auto old_cells = ElementsAre(Cell{.kind = Cell::Kind::text, .text = ""});

  EXPECT_THAT(decoded<Change>(change("U", "K" + old_tuple + "N" + kTuple)),
              FieldsAre(Change::Kind::update, 9U, key, old_cells, cells));
  EXPECT_THAT(decoded<Change>(change("U", "N" + kTuple)),
              FieldsAre(Change::Kind::update, 9U, none, IsEmpty(), cells));
  EXPECT_THAT(decoded<Change>(change("I", "N" + kTuple)),
              FieldsAre(Change::Kind::insert, 9U, none, IsEmpty(), cells));
  EXPECT_THAT(decoded<Change>(change("D", "O" + old_tuple)),
              FieldsAre(Change::Kind::remove, 9U, row, old_cells, IsEmpty()));
}

TEST_F(Pgoutput, DecodesTheOtherMessages) {
  EXPECT_THAT(decoded<Truncate>(kTruncate), testing::FieldsAre(ElementsAre(9U, 10U), false, true));
  EXPECT_THAT(decoded<Emitted>(kEmitted), testing::FieldsAre(true, "\xFF", "\xFE"));
  EXPECT_FALSE(is_refused(wal_data("O" + big_endian(0, 8) + terminated("origin"))));
  EXPECT_FALSE(is_refused(wal_data("Y" + big_endian(1, 4) + terminated("public") + terminated("mood"))));
}

TEST_F(Pgoutput, RefusesAMessageThatIsCutOrTooLong) {
  for (const Bytes& message : {kKeepalive, begin_at(0), commit_between(1, 2), relation_with("id"),
                               change("U", "K" + kTuple + "N" + kTuple), kTruncate, kEmitted}) {
    for (std::size_t size = 0; size < message.size(); ++size)
      EXPECT_TRUE(is_refused(message.substr(0, size))) << hex_lower(message) << " cut at " << size;
    EXPECT_TRUE(is_refused(message + "n")) << hex_lower(message);
  }
}

TEST_F(Pgoutput, RefusesWhatPostgresWouldNotSend) {
  for (const Bytes& message : {
           wal_data("S"),  // of a later version of the protocol
           commit_between(2, 2),
           relation_with("\xFF"),
           relation_with(Bytes(253, 'a')),
           change("D", ""),
           change("I", "K" + kTuple + "N" + kTuple),
           change("I", "N" + big_endian(1, 2) + "b"),
           change("I", "N" + big_endian(1, 2) + text_cell("\xC3")),
           change("I", "N" + big_endian(1, 2) + text_cell(Bytes(100, 'a') + "\xC3")),
           change("I", "N" + big_endian(1'601, 2) + Bytes(1'601, 'n')),
           wal_data("T" + big_endian(UINT32_MAX, 4) + "\1"),
       })
    EXPECT_TRUE(is_refused(message)) << hex_lower(message);
}

TEST_F(Pgoutput, AStatusUpdateHasThePositionThreeTimesAndPostgresTime) {
  const Bytes position = big_endian(0xAB, 8);
  EXPECT_EQ(status_update(0xAB, parse_iso_micros("2000-01-01T00:00:00.000005Z").value(), true),
            "r" + position + position + position + big_endian(5, 8) + "\1");
}

}  // namespace
}  // namespace queen::postgres::pgoutput_test
