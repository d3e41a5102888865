#include "s3/directory.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <future>
#include <latch>

#include "support/manual_executor.h"
#include "support/memory_object_store.h"
#include "support/ram_disk.h"

namespace queen::s3::directory_test {
namespace {

namespace fs = std::filesystem;
using testing::AnyOf, testing::ElementsAre, testing::HasSubstr;

// Makes requests to a store and waits for their outcomes.
struct Caller {
  template <class T, class Method, class... Args>
  Outcome<T> call(Method method, Args... args) {
    std::promise<Outcome<T>> promise;
    auto future = promise.get_future();
    (*store.*method)(args..., [promise = std::move(promise)](Outcome<T> outcome) mutable {
      promise.set_value(std::move(outcome));
    });
    executor.run_ready();
    return future.get();
  }
  auto put(const std::string& key, const Bytes& body) {
    return call<PutDone>(&ObjectStore::put, key, std::make_shared<const Bytes>(body), PutOptions());
  }
  auto get(const std::string& key, std::uint64_t bytes_max = 10'000) {
    return call<std::optional<Bytes>>(&ObjectStore::get, key, bytes_max);
  }
  auto get_range(const std::string& key, ByteRange range) {
    return call<std::optional<Bytes>>(&ObjectStore::get_range, key, range);
  }
  auto head(const std::string& key) { return call<std::optional<std::uint64_t>>(&ObjectStore::head, key); }
  auto remove(const std::string& key) { return call<RemoveDone>(&ObjectStore::remove, key); }
  auto list(const std::string& prefix, const std::string& after = "", int keys_max = 1000) {
    return call<Listing>(&ObjectStore::list, prefix, after, keys_max);
  }

  void open(disk::Disk& disk, const std::string& root = "/new/lake") {
    EXPECT_TRUE(claim_directory(disk, root));
    ClientSettings settings;
    settings.bucket = root;
    store = make_directory_store(settings, disk);
  }

  ManualClock clock;
  ManualExecutor executor{clock};
  std::unique_ptr<ObjectStore> store = std::make_unique<MemoryObjectStore>(executor);
};

class RealDirectory : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_NE(::mkdtemp(top_.data()), nullptr);
    lake_.open(*disk_, top_ + "/lake");
  }
  void TearDown() override { fs::remove_all(top_); }

  std::string top_ = testing::TempDir() + "queen-lake-XXXXXX";
  std::unique_ptr<disk::Disk> disk_ = disk::make_posix_disk();
  Caller lake_;
};

template <class T>
void expect_same(const Outcome<T>& got, const Outcome<T>& wanted) {
  ASSERT_EQ(got.value, wanted.value);
  if (got.ok()) return;
  EXPECT_EQ(got.error->failure, wanted.error->failure);
  EXPECT_EQ(got.error->retriable, wanted.error->retriable);
}

// `-` and `.` sort before the slash, and `0` after it. Listings continue while objects come and go.
TEST(Directory, BehavesLikeTheStoreThatTheSinkIsTestedOn) {
  const std::vector<std::string> keys{"a/b/c", "a/b/d/e", "a/b-1", "a/b.x/y", "a/b0",
                                      "a/%2F", "a/é",     "a-",    "z",       "a/" + std::string(255, 'n')};
  disk::RamDisk disk;
  Caller lake, model;
  lake.open(disk);
  SeededRandom random(1);
  const auto any_key = [&] { return keys[random.next() % keys.size()]; };
  const auto any_start = [&] { return any_key().substr(0, random.next() % 7); };
  std::string prefix, after;
  for (int step = 0; step < 300; ++step) {
    const std::string key = any_key(), body(random.next() % 6, static_cast<char>(step));
    for (Caller* one : {&lake, &model})
      ASSERT_TRUE(step % 3 ? one->put(key, body).ok() : one->remove(key).ok());
    const std::string other = step % 9 ? any_key() : "a/b";
    expect_same(lake.get(other, 4), model.get(other, 4));
    expect_same(lake.get_range(other, {1, 2}), model.get_range(other, {1, 2}));
    expect_same(lake.head(other), model.head(other));
    const Listing got = lake.list(prefix, after, 2).value.value(),
                  wanted = *model.list(prefix, after, 2).value;
    ASSERT_EQ(got.keys, wanted.keys) << prefix << " after " << after;
    ASSERT_EQ(got.truncated, wanted.truncated);
    after = got.truncated ? got.keys.back() : any_start();
    if (!got.truncated) prefix = any_start();
  }
  lake.store->cancel();
  EXPECT_EQ(lake.put("z", "").error.value().failure, Failure::cancelled);
}

