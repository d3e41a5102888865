#include "base/append_ids.h"

#include <gtest/gtest.h>

namespace queen {
namespace {

std::optional<std::size_t> index_in(const AppendIds& ids, std::string_view transaction_id) {
  return ids.find(transaction_id, xxh3_128(transaction_id));
}

TEST(AppendIds, OfABatchCountUpFromItsId) {
  const auto bytes = AppendIds::of_batch(*Uuid::parse("0190163d-8694-739b-9ea5-966c26f8ffff"), 3);
  const AppendIds ids{{bytes.data(), bytes.size()}};
  EXPECT_TRUE(ids.is_batch() && ids.has_count(3) && !ids.has_count(1) && ids.deduplicated().empty());
  EXPECT_EQ(ids.id_at(2).str(), "0190163d-8694-739b-9ea5-966c26f90001");
  for (std::size_t i = 0; i < 3; ++i) {
    EXPECT_EQ(ids.hash_at(i), xxh3_128(ids.id_at(i).str()));
    EXPECT_EQ(index_in(ids, ids.id_at(i).str()), i);
  }
  // Before it, after it, of another batch, spelt otherwise, and no UUID.
  for (const char* other :
       {"0190163d-8694-739b-9ea5-966c26f8fffe", "0190163d-8694-739b-9ea5-966c26f90002",
        "0190163d-8695-739b-9ea5-966c26f90001", "0190163D-8694-739B-9EA5-966C26F90001", ""})
    EXPECT_FALSE(index_in(ids, other)) << other;
}

TEST(AppendIds, OfAPushAreItsHashes) {
  const Bytes bytes = Bytes(xxh3_128("a").view()) + Bytes(xxh3_128("b").view());
  const AppendIds ids{bytes};
  EXPECT_TRUE(!ids.is_batch() && ids.has_count(2) && ids.deduplicated() == bytes);
  EXPECT_EQ(ids.hash_at(1), xxh3_128("b"));
  EXPECT_EQ(index_in(ids, "b"), 1U);
  EXPECT_FALSE(index_in(ids, "c"));
  EXPECT_FALSE(AppendIds{BytesView(bytes).substr(1)}.has_count(1));
}

}  // namespace
}  // namespace queen
