// Keys, headers, producers' timestamps and binary values in both formats.
#include <gmock/gmock.h>

#include <numeric>

#include "lake/record_reader.h"
#include "lake/statistics.h"
#include "lake/tests/lake_test_support.h"

namespace queen::lake::message_columns_test {
namespace {

using Payloads = std::vector<std::string>;

Bytes headers_of(const std::vector<MessageHeader>& headers) {
  Bytes encoded;
  for (const MessageHeader& header : headers) append_header(encoded, header);
  return encoded;
}

// The worked example of docs/formats/lake.md.
Bytes full_payload() {
  const Bytes headers = headers_of({{"a", "1"}, {"a", "\xFF"}, {"b", std::nullopt}});
  return MessageContent{"\x01\xFF", true, "k", 1'767'225'600'000, {headers}}.encode();
}

Payloads varied_payloads() {
  Bytes all(256, '\0');
  std::iota(all.begin(), all.end(), 0);
  const Bytes headers = headers_of({{"", ""}, {"all", all}, {"payload", R"(,"payload":)"}});
  return {full_payload(),
          R"({"n":1})",
          "",
          MessageContent{all, true, all, kMessageTimestampMsMax, {headers}}.encode(),
          MessageContent{.value = "", .binary = true}.encode(),
          MessageContent{.value = "null", .binary = true}.encode(),
          MessageContent{.key = ""}.encode(),
          MessageContent{.value = R"({"n":2})", .timestamp_ms = 0}.encode()};
}

// Returns nullopt if the object is corrupt.
std::optional<Payloads> payloads_in(BytesView object, Kind kind = {Format::parquet}) {
  auto reader = open_object("w." + std::string(extension(kind)), object);
  if (!reader) return std::nullopt;
  for (Payloads payloads;;) {
    const auto record = (*reader)->next();
    if (!record) return std::nullopt;
    if (!*record) return payloads;
    payloads.push_back((*record)->payload.value_or(""));
  }
}

Bytes parquet_with(const Payloads& payloads) {
  return object_of({Format::parquet, Codec::snappy}, records_of(payloads), MessageColumns::yes);
}

TEST(MessageColumnsTest, EveryByteAndEveryKindOfNullRoundTrips) {
  for (const Payloads& payloads : {varied_payloads(), Payloads{"1"}, Payloads()})
    for (const Kind kind : kKinds)
      EXPECT_EQ(payloads_in(object_of(kind, records_of(payloads), MessageColumns::yes), kind), payloads);
}

TEST(MessageColumnsTest, EncodesAsTheGoldenFiles) {
  EXPECT_EQ(object_of({Format::jsonl, Codec::none}, records_of({full_payload()}), MessageColumns::yes),
            R"({"partition":"p","offset":0,"transactionId":"id","ts":"2026-11-07T09:04:50.991204Z",)"
            R"("payloadBase64":"Af8=","key":"k","headers":[{"name":"a","value":"1"},)"
            R"({"name":"a","valueBase64":"/w=="},{"name":"b","value":null}],)"
            R"("timestamp":1767225600000,"payload":null})"
            "\n");
  EXPECT_EQ(hex_lower(parquet_with({full_payload(), "1"})), hex_lower(golden("parquet-message-v4.hex")));
}

TEST(MessageColumnsTest, HeadersSpanPages) {
  Payloads payloads;
  for (std::size_t i = 0; i < 600; ++i) {
    const std::string text(i % 40, 'x');
    const Bytes headers = headers_of(std::vector(i % 257, MessageHeader{text, text}));
    payloads.push_back(MessageContent{.headers = {headers}}.encode());
  }
  EXPECT_TRUE(payloads_in(parquet_with(payloads)) == payloads);
}

TEST(MessageColumnsTest, FollowTypedColumnsInEveryRowGroup) {
  const Columns columns{{"value", "/n", ColumnType::int64}};  // also the name of a leaf of `_headers`
  const auto writer = make_parquet_writer(Codec::zstd, {}, {.rows = 3}, columns, MessageColumns::yes);
  const Bytes object = write_all(*writer, records_of(varied_payloads()));
  EXPECT_EQ(payloads_in(object), varied_payloads());
  EXPECT_TRUE(verify_typed_values(object));
  EXPECT_THAT(writer->misfits(), testing::ElementsAre(4)) << "the binary values";
  const auto statistics = read_statistics(object).value();
  std::vector<std::tuple<int, std::int64_t, bool>> found;
  for (const ColumnStatistics& column : statistics.columns)
    if (column.field_id > kPayloadFieldId)
      found.emplace_back(column.field_id, column.null_count, column.upper_bound.has_value());
  EXPECT_EQ(found, (decltype(found){{6, 6, true}, {70, 5, false}, {71, 4, false}, {72, 5, true}}));
}

TEST(MessageColumnsTest, OnlyTheHeaderOfAReplayIsLeftOutWithoutThem) {
  const Bytes replay = headers_of({{kReplayHeader, "t1"}});
  const Payloads copy{MessageContent{.value = "1", .headers = {replay}}.encode()};
  for (const Kind kind : kKinds) {
    EXPECT_EQ(object_of(kind, records_of(copy)), object_of(kind, records_of({"1"})));
    EXPECT_EQ(payloads_in(object_of(kind, records_of(copy), MessageColumns::yes), kind), copy);
    for (const Bytes& payload : varied_payloads())
      EXPECT_EQ(object_of(kind, records_of({payload})) == "push failed", is_extended_payload(payload));
  }
}

TEST(MessageColumnsTest, ReaderLimitsTheHeadersOfARow) {
  const Bytes name(1000, 'x'), headers = headers_of(std::vector(2000, MessageHeader{name, ""}));
  const Bytes object = parquet_with({MessageContent{.headers = {headers}}.encode()});
  EXPECT_THAT(open_object("w.parquet", object).value()->next().error().what,
              testing::HasSubstr("bytes of headers"));
}

TEST(MessageColumnsTest, NoDamagedByteChangesTheNumberOfRecords) {
  const Bytes object = parquet_with({full_payload(), "1", full_payload()});
  for (std::size_t at = 0; at < object.size(); ++at) {
    Bytes bad = object;
    bad[at] = static_cast<char>(bad[at] ^ 1);
    EXPECT_EQ(payloads_in(bad).value_or(Payloads(3)).size(), 3U) << at;
  }
}

}  // namespace
}  // namespace queen::lake::message_columns_test
