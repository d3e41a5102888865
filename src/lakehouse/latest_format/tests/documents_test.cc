#include "latest_format/documents.h"

#include <gtest/gtest.h>

#include <fstream>

#include "latest_format/content_hash.h"
#include "support/source_dir.h"

namespace queen::latest::documents_test {
namespace {

// Reads a file in tests/golden/latest, without its final newline.
std::string golden(const std::string& name) {
  std::string line;
  std::getline(std::ifstream(source_dir() + "/tests/golden/latest/" + name), line);
  return line;
}

const std::string kHash = "0123456789abcdef0123456789abcdef";
const Definition kDefinition{.key = KeyKind::pointers, .pointers = {"/id"}, .requested_at = 1, .from = 2};

Pointer sample_pointer() {
  const std::string state = object_name(ObjectKind::state, 30, kHash);
  return {.queue = "orders",
          .stamp = 30,
          .state = state,
          .uuid = "u",
          .secret = "secret",
          .began_at = 3,
          .definition = kDefinition,
          .last_shape = 4,
          .repair_at = 5,
          .table = "s3://lake/t",
          .through = 6,
          .timestamp_ms = 7,
          .rows = 8,
          .files = 9,
          .bytes = 10,
          .keyless = 22,
          .erased_index = 11,
          .refreshed_at = 12,
          .changed_at = 13,
          .stored_bytes = 14,
          .replaced_bytes = 15,
          .last_replaced_bytes = 16,
          .marks = {{.at = 17, .stamp = 30, .state = state, .erased_index = 18, .replaced_bytes = 19}},
          .swept = {.at = 20, .stamp = 21}};
}

State sample_state() {
  const RowFile file{
      .name = object_name(ObjectKind::rows, 30, kHash),
      .bytes = 5,
      .rows = 6,
      .first_key = Bytes("\x40\xFF"),
      .shape = 1,
      .has_misfits = true,
      .statistics = {{.id = 1000, .bytes = 7, .nulls = 8, .lower = wire::Hex("a"), .upper = wire::Hex("b")}}};
  const Shape shape{
      .id = 1, .kind = RowKind::source, .columns = {{{"tags", "string", true}, 1000}}, .last_field_id = 1001};
  const DecodedSpan span{.from = 1, .to = 2, .values = {3, 4, 5, 6}, .suspects = {7, 8}};
  return {.working = {.definition = kDefinition,
                      .through = 3,
                      .gap = Gap{.noticed_at = 4, .reason = "why"},
                      .outdated = Gap{.noticed_at = 5, .reason = "how"},
                      .spans = {span},
                      .maintained_k = 6,
                      .tables = {.names = {"a", "b"}, .has_plain_keys = true},
                      .mixed_at = 7},
          .held = Version{.definition = {.table = "public.orders"},
                          .through = 2,
                          .shape = shape,
                          .shape_basis = UINT64_MAX,
                          .files = {file},
                          .keyless = 9},
          .metadata = {"metadata/0000000030-" + kHash + ".gz.metadata.json"},
          .metadata_bytes = 10,
          .shows_misfits = true};
}

TEST(LatestDocuments, MatchTheirGoldenFiles) {
  const Request request{.queue = "orders",
                        .key = KeyKind::pointers,
                        .pointers = {"/id"},
                        .requested_at = 1,
                        .acknowledged_at = 2};
  EXPECT_EQ(encode(request), golden("request-v1.json"));
  EXPECT_EQ(encode(sample_pointer()), golden("pointer-v1.json"));
  EXPECT_EQ(encode_signed(sample_pointer()), golden("signed-pointer-v1.json"));
  EXPECT_EQ(encode(sample_state()), golden("state-v1.json"));

  EXPECT_EQ(parse_request(golden("request-v1.json")).value(), request);
  EXPECT_EQ(encode(parse_pointer(golden("pointer-v1.json")).value()), golden("pointer-v1.json"));
  EXPECT_EQ(encode(parse_signed(golden("signed-pointer-v1.json"), "secret").value()),
            golden("pointer-v1.json"));
  EXPECT_EQ(encode(parse_state(golden("state-v1.json")).value()), golden("state-v1.json"));
}

TEST(LatestDocuments, UnknownFieldsAreIgnored) {
  EXPECT_TRUE(parse_request(R"({"queue":"q","later":1})"));
  EXPECT_TRUE(parse_pointer(R"({"queue":"q","later":1})"));
  EXPECT_TRUE(parse_state(R"({"working":{"later":1}})"));
  EXPECT_EQ(parse_request(R"({"queue":"q","key":"later"})").error().code, Errc::corrupt);
}

TEST(LatestDocuments, ASignedPointerLacksItsSecretAndCannotBeAltered) {
  const std::string json = encode_signed(sample_pointer());
  EXPECT_TRUE(json.contains(R"("secret":"")"));
  EXPECT_EQ(parse_signed(json, "another").error().code, Errc::corrupt);

  std::string altered = json;
  altered.replace(altered.find("orders"), 1, "O");
  EXPECT_EQ(parse_signed(altered, "secret").error().code, Errc::corrupt);
  EXPECT_EQ(parse_signed(altered, std::nullopt).value().queue, "Orders");
}

TEST(LatestDocuments, NameOnlyObjectsOfTheirOwnFolder) {
  const std::string name = object_name(ObjectKind::rows, 30, kHash + kHash);
  EXPECT_EQ(name, "rows/0000000000000030-" + kHash + ".parquet");
  EXPECT_EQ(stamp_of(name), 30U);
  EXPECT_TRUE(has_hash(name, kHash + "ff"));
  EXPECT_FALSE(has_hash(name, "f" + kHash));

  for (const char* other : {"pointer.json", "metadata/version-hint.text", "../rows/1-a", "rows/1-a/../b",
                            "data/1-a", "rows/-a"}) {
    EXPECT_EQ(stamp_of(other), std::nullopt) << other;
    EXPECT_FALSE(parse_pointer(encode(Pointer{.queue = "q", .state = other}))) << other;

    State with_file = sample_state(), with_metadata = sample_state();
    with_file.held->files[0].name = with_metadata.metadata[0] = other;
    EXPECT_FALSE(parse_state(encode(with_file))) << other;
    EXPECT_FALSE(parse_state(encode(with_metadata))) << other;
  }
}

TEST(LatestDocuments, APublishedVersionHasColumns) {
  EXPECT_FALSE(parse_state(encode(State{.is_published = true})));
  EXPECT_FALSE(parse_state(encode(State{.held = Version()})));
}

TEST(LatestDocuments, HaveTheirKeys) {
  EXPECT_EQ(request_key("orders"), "latest:orders");
  EXPECT_EQ(pointer_key("default", "orders"), "latest-table:default:orders");
  EXPECT_EQ(folder_key({"queen", "t", "a b"}), "queen/_queen/tenant=t/queue=a%20b/latest");
}

// The digest is among the test vectors of BLAKE3.
TEST(ContentHash, IsBlake3OfAllPieces) {
  EXPECT_EQ(ContentHash::hex_of({}), "af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262");

  const Bytes content(100'000, 'x');
  ContentHash hash;
  hash.update(BytesView(content).substr(0, 777));
  EXPECT_NE(hash.hex(), ContentHash::hex_of(content));
  hash.update(BytesView(content).substr(777));
  EXPECT_EQ(hash.hex(), ContentHash::hex_of(content));
}

}  // namespace
}  // namespace queen::latest::documents_test
