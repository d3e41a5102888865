#include <gtest/gtest.h>

#include "iceberg/tests/table_in_memory.h"

namespace queen::iceberg::test {
namespace {

// The table grows to 100 snapshots, and then loses one at each commit. Some ids are skipped, and some
// snapshots change the inventory, which the next one's text depends on.
TEST(MetadataCompressor, GivesTheSameGzipWhateverItHasCompressedBefore) {
  TableInMemory lake;
  for (std::int64_t commit = 0; commit < 260; ++commit) {
    lake.commit({lake.table,
                 {.id = lake.table.snapshot_id() + (commit % 70 == 69 ? 50 : 1),
                  .end_us = kStartUs + commit * kHourUs,
                  .location = lake.location,
                  .inventory = fmt::format("inventory-{}", commit / 9)}});

    const Bytes& file = lake.files.at(lake.metadata_location);
    ASSERT_EQ(metadata_json(file, kFileBytesMax).value(), encode(lake.table.metadata)) << commit;
    ASSERT_EQ(MetadataCompressor().compress(lake.table.metadata), file) << commit;
  }
  EXPECT_EQ(lake.table.metadata.snapshots.size(), 100);
}

}  // namespace
}  // namespace queen::iceberg::test
