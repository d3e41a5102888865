#include <gtest/gtest.h>

#include "base/text.h"
#include "kafka/sasl.h"
#include "support/kafka_node.h"

namespace queen::kafka {
namespace {

bool decodes_as_metadata(BytesView bytes, std::int16_t version) {
  MetadataRequest request;
  Codec in = Codec::reader(bytes, version, version >= MetadataRequest::kApi.flexible_from);
  in(request);
  return in.ok();
}

TEST(KafkaCodec, RejectsEveryTruncationInEveryVersion) {
  for (std::int16_t version = 0; version <= MetadataRequest::kApi.version_max; ++version) {
    MetadataRequest request;
    request.topics.emplace().push_back({{}, "orders"});
    Bytes bytes;
    Codec::writer(bytes, version, version >= MetadataRequest::kApi.flexible_from)(request);
    EXPECT_TRUE(decodes_as_metadata(bytes, version));
    for (std::size_t size = 0; size < bytes.size(); ++size)
      EXPECT_FALSE(decodes_as_metadata(bytes.substr(0, size), version));
  }
}

TEST(KafkaCodec, LimitsCountsByTheFrameAndInTotal) {
  EXPECT_FALSE(decodes_as_metadata("\x7f\xff\xff\xff", 1));
  for (const std::size_t count : {Codec::kElementsMax, Codec::kElementsMax + 1}) {
    Bytes bytes;
    append_be(bytes, static_cast<std::uint32_t>(count));
    EXPECT_EQ(decodes_as_metadata(bytes + Bytes(2 * count, '\0'), 1), count == Codec::kElementsMax);
  }
}

TEST(KafkaCodec, ReplacesInvalidUtf8) {
  std::string text;
  Codec in = Codec::reader("\4id\xeb", 0, true);
  in(text);
  EXPECT_TRUE(in.ok());
  EXPECT_EQ(text, "id\uFFFD");
}

TEST(KafkaCodec, LimitsTheInvalidUtf8OfAMessage) {
  for (const std::size_t count : {64U, 65U}) {
    MetadataRequest request;
    request.topics.emplace(count, metadata_request::MetadataRequestTopic{{}, std::string(1024, '\xff')});
    Bytes bytes;
    Codec::writer(bytes, 1, false)(request);
    EXPECT_EQ(decodes_as_metadata(bytes, 1), count == 64);
  }
}

TEST(KafkaCodec, SkipsUnknownTaggedFields) {
  EXPECT_TRUE(decodes_as_metadata(*hex_decode("000100"
                                              "010902abcd"),
                                  12));
  EXPECT_FALSE(decodes_as_metadata(*hex_decode("000100"
                                               "010903abcd"),
                                   12));
}

TEST(KafkaCodec, MeasuresWhatItWritesInEveryVersion) {
  UniqueFunction<bool(std::uint64_t)> reserve = [](std::uint64_t) { return true; };
  for (std::int16_t version = FetchRequest::kApi.version_min; version <= FetchRequest::kApi.version_max;
       ++version) {
    const bool flexible = version >= FetchRequest::kApi.flexible_from;
    RequestMemory memory(reserve, UINT64_MAX);
    memory.set_layout(version, flexible);
    FetchResponse response;
    auto& partitions = response.responses.add(memory, {std::string(200, 't')}).partitions;
    for (std::size_t i = 0; i < 200; ++i) partitions.add(memory, {}).records.resize(i);
    const std::size_t charged = memory.used_bytes();
    Bytes bytes;
    Codec::writer(bytes, version, flexible)(response);
    EXPECT_EQ(memory.charge_response(response), bytes.size()) << version;
    EXPECT_EQ(memory.used_bytes(), charged) << version;
  }
}

TEST(KafkaRequestMemory, AnArrayStopsGrowingAtTheLimit) {
  bool available = true;
  UniqueFunction<bool(std::uint64_t)> reserve = [&](std::uint64_t) { return available; };
  for (const Refusal expected : {Refusal::for_good, Refusal::for_now}) {
    RequestMemory memory(reserve, 100'000);
    DeleteGroupsResponse response;
    for (int i = 0; i < 1000; ++i) response.results.add(memory, {std::string(1000, 'g')});
    EXPECT_EQ(memory.refusal(), expected);
    EXPECT_LE(response.results.size() * 2000, RequestMemory::kFreeBytes + (available ? 100'000 : 0));
    EXPECT_FALSE(memory.charge_response(response));
    available = false;
  }
}

TEST(Sasl, FindsTheCredential) {
  using namespace std::string_view_literals;
  EXPECT_EQ(read_sasl_login(kPlainMechanism, "\0user\0secret"sv).value().credential, "secret");
  EXPECT_FALSE(read_sasl_login(kPlainMechanism, "other\0user\0secret"sv));
  EXPECT_FALSE(read_sasl_login(kPlainMechanism, "secret"));
  EXPECT_EQ(read_sasl_login(kBearerMechanism, "n,,\1auth=Bearer Secret\1x=y\1\1").value().credential,
            "Secret");
  EXPECT_FALSE(read_sasl_login(kBearerMechanism, "n,,\1\1"));
}

}  // namespace
}  // namespace queen::kafka
