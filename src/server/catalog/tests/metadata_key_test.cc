#include <gtest/gtest.h>

#include "catalog/lake.h"

namespace queen::catalog::metadata_key_test {
namespace {

TEST(MetadataKey, AcceptsOnlyMetadataFilesOfTheTenantsQueue) {
  const sink::LakePath path{"lake", "a", "x/y"};
  const std::string folder = "lake/_queen/tenant=a/queue=x%2Fy/iceberg/metadata/";
  EXPECT_TRUE(is_metadata_key(path, folder + "0000000007-0af3.metadata.json"));
  for (const std::string& key : {
           std::string(),
           std::string("lake/_queen/tenant=b/queue=x%2Fy/iceberg/metadata/1.metadata.json"),
           std::string("lake/_queen/tenant=a/queue=x/iceberg/metadata/1.metadata.json"),
           "other/" + folder + "1.metadata.json",
           folder + "../../../../tenant=b/queue=x/iceberg/metadata/1.metadata.json",
           folder + "..%2F1.metadata.json",
           folder + "..\\1.metadata.json",
           folder + "1.avro?.metadata.json",
           folder + "1.avro",
           folder + std::string(1024, '1') + ".metadata.json",
       })
    EXPECT_FALSE(is_metadata_key(path, key)) << key;
}

TEST(MetadataKey, AcceptsAShortenedName) {
  const sink::LakePath path{"lake", "a", std::string(300, 'q')};
  EXPECT_TRUE(is_metadata_key(path, sink::table_key(path) + "/metadata/1.metadata.json"));
}

}  // namespace
}  // namespace queen::catalog::metadata_key_test
