// Checks that after damage to the store, boot either fails or recovers the same state.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>

#include <condition_variable>
#include <filesystem>
#include <fstream>
#include <map>
#include <mutex>

#include "broker/broker.h"
#include "broker/settings.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/schema/tables.h"

namespace queen::broker::boot_test {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
namespace fs = std::filesystem;

constexpr std::size_t kPageBytes = 4096;
// In an LMDB meta page it follows the header, magic, version, address, size, two trees and the last page.
constexpr std::size_t kMetaTransactionAt = 16 + 8 + 16 + 2 * 48 + 8;

std::string bytes_of(const fs::path& path) {
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), {}};
}

class BootTest : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/queen-boot-XXXXXX";
    directory_ = ::mkdtemp(name);
  }
  void TearDown() override {
    broker_.reset();
    fs::remove_all(directory_);
  }

  std::string data_file() const { return directory_ + "/store/data.mdb"; }

  // Returns the error text, or "" on success.
  std::string open() {
    Settings settings;
    settings.directory = directory_;
    settings.disk_high_pct = 100;
    settings.durable_every_us = 3'600'000'000;  // checkpoint only at a clean stop
    settings.store_verify = true;
    auto opened = Broker::open(settings, *disk_, clock_, random_, Logger(null_log(), "rsm"), nullptr);
    if (!opened) return opened.error().what;
    broker_ = std::move(*opened);
    return "";
  }
  void close() {
    broker_->stop();
    broker_.reset();
  }

  machine::KvOutcome kv(machine::KvOp op) {
    std::mutex mutex;
    std::condition_variable ready;
    std::optional<RequestResult<machine::Outcome>> response;
    machine::KvCommand body;
    body.ops.push_back(std::move(op));
    queen::start(broker_->writes().submit(
                     {std::string(kDefaultTenant), make_uuid_v7(clock_.wall_us(), random_), std::move(body)}),
                 [&](RequestResult<machine::Outcome> value) {
                   std::lock_guard lock(mutex);
                   response = std::move(value);
                   ready.notify_all();
                 });
    std::unique_lock lock(mutex);
    EXPECT_TRUE(ready.wait_for(lock, std::chrono::seconds(30), [&] { return response.has_value(); }));
    return std::get<machine::KvOutcome>((*response)->body);
  }
  void put(const std::string& key, const std::string& value) {
    machine::KvOp op;
    op.kind = machine::KvKind::put;
    op.ns = "ns";
    op.key = key;
    op.value = value;
    EXPECT_TRUE(kv(std::move(op)).ops.front().applied);
  }
  std::string get(const std::string& key) {
    machine::KvOp op;
    op.ns = "ns";
    op.key = key;
    const auto row = kv(std::move(op)).ops.front().row;
    return row ? row->value : "absent";
  }

  // Every file but the two that an attempt to boot may touch.
  std::map<std::string, std::string> contents() const {
    std::map<std::string, std::string> out;
    for (const auto& entry : fs::recursive_directory_iterator(directory_)) {
      const std::string name = entry.path().lexically_relative(directory_).string();
      if (entry.is_regular_file() && name != "LOCK" && name != "store/lock.mdb")
        out[name] = bytes_of(entry.path());
    }
    return out;
  }
  template <class Matcher>
  void expect_boot_error(Matcher matcher) {
    const auto before = contents();
    EXPECT_THAT(open(), matcher);
    EXPECT_TRUE(contents() == before) << "a failed boot changed the directory";
  }
  void change_byte(std::size_t at, char mask) {
    std::string bytes = bytes_of(data_file());
    bytes.at(at) = static_cast<char>(bytes.at(at) ^ mask);
    std::ofstream(data_file(), std::ios::binary | std::ios::trunc) << bytes;
  }
  void write_meta(std::string_view name, std::uint64_t value) {
    store::Store changed;
    changed.put(store::Keyspace::meta, name, store::encode_meta_u64(value));
    auto file = store::open_lmdb_checkpoint(directory_ + "/store", 0, Logger(null_log(), "store"));
    ASSERT_TRUE(file);
    ASSERT_TRUE((*file)->write(changed.take_delta()));
  }

  std::string directory_;
  std::unique_ptr<disk::Disk> disk_ = disk::make_posix_disk();
  SystemClock clock_;
  SystemRandom random_;
  std::unique_ptr<Broker> broker_;
};

// The row has a valid checksum but an unknown version.
TEST_F(BootTest, RejectsUnknownRowVersion) {
  ASSERT_EQ(open(), "");
  put("k", "1");
  close();
  store::Store changed;
  const Bytes key = store::kKv.key(kDefaultTenant, "ns", "k");
  changed.put(store::Keyspace::kv, key, "\x07 row of the future");
  {
    auto file = store::open_lmdb_checkpoint(directory_ + "/store", 0, Logger(null_log(), "store"));
    ASSERT_TRUE(file);
    ASSERT_TRUE((*file)->write(changed.take_delta()));
  }
  expect_boot_error(AllOf(HasSubstr("keyspace kv"), HasSubstr("version 7"), HasSubstr("store_format 2"),
                          HasSubstr(data_file()), HasSubstr("start the version of Queen that wrote it")));
}

