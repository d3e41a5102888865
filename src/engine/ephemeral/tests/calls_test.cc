#include "ephemeral/cluster/calls.h"

#include <gtest/gtest.h>

#include <fstream>

#include "base/text.h"
#include "support/source_dir.h"

namespace queen::ephemeral::calls_test {
namespace {

constexpr Presence kSender{7, 9, true, false};

PartitionData sample_partition() {
  return {{"t", "q"}, "p", {{std::make_shared<const std::string>("1"), 5}}, {{"g", 1, {{0, 2, 1}}, 3}}};
}

std::vector<Call> sample_calls() {
  return {PingCall{},
          PushCall{{"t", "q"}, "p", {"1", "2"}, {3, 4}},
          PopCall{5, {{"t", "q"}, "p", "g", 10, true, 1000, std::nullopt, 6}, {3, 4}},
          CancelCall{5},
          AckCall{{"t", "q"}, "g", {{"e:1:p:0", Status::failed}}},
          QueueCall{{"t", "q"}, QueueCall::Action::remove},
          AdoptCall{{sample_partition()}}};
}

CallResult sample_result() {
  return {Delivery::moved,
          CapacityError::node_full,
          2,
          {{{"e:1:p:0", "p", 1, std::make_shared<const std::string>("1")}}, 6},
          {AckOutcome::stale}};
}

TEST(EphemeralCalls, EncodeExactlyAsGoldenV3) {
  std::ifstream file(source_dir() + "/tests/golden/ephemeral/calls-v3.hex");
  std::vector<std::string> golden, encoded;
  for (std::string line; std::getline(file, line);) golden.push_back(line);
  for (const Call& call : sample_calls()) encoded.push_back(hex_lower(encode_call(kSender, call)));
  encoded.push_back(hex_lower(encode_result(kSender, sample_result())));
  EXPECT_EQ(encoded, golden);
}

TEST(EphemeralCalls, RoundTrip) {
  for (const Call& call : sample_calls()) {
    const Bytes bytes = encode_call(kSender, call);
    const auto decoded = decode_call(bytes);
    ASSERT_TRUE(decoded) << call.index();
    EXPECT_EQ(encode_call(decoded->sender, decoded->body), bytes);
  }
  const Bytes bytes = encode_result(kSender, sample_result());
  const auto decoded = decode_result(bytes);
  ASSERT_TRUE(decoded);
  EXPECT_EQ(encode_result(decoded->sender, decoded->body), bytes);
}

TEST(EphemeralCalls, RejectTruncationLeftoverBytesAndOtherVersions) {
  for (const Call& call : sample_calls()) {
    Bytes bytes = encode_call(kSender, call);
    for (std::size_t size = 0; size < bytes.size(); ++size)
      EXPECT_FALSE(decode_call(bytes.substr(0, size))) << size;
    EXPECT_FALSE(decode_call(bytes + '\0'));
    bytes[1] = 1;
    EXPECT_FALSE(decode_call(bytes));
  }
}

TEST(EphemeralCalls, RejectValuesOutOfRange) {
  std::vector<PartitionData> partitions(3, sample_partition());
  partitions[0].groups[0].next = 2;
  partitions[1].groups[0].unsettled[0].position = 1;
  partitions[2].messages[0].age_us = -1;
  for (const PartitionData& data : partitions)
    EXPECT_FALSE(decode_call(encode_call(kSender, AdoptCall{{data}})));
  PopCall pop;
  pop.request.wait_until_us = INT64_MAX;
  EXPECT_FALSE(decode_call(encode_call(kSender, pop)));
  EXPECT_FALSE(decode_call(encode_call(kSender, QueueCall{{"t", "q"}, static_cast<QueueCall::Action>(5)})));
}

}  // namespace
}  // namespace queen::ephemeral::calls_test
