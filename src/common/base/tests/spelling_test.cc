#include "base/spelling.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace queen {
namespace {

TEST(Spelling, CaseAndSeparatorsDoNotMakeAnotherName) {
  for (const char* sent : {"consumer_group", "Consumer-Group", "CONSUMERGROUP", "consumerGroup "})
    EXPECT_TRUE(is_same_name(sent, "consumerGroup")) << sent;
  EXPECT_FALSE(is_same_name("consumerGroups", "consumerGroup"));
}

TEST(Spelling, ALongNameAllowsOneTypingError) {
  for (const char* sent : {"partiton", "partitionn", "partitian", "partitoin"})
    EXPECT_TRUE(is_similar_name(sent, "partition")) << sent;
  EXPECT_FALSE(is_similar_name("partitionId", "partition"));
  EXPECT_FALSE(is_similar_name("mask", "task"));
}

TEST(Spelling, TheSameNameIsPreferredToASimilarOne) {
  const std::vector<std::string> known{"partitions", "partition"};
  EXPECT_EQ(intended_name("Partition", known), "partition");
  EXPECT_EQ(intended_name("partitons", known), "partitions");
  EXPECT_EQ(intended_name("priority", known), std::nullopt);
}

}  // namespace
}  // namespace queen