TEST_F(RealDirectory, NoKeyLeavesIt) {
  std::ofstream(top_ + "/secret") << "kept";
  ASSERT_TRUE(lake_.put("a/b", "").ok());
  for (const char* absent : {"a", "a/b/c"}) EXPECT_FALSE(lake_.head(absent).value.value());
  fs::create_symlink(top_, top_ + "/lake/out");
  fs::create_symlink(top_ + "/secret", top_ + "/lake/a/link");
  for (const std::string& key : std::vector<std::string>{
           "../secret", "a/../../secret", top_ + "/secret", "out/secret", "a/link", "", "a/", "a//b", "a/./b",
           ".queen/lock", std::string("a/b\0c", 5), std::string(256, 'n')}) {
    EXPECT_FALSE(lake_.get(key).ok()) << key;
    EXPECT_FALSE(lake_.head(key).ok()) << key;
    EXPECT_FALSE(lake_.put(key, "x").ok()) << key;
    EXPECT_FALSE(lake_.remove(key).ok()) << key;
  }
  for (const char* prefix : {"../", "/", "out/", "o", "a/"}) EXPECT_FALSE(lake_.list(prefix).ok()) << prefix;
  EXPECT_THAT(claim_directory(*disk_, top_ + "/lake").error().what, HasSubstr("out is a symbolic link"));
  EXPECT_EQ(*disk::read_file(*disk_, top_ + "/secret", 9), "kept");
}

TEST_F(RealDirectory, DoesNotLookEmptyOnceMoved) {
  ASSERT_TRUE(lake_.put("a/b", "x").ok());
  fs::rename(top_ + "/lake", top_ + "/moved");
  for (const auto& error : {lake_.get("a/b").error, lake_.list("a/").error, lake_.remove("a/b").error,
                            lake_.put("a/c", "").error})
    EXPECT_TRUE(error && error->retriable);
}

TEST(Directory, APowerLossAtAnyStepKeepsWhatSucceededAndLeavesNothingElse) {
  const Bytes before(2000, 'b'), after(3000, 'a');
  bool removed = false;
  for (std::uint64_t run = 0; !removed || run % 8 != 0; ++run) {
    disk::RamDisk disk;
    Caller lake;
    lake.open(disk);
    ASSERT_TRUE(lake.put("p/hint", before).ok() && lake.put("p/erased/day/1", before).ok());
    disk.power_off_after(run / 8);
    const bool replaced = lake.put("p/hint", after).ok(), added = lake.put("p/new/day/1", after).ok();
    removed = lake.remove("p/erased/day/1").ok();
    SeededRandom random(run);
    if (run % 8 == 0)
      disk.crash();
    else
      disk.crash_any(random);
    lake.open(disk);
    const auto fresh = lake.get("p/new/day/1").value.value(),
               erased = lake.get("p/erased/day/1").value.value();
    EXPECT_THAT(lake.get("p/hint").value.value(), AnyOf(after, replaced ? after : before));
    EXPECT_TRUE(fresh ? *fresh == after : !added);
    EXPECT_TRUE(!erased || (*erased == before && !removed));
    EXPECT_EQ(*disk.exists("/new/lake/p/new"), fresh.has_value());
    EXPECT_EQ(*disk.exists("/new/lake/p/erased"), erased.has_value());
    EXPECT_EQ(disk.list("/new/lake/.queen")->size(), 1U);
  }
}

// Puts that wait behind a first one, and so become one group.
class GroupOfPuts {
 public:
  static constexpr int kPuts = 20;
  static std::string key(int number) { return fmt::format("p/{}/day/{}", number * 4 / 5, number); }

  explicit GroupOfPuts(int puts = kPuts) {
    disk.before_change([this] {
      if (!holds_.exchange(false)) return;
      held_.count_down();
      released_.wait();
    });
    disk.on_call([this](disk::RamOp op) { volume_syncs += op == disk::RamOp::sync_volume ? 1 : 0; });
    lake.open(disk);

    holds_ = true;
    add("first");
    held_.wait();
    for (int number = 0; number < puts; ++number) add(key(number));
  }

  void add(const std::string& key) {
    std::promise<Outcome<PutDone>> promise;
    futures_[key] = promise.get_future();
    lake.store->put(key, std::make_shared<const Bytes>(key), {},
                    [promise = std::move(promise)](Outcome<PutDone> outcome) mutable {
                      promise.set_value(std::move(outcome));
                    });
  }

  // Returns the keys whose puts have failed.
  std::set<std::string> run() {
    released_.count_down();
    std::set<std::string> failed;
    for (auto& [key, future] : futures_)
      if (!future.get().ok()) failed.insert(key);
    return failed;
  }

  std::atomic<int> volume_syncs = 0;
  disk::RamDisk disk;

 private:
  std::atomic<bool> holds_ = false;
  std::latch held_{1}, released_{1};
  std::map<std::string, std::future<Outcome<PutDone>>> futures_;

 public:
  Caller lake;  // last, because its store uses the rest
};

