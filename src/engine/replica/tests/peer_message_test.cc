// Tests the encoding of the messages between replicators.
#include "replica/raft/peers/peer_message.h"

#include <gtest/gtest.h>

#include "base/text.h"
#include "machine/model/effects.h"
#include "qlog/tests/support.h"
#include "replica/raft/log/entries.h"

namespace queen::replica::peer_message_test {
namespace {

const Membership kMembership{
    EntryIndex{9},
    0xC1,
    7,
    {{NodeId{1}, true, "a:7400", "a:6632", 0xD1}, {NodeId{2}, false, "b:7400", "b:6632", 0xD2}}};
const Bytes kHash(16, 'h');

std::shared_ptr<LogEntry> push_entry() {
  machine::Append append;
  append.pid = Pid{5};
  append.base_offset = 100;
  append.count = 1;
  append.created_at = 1000;
  append.hashes = kHash;
  auto entry = std::make_shared<LogEntry>();
  entry->term = 3;
  entry->now_us = 1000;
  entry->entry = machine::encode_entry({1000, 6, 1, {{Uuid{}, 0, 1}}, {append}});
  entry->touched = {LogId{4}};
  entry->messages = {{LogId{4}, Pid{5}, 100, 1, 1000, kHash, "payload", false}};
  return entry;
}

RaftMessage append_of(std::vector<EntryPtr> entries) {
  RaftMessage message;
  message.kind = RaftMessage::Kind::append;
  message.term = message.log_term = 3;
  message.index = message.commit = 7;
  message.entries = std::move(entries);
  return message;
}

std::vector<PeerMessage::Body> samples() {
  return {
      append_of({push_entry(), make_membership_entry(kMembership, 3, 1001)}),
      Probe{0xF0, 0x1D},
      ReplicaInfo{0xD1, kMembership, 0x1D},
      LeaderView{
          3, EntryIndex{9}, EntryIndex{8}, EntryIndex{2}, 50, {{NodeId{2}, EntryIndex{7}, 40, true, false}}},
      SnapshotOffer{0x5A, EntryIndex{9}, 3, 4096},
      SnapshotFailed{0x5A},
      ChangeRequest{0x1D, 30, {MemberChange::Kind::add_learner, {NodeId{3}}, "c:7400", "c:6632", true}},
      ChangeResponse{0x1D, {ErrorCode::no_quorum, "text"}, EntryIndex{9}},
      SnapshotData{"chunk"},
      BrokerData{"command"},
      Trouble{true, false},
      RecordRequest{0x1D, LogId{4}, 7, 9},
      RecordResponse{0x1D, 7, EntryIndex{12}, {"records", true, 8}},
      TailRequest{0x1D, {7, 9, {{2, LogId{4}, 3}, 61}, 5}},
      TailResponse{0x1D, 0x7E, {{{{2, LogId{4}, 3}, true, "records"}}, true, {{2, LogId{4}, 3}, 61}}}};
}

Bytes encode(PeerMessage::Body body) {
  return encode_peer_message({0xC1, 0xD2, 1002, 7, std::move(body)});
}

bool decodes(Bytes bytes) {
  return decode_peer_message(std::make_shared<const Bytes>(std::move(bytes))).has_value();
}

TEST(PeerMessage, EveryKindEncodesAsItsGoldenBytes) {
  ASSERT_EQ(samples().size(), std::variant_size_v<PeerMessage::Body>);
  Bytes all;
  for (auto& body : samples()) all += encode(std::move(body));
  EXPECT_EQ(hex_lower(all), hex_lower(qlog::golden("raft/peer-messages.hex")));
}

TEST(PeerMessage, RoundTripsAndRejectsEveryTruncationAndTrailingBytes) {
  for (auto& body : samples()) {
    const auto bytes = std::make_shared<const Bytes>(encode(std::move(body)));
    const auto decoded = decode_peer_message(bytes);
    ASSERT_TRUE(decoded);
    EXPECT_EQ(encode_peer_message(*decoded), *bytes);
    for (std::size_t size = 0; size < bytes->size(); ++size) EXPECT_FALSE(decodes(bytes->substr(0, size)));
    EXPECT_FALSE(decodes(*bytes + "x"));
  }
}

TEST(PeerMessage, NumbersTheEntriesAndRecognisesAMembership) {
  const auto decoded = decode_peer_message(std::make_shared<const Bytes>(encode(samples().front())));
  const auto& entries = std::get<RaftMessage>(decoded.value().body).entries;
  EXPECT_EQ(entries[0]->index.value, 8U);
  EXPECT_EQ(entries[0]->messages[0].payload, "payload");
  EXPECT_FALSE(entries[0]->membership);
  EXPECT_EQ(entries[1]->membership, kMembership);
}

TEST(PeerMessage, RejectsAnEntryThatRecoveryWouldNotAccept) {
  const std::vector<void (*)(LogEntry&)> faults = {
      [](LogEntry& entry) { entry.touched.clear(); },
      [](LogEntry& entry) { entry.touched = {LogId{4}, LogId{4}}; },
      [](LogEntry& entry) { entry.touched = {LogId{3}}; },
      [](LogEntry& entry) { entry.messages.clear(); },
      [](LogEntry& entry) { entry.messages[0].base_offset = 99; },
      [](LogEntry& entry) { entry.messages[0].count = 2; },
      [](LogEntry& entry) { entry.entry.back() ^= 1; }};
  for (std::size_t i = 0; i < faults.size(); ++i) {
    const auto entry = push_entry();
    faults[i](*entry);
    EXPECT_FALSE(decodes(encode(append_of({entry})))) << i;
  }
}

}  // namespace
}  // namespace queen::replica::peer_message_test
