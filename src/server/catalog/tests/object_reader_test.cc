#include "catalog/object_reader.h"

#include <gtest/gtest.h>

#include "support/manual_executor.h"
#include "support/memory_object_store.h"

namespace queen::catalog::object_reader_test {
namespace {

using Objects = Result<std::vector<ObjectReader::Object>>;

Result<std::string> reject_empty(const std::string& /*key*/, Bytes object, std::uint64_t /*bytes_max*/) {
  if (object.empty()) return Error{Errc::corrupt, "empty"};
  return object;
}

class ObjectReaderTest : public testing::Test {
 protected:
  std::shared_ptr<sink::TenantLake> make_lake(const std::string& tenant) {
    return std::make_shared<sink::TenantLake>(
        tenant, sink::UnitSettings(), sink::NodeSettings(),
        [this](const s3::ClientSettings&) { return std::make_unique<s3::MemoryObjectStore>(executor_); });
  }
  void put(sink::TenantLake& lake, const std::string& key, const Bytes& body) {
    lake.store().put(key, std::make_shared<const Bytes>(body), {}, [](const auto&) {});
    executor_.run_ready();
  }
  s3::MemoryObjectStore& bucket() { return static_cast<s3::MemoryObjectStore&>(lake_->store()); }
  void start(const std::shared_ptr<sink::TenantLake>& lake, std::vector<std::string> keys,
             std::int64_t generation = 0) {
    reader_->read({lake, std::move(keys), generation, reject_empty}, deadlines_,
                  [this](Objects objects) { results_.push_back(std::move(objects)); });
    executor_.run_ready();
  }
  std::string last_text() const { return *results_.back().value().at(0).value(); }

  ManualClock clock_;
  ManualExecutor executor_{clock_};
  request::Deadlines deadlines_{executor_};
  std::vector<Objects> results_;
  std::shared_ptr<ObjectReader> reader_ = std::make_shared<ObjectReader>();
  std::shared_ptr<sink::TenantLake> lake_ = make_lake("a");
};

TEST_F(ObjectReaderTest, ReportsEachObjectInTheOrderOfTheKeys) {
  put(*lake_, "good", "text");
  put(*lake_, "empty", "");
  put(*lake_, "large", Bytes(sink::TenantLake::kObjectBytesMax + 1, 'x'));
  start(lake_, {"good", "absent", "empty", "large"});
  const auto objects = results_.at(0).value();
  EXPECT_EQ(*objects.at(0).value(), "text");
  EXPECT_EQ(objects.at(1).error().code, Errc::not_found);
  EXPECT_EQ(objects.at(2).error().code, Errc::corrupt);
  EXPECT_EQ(objects.at(3).error().code, Errc::corrupt);
}

TEST_F(ObjectReaderTest, CachesByTenantAndGeneration) {
  const auto other = make_lake("b");
  put(*other, "key", "theirs");
  put(*lake_, "key", "first");
  start(lake_, {"key"});
  put(*lake_, "key", "second");
  start(lake_, {"key"});
  EXPECT_EQ(last_text(), "first");
  start(lake_, {"key"}, 1);
  EXPECT_EQ(last_text(), "second");
  start(other, {"key"});
  EXPECT_EQ(last_text(), "theirs");
}

TEST_F(ObjectReaderTest, ASilentBucketFailsAtTheDeadlineAndDelaysNoOtherTenant) {
  const auto other = make_lake("b");
  put(*other, "key", "theirs");
  put(*lake_, "key", "ours");
  bucket().delay(100 * ObjectReader::kTimeoutUs);
  for (int i = 0; i <= ObjectReader::kTenantReadsMax; ++i) start(lake_, {"key", "other key"});
  ASSERT_EQ(results_.size(), 1U);
  EXPECT_EQ(results_[0].error().code, Errc::busy);
  start(other, {"key"});
  EXPECT_EQ(last_text(), "theirs");

  results_.clear();
  executor_.run_for(ObjectReader::kTimeoutUs + 1);
  ASSERT_EQ(std::ssize(results_), ObjectReader::kTenantReadsMax);
  for (const Objects& result : results_) EXPECT_EQ(result.error().code, Errc::unavailable);
  bucket().delay(0);
  start(lake_, {"key"});
  EXPECT_EQ(last_text(), "ours");
}

}  // namespace
}  // namespace queen::catalog::object_reader_test
