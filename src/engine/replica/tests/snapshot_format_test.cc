#include "replica/raft/snapshot/snapshot_format.h"

#include <gtest/gtest.h>

#include "base/hash.h"
#include "base/text.h"
#include "qlog/tests/support.h"

namespace queen::replica::snapshot_format_test {
namespace {

const SnapshotMessage kRequest{0x5d1c09, 2, ChunkRequest{}};
const SnapshotMessage kChunk{0x5d1c09, 2,
                             Chunk{true, {{"qlog/LANES", 0, "1\n"}, {"store/data.mdb", 0, "rows"}}}};
const SnapshotMessage kFailure{0x5d1c09, 2, ChunkFailure{true, "gone"}};
const StagedSnapshot kStaged{.staging_id = 0xabc, .index = {90112}, .term = 14, .files = 2, .bytes = 6};

std::string golden_hex(const std::string& name) {
  return hex_lower(qlog::golden("raft/" + name));
}

Bytes with_checksum(Bytes bytes) {
  append_le(bytes, xxh3_64(bytes));
  return bytes;
}

bool accepts(const Chunk& chunk) {
  return decode_snapshot_message(encode_snapshot_message({1, 0, chunk})).has_value();
}

TEST(SnapshotFormat, EncodesExactlyAsGolden) {
  EXPECT_EQ(hex_lower(encode_snapshot_message(kRequest)), golden_hex("snapshot-request.hex"));
  EXPECT_EQ(hex_lower(encode_snapshot_message(kChunk)), golden_hex("snapshot-chunk.hex"));
  EXPECT_EQ(hex_lower(encode_snapshot_message(kFailure)), golden_hex("snapshot-failure.hex"));
  EXPECT_EQ(hex_lower(encode_staged_snapshot(kStaged)), golden_hex("snapshot-pending.hex"));
}

TEST(SnapshotFormat, RoundTrips) {
  for (const auto& message : {kRequest, kChunk, kFailure})
    EXPECT_TRUE(decode_snapshot_message(encode_snapshot_message(message)).value() == message);
  EXPECT_TRUE(decode_staged_snapshot(encode_staged_snapshot(kStaged)).value() == kStaged);
}

TEST(SnapshotFormat, RejectsEveryChangedByte) {
  const auto changed = [](Bytes bytes, std::size_t at) {
    bytes[at] ^= 0x10;
    return bytes;
  };
  const Bytes message = encode_snapshot_message(kChunk), pending = encode_staged_snapshot(kStaged);
  for (std::size_t at = 0; at < message.size(); ++at)
    EXPECT_FALSE(decode_snapshot_message(changed(message, at))) << at;
  for (std::size_t at = 0; at < pending.size(); ++at)
    EXPECT_FALSE(decode_staged_snapshot(changed(pending, at))) << at;
}

TEST(SnapshotFormat, RejectsMalformedMessagesWithAValidChecksum) {
  for (const auto& message : {kRequest, kChunk, kFailure}) {
    Bytes bytes = encode_snapshot_message(message);
    bytes.resize(bytes.size() - 8);
    for (std::size_t size = 0; size < bytes.size(); ++size)
      EXPECT_FALSE(decode_snapshot_message(with_checksum(bytes.substr(0, size)))) << size;
    EXPECT_FALSE(decode_snapshot_message(with_checksum(bytes + "x")));
    EXPECT_FALSE(decode_snapshot_message(with_checksum(Bytes(bytes).replace(0, 1, "\x02")))) << "version";
    EXPECT_FALSE(decode_snapshot_message(with_checksum(Bytes(bytes).replace(17, 1, "\x04")))) << "kind";
  }
}

TEST(SnapshotFormat, EnforcesTheLimitsOfAChunk) {
  const FilePiece empty{"store/a", 0, ""}, half{"store/a", 0, Bytes(kChunkBytesMax / 2, 'x')};
  EXPECT_FALSE(accepts({false, {}}));
  EXPECT_TRUE(accepts({false, std::vector(kChunkPiecesMax, empty)}));
  EXPECT_FALSE(accepts({false, std::vector(kChunkPiecesMax + 1, empty)}));
  EXPECT_TRUE(accepts({false, {half, half}}));
  EXPECT_FALSE(accepts({false, {half, half, {"store/b", 0, "x"}}}));
}

TEST(SnapshotFormat, AcceptsOnlyPathsUnderStoreAndQlog) {
  for (const char* path : {"store/data.mdb", "qlog/LANES", "qlog/q12/r00000007.qlog"})
    EXPECT_TRUE(accepts({false, {{path, 0, ""}}})) << path;
  const std::vector<std::string> forbidden = {"",
                                              "store",
                                              "store/",
                                              "/store/a",
                                              "raft/state.json",
                                              "stores/a",
                                              "../store/a",
                                              "store/..",
                                              "store/../LOCK",
                                              "store/./a",
                                              "store//a",
                                              "qlog/q1/",
                                              "qlog/q1/..",
                                              "qlog/a/b/c",
                                              "store/a b",
                                              "store/a\\b",
                                              std::string("store/a\0b", 9),
                                              "store/" + std::string(250, 'a')};
  for (const auto& path : forbidden) EXPECT_FALSE(accepts({false, {{path, 0, ""}}})) << path;
}

}  // namespace
}  // namespace queen::replica::snapshot_format_test