TEST_F(BootTest, RejectsNewerDataVersion) {
  ASSERT_EQ(open(), "");
  put("k", "1");
  close();
  write_meta(store::kMetaClusterVersion, machine::kDataVersion + 1);
  expect_boot_error(AllOf(HasSubstr(fmt::format("data version {}", machine::kDataVersion + 1)),
                          HasSubstr(fmt::format("supports {}", machine::kDataVersion))));
}

TEST_F(BootTest, RejectsADataVersionThatIsNoLongerRead) {
  ASSERT_EQ(open(), "");
  close();
  write_meta(store::kMetaClusterVersion, machine::kDataVersionMin - 1);
  expect_boot_error(AllOf(HasSubstr("data version 11"), HasSubstr("upgrade it with release 0.1")));
}

// An older build may be unable to read this build's entries.
TEST_F(BootTest, UpgradesOlderDataVersion) {
  ASSERT_EQ(open(), "");
  close();
  write_meta(store::kMetaClusterVersion, machine::kDataVersionMin);
  ASSERT_EQ(open(), "");
  put("k", "1");  // the version is written with the next checkpoint
  close();
  auto file = store::open_lmdb_checkpoint(directory_ + "/store", 0, Logger(null_log(), "store"));
  ASSERT_TRUE(file);
  store::Store loaded;
  ASSERT_TRUE((*file)->load(loaded));
  EXPECT_EQ(loaded.get(store::Keyspace::meta, store::kMetaClusterVersion),
            store::encode_meta_u64(machine::kDataVersion));
}

TEST_F(BootTest, FirstBootWritesTheDataVersion) {
  ASSERT_EQ(open(), "");
  close();
  auto file = store::open_lmdb_checkpoint(directory_ + "/store", 0, Logger(null_log(), "store"));
  ASSERT_TRUE(file);
  store::Store loaded;
  ASSERT_TRUE((*file)->load(loaded));
  EXPECT_EQ(loaded.get(store::Keyspace::meta, store::kMetaClusterVersion),
            store::encode_meta_u64(machine::kDataVersion));
}

TEST_F(BootTest, RejectsCorruptRowWithoutChangingFiles) {
  ASSERT_EQ(open(), "");
  put("some-key", "\"a value to be found\"");
  close();
  const std::string bytes = bytes_of(data_file());
  std::size_t at = bytes.find("a value to be found");
  ASSERT_NE(at, std::string::npos);
  for (; at != std::string::npos; at = bytes.find("a value to be found", at + 1)) change_byte(at, 1);
  expect_boot_error(
      AllOf(HasSubstr("store keyspace kv"), HasSubstr("some-key"), HasSubstr("checksum does not match")));
}

TEST_F(BootTest, RejectsTruncatedStoreWithoutChangingFiles) {
  ASSERT_EQ(open(), "");
  for (int i = 0; i < 200; ++i) put("key-" + std::to_string(i), "\"" + std::string(100, 'v') + "\"");
  close();
  fs::resize_file(data_file(), 3 * kPageBytes);
  expect_boot_error(AllOf(HasSubstr(data_file()), HasSubstr("truncated")));
}

// LMDB keeps two meta pages. If damage makes the newer one look older, the previous checkpoint is loaded and
// the log supplies the rest. If log files had been reclaimed since, boot would report them as missing.
TEST_F(BootTest, OlderOfTwoCheckpointsRecoversToTheSameState) {
  ASSERT_EQ(open(), "");
  put("first", "1");
  close();
  ASSERT_EQ(open(), "");
  put("first", "2");
  put("second", "1");
  close();
  const std::string bytes = bytes_of(data_file());
  const auto of_page = [&bytes](std::size_t page) {
    return load_le<std::uint64_t>(bytes.data() + page * kPageBytes + kMetaTransactionAt);
  };
  const std::size_t newest = of_page(1) > of_page(0) ? 1 : 0;
  ASSERT_EQ(of_page(newest), of_page(1 - newest) + 1);
  const std::string original = directory_ + ".original";
  fs::copy(directory_, original, fs::copy_options::recursive);
  // Flip each bit of both transaction ids. Boot must never succeed with an older state.
  for (std::size_t page = 0; page < 2; ++page) {
    for (std::size_t bit = 0; bit < 64; ++bit) {
      change_byte(page * kPageBytes + kMetaTransactionAt + bit / 8, static_cast<char>(1 << bit % 8));
      const std::string error = open();
      if (error.empty()) {
        EXPECT_EQ(get("first"), "2") << page << " bit " << bit;
        EXPECT_EQ(get("second"), "1") << page << " bit " << bit;
        broker_.reset();
      } else {
        EXPECT_THAT(error, AllOf(HasSubstr(data_file()), HasSubstr("meta page"))) << page << " bit " << bit;
      }
      fs::remove_all(directory_);
      fs::copy(original, directory_, fs::copy_options::recursive);
    }
  }
  fs::remove_all(original);
}

}  // namespace
}  // namespace queen::broker::boot_test
