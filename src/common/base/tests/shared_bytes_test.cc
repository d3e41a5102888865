#include "base/shared_bytes.h"

#include <gtest/gtest.h>

#include <array>

namespace queen::shared_bytes_test {
namespace {

TEST(SharedBuffer, ASliceOutlivesIt) {
  const SharedBytes slice = SharedBuffer(5).copy("abc");
  EXPECT_EQ(slice, "abc");
  EXPECT_TRUE(SharedBuffer(0).copy("").empty());
}

TEST(SharedBytes, RepackingReleasesTheFormerBuffer) {
  const auto buffer = std::make_shared<const Bytes>("abcdef");
  SharedBytes first = SharedBytes(buffer, *buffer).slice(0, 2), empty;
  SharedBytes last = SharedBytes(buffer, *buffer).slice(5);
  repack(std::array{&first, &empty, &last});
  EXPECT_EQ(buffer.use_count(), 1);
  EXPECT_EQ(first.str() + "," + empty.str() + "," + last.str(), "ab,,f");
}

}  // namespace
}  // namespace queen::shared_bytes_test