TEST(Directory, APowerLossAtAnyStepOfAGroupKeepsWhatSucceededAndTearsNothing) {
  bool has_finished = false;
  for (std::uint64_t run = 0; !has_finished; ++run) {
    GroupOfPuts group;
    group.disk.power_off_after(run / 2);
    const std::set<std::string> failed = group.run();
    has_finished = failed.empty() && run % 2 == 1;
    if (has_finished) EXPECT_EQ(group.volume_syncs, 2);

    SeededRandom random(run);
    if (run % 2 == 0)
      group.disk.crash();
    else
      group.disk.crash_any(random);
    group.lake.open(group.disk);

    for (int number = 0; number < GroupOfPuts::kPuts; ++number) {
      const std::string key = GroupOfPuts::key(number);
      const auto found = group.lake.get(key).value.value();
      ASSERT_TRUE(found ? *found == key : failed.contains(key)) << key << " in run " << run;
    }
    EXPECT_EQ(group.disk.list("/new/lake/.queen")->size(), 1U);
  }
}

TEST(Directory, ABadOrCancelledPutOfAGroupFailsAlone) {
  GroupOfPuts group;
  group.add("../outside");
  group.add("first/below-a-file");
  group.lake.store->cancel_keys({GroupOfPuts::key(7)});
  group.disk.fail(disk::RamOp::rename, 2, Errc::unavailable, EIO);

  EXPECT_THAT(group.run(),
              ElementsAre("../outside", "first/below-a-file", GroupOfPuts::key(0), GroupOfPuts::key(7)));
  group.disk.crash();
  EXPECT_EQ(group.disk.files().size(), 1 + GroupOfPuts::kPuts - 2 + 1);  // with `first` and the lock
}

TEST(Directory, InASmallGroupAFailedSyncFailsOnlyThePutsThatNeedIt) {
  GroupOfPuts group(3);
  group.add("first/below/a-file");
  group.disk.fail(disk::RamOp::sync, 3, Errc::unavailable, EIO);

  EXPECT_THAT(group.run(), ElementsAre("first/below/a-file", GroupOfPuts::key(1)));
  EXPECT_EQ(group.volume_syncs, 0);
  group.disk.crash();
  EXPECT_EQ(group.disk.files().size(), 4U);  // with `first` and the lock
}

TEST(Directory, AFailedSyncOfTheVolumeFailsItsWholeGroupAndLeavesNothing) {
  GroupOfPuts group;
  group.disk.fail(disk::RamOp::sync_volume, 1, Errc::unavailable, EIO);

  EXPECT_EQ(group.run().size(), GroupOfPuts::kPuts);
  EXPECT_EQ(group.volume_syncs, 1);
  EXPECT_FALSE(*group.disk.exists("/new/lake/p"));
  EXPECT_EQ(group.disk.list("/new/lake/.queen")->size(), 1U);
}

TEST(Directory, WhatIsFoundAfterAKillSurvivesAPowerLoss) {
  disk::RamDisk disk;
  Caller lake;
  lake.open(disk);
  std::vector<std::unique_ptr<disk::RamDisk>> killed;
  disk.before_change([&] { killed.push_back(disk.copy()); });
  ASSERT_TRUE(lake.put("a/b/c", "x").ok() && lake.remove("a/b/c").ok());
  for (const auto& copy : killed) {
    ASSERT_TRUE(claim_directory(*copy, "/new/lake"));
    const auto found = copy->files();
    copy->crash();
    EXPECT_EQ(copy->files(), found);
  }
}

TEST(Directory, AFullDiskIsRetriableAndLeavesNoFile) {
  disk::RamDisk disk;
  Caller lake;
  lake.open(disk);
  const auto before = disk.files();
  disk.set_free_bytes(2);
  const S3Error error = lake.put("a/b", "four").error.value();
  EXPECT_TRUE(error.retriable);
  EXPECT_EQ(error.status, 507);
  EXPECT_EQ(disk.files(), before);
  disk.set_free_bytes(4);
  EXPECT_TRUE(lake.put("a/b", "four").ok());
}

TEST(Directory, ThePagesOfAListingReadTheirFolderOnce) {
  disk::RamDisk disk;
  Caller lake;
  lake.open(disk);
  int reads = 0;
  disk.on_call([&](disk::RamOp op) { reads += op == disk::RamOp::list ? 1 : 0; });
  const std::vector<std::string> keys{"a/1", "a/2", "a/3", "a/4"};
  for (const std::string& key : keys) ASSERT_TRUE(lake.put(key, "").ok());
  std::string after;
  for (const std::string& key : keys) {
    EXPECT_THAT(lake.list("a/", std::exchange(after, key), 1).value->keys, ElementsAre(key));
    EXPECT_TRUE(lake.remove(key).ok());
  }
  EXPECT_EQ(reads, 1);
  EXPECT_FALSE(*disk.exists("/new/lake/a"));
}

TEST(Directory, IsRefusedIfAFileIsFoundUnderAnotherCase) {
  disk::RamDisk disk;
  ASSERT_TRUE(claim_directory(disk, "/lake"));
  ASSERT_TRUE(disk.link("/lake/.queen/lock", "/lake/.queen/LOCK"));
  EXPECT_THAT(claim_directory(disk, "/lake").error().what, HasSubstr("ignores case"));
}

}  // namespace
}  // namespace queen::s3::directory_test
