// Compares the typed rows of Store and Overlay with TypedModel under random writes, and corrupts them in
// memory.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <malloc.h>
#include <unistd.h>

#include <deque>
#include <thread>

#include "store/overlay.h"
#include "store/schema/tables.h"
#include "store/tests/typed_model.h"
#include "store/tests/typed_snapshot.h"
#include "store/typed/typed_state.h"

namespace queen::store::typed_tables_test {
namespace {

using ::testing::ContainerEq;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

using Writes = std::vector<std::uint64_t>;  // the numbers of RandomWrites
using Stored = std::map<std::pair<Keyspace, Bytes>, Bytes>;

void run(TypedView& view, const Writes& writes) {
  for (const std::uint64_t number : writes) RandomWrite(view, number).run();
}

Stored stored_rows(const Store& store) {
  Stored out;
  for (const Keyspace keyspace : kKeyspaces) {
    store.scan_stored(keyspace, [&](BytesView key, BytesView value) {
      const auto added = out.emplace(std::pair(keyspace, Bytes(key)), value).first;
      EXPECT_TRUE(std::next(added) == out.end()) << "out of order: " << describe_key(key);
      return true;
    });
  }
  return out;
}

// Returns false if a row has a wrong checksum.
bool write_delta(Stored& file, const Delta& delta) {
  return delta.each([&](const DeltaRow& row) {
    file.erase({row.keyspace, Bytes(row.key)});
    if (row.value) file[{row.keyspace, Bytes(row.key)}] = *row.value;
    return !row.value || row.checksum == row_checksum(row.keyspace, row.key, *row.value);
  });
}

std::int64_t total(const MemoryByTenant& accounts) {
  std::int64_t sum = 0;
  for (const auto& [tenant, bytes] : accounts) sum += bytes;
  return sum;
}

// Returns the number of rows verified.
Result<std::size_t> verify_all(const Store& store, std::size_t rows_per_step) {
  std::size_t rows = 0;
  for (std::optional<ScanPosition> at = ScanPosition{}; at;) {
    const auto step = store.verify(*at, rows_per_step);
    if (!step) return step.error();
    rows += step->rows;
    at = step->next;
  }
  return rows;
}

// The parameter is a seed.
class TypedProperty : public ::testing::TestWithParam<std::uint64_t> {
 protected:
  bool goes_on() { return ++steps_ <= 200 && !HasFailure(); }
  bool one_in(std::uint64_t count) { return random_() % count == 0; }
  Writes next_writes(std::size_t count_max = 8) {
    Writes writes(1 + random_() % count_max);
    for (std::uint64_t& number : writes) number = ++number_;
    return writes;
  }

  void expect_same(const TypedView& view, const TypedModel& model) {
    EXPECT_THAT(TypedSnapshot::of(view), ContainerEq(TypedSnapshot::of(model)));
    ASSERT_EQ(view.next_id(), model.next_id());
    const Pid from{number_ - random_() % 300}, end{from.value + random_() % 300};
    for (GroupId id{1}; id.value < model.next_id(); ++id.value) {
      ASSERT_EQ(view.group(id) != nullptr, model.group(id) != nullptr);
      if (model.group(id) == nullptr) continue;
      EXPECT_EQ(view.cursor_count(id), model.cursor_count(id));
      const auto now_us = static_cast<std::int64_t>(number_ - random_() % 50) * RandomWrite::kTickUs;
      const NextDue found = view.next_ready(id, from, end, now_us),
                    expected = model.next_ready(id, from, end, now_us);
      EXPECT_EQ(found.pid, expected.pid);
      EXPECT_LE(found.later_us, expected.later_us);
      EXPECT_GT(found.later_us, now_us);
      const LiveLeases leases = view.live_leases(id, now_us);
      EXPECT_EQ(leases.count, model.live_leases(id, now_us).count);
      EXPECT_LE(leases.first_expiry_us, model.live_leases(id, now_us).first_expiry_us);
      EXPECT_GT(leases.first_expiry_us, now_us);
    }
    for (int lease = 0; lease < RandomWrite::kLeases; ++lease) {
      const auto claim_in = [&](const TypedView& one) {
        const auto claim = one.next_claim(RandomWrite::lease(lease), from).value_or(TypedView::Claim{});
        return std::pair(claim.pid.value, claim.group.value);
      };
      EXPECT_EQ(claim_in(view), claim_in(model));
    }
  }

  Store store_;
  TypedModel model_;
  std::mt19937_64 random_{GetParam()};
  std::uint64_t number_ = GetParam() * 1'000'000;
  int steps_ = 0;
};

TEST_P(TypedProperty, TablesMatchTheModel) {
  while (goes_on()) {
    const Writes writes = next_writes();
    run(store_, writes);
    run(model_, writes);
    expect_same(store_, model_);
    EXPECT_THAT(store_.check_indexes(), IsEmpty());
    EXPECT_EQ(total(store_.memory_by_tenant()), total(store_.count_memory()));
  }
}

TEST_P(TypedProperty, OverlayShowsAllPlannedEntriesHoweverFarApplyAndPruningLag) {
  Overlay overlay(store_);
  TypedModel applied_model;
  std::deque<Writes> in_flight;
  std::uint64_t applied = 0;
  const auto apply_next = [&] {
    run(store_, in_flight.front());
    run(applied_model, in_flight.front());
    in_flight.pop_front();
    ++applied;
  };
  while (goes_on()) {
    in_flight.push_back(next_writes());
    overlay.set_epoch(applied + in_flight.size());
    run(overlay, in_flight.back());
    run(model_, in_flight.back());
    overlay.savepoint();
    run(overlay, next_writes());
    overlay.rollback();
    while (!in_flight.empty() && one_in(2)) apply_next();
    if (one_in(2)) overlay.prune(applied - (applied > 0 && one_in(2)));
    if (one_in(40)) {
      overlay.clear();
      in_flight.clear();
      model_ = applied_model;
    }
    expect_same(overlay, model_);
  }
  while (!in_flight.empty()) apply_next();
  overlay.prune(applied);
  EXPECT_EQ(overlay.changes(), 0U);
}

TEST_P(TypedProperty, AnOverlayOfAnOverlayShowsTheChangesOfBoth) {
  while (goes_on()) {
    Overlay lower(store_);
    Overlay upper(static_cast<const View&>(lower));
    const Writes first = next_writes(), second = next_writes();
    run(lower, first);
    run(upper, second);
    for (const Writes& writes : {first, second}) run(model_, writes);
    expect_same(upper, model_);
    for (const Writes& writes : {first, second}) run(store_, writes);
  }
}

TEST_P(TypedProperty, GrowthIsWhatApplyChargesToTheAccounts) {
  Store base;
  Overlay overlay(base);
  while (goes_on()) {
    const Writes writes = next_writes();
    overlay.savepoint();
    run(overlay, writes);
    const std::int64_t before = total(store_.memory_by_tenant());
    const std::size_t cursors = store_.rows(Keyspace::cursors);
    run(store_, writes);
    EXPECT_EQ(overlay.growth().bytes, total(store_.memory_by_tenant()) - before);
    EXPECT_GE(overlay.growth_bytes_max(), overlay.growth().bytes);
    EXPECT_TRUE(overlay.growth().adds_cursor || store_.rows(Keyspace::cursors) <= cursors);
  }
}

TEST_P(TypedProperty, DeltasAddUpToTheRowsAtTheStartOfTheLastOne) {
  Stored file;
  while (goes_on()) {
    run(store_, next_writes(30));
    const Stored expected = stored_rows(store_);
    store_.begin_delta();
    run(store_, next_writes(30));
    Delta delta = store_.collect_delta();
    if (one_in(5)) {
      store_.requeue_delta(std::move(delta));
      continue;
    }
    EXPECT_TRUE(write_delta(file, delta));
    EXPECT_TRUE(file == expected) << "step " << steps_;
  }
}

// The write sums feed the digest that the nodes of a cluster compare.
TEST_P(TypedProperty, ARestartedStoreContinuesLikeOneThatKeptRunning) {
  while (goes_on()) {
    Store restarted(VerifyReads::yes);
    reload(store_, restarted);
    EXPECT_EQ(restarted.changes().rows, 0U);
    Stored file = stored_rows(store_);
    const Writes writes = next_writes();
    run(store_, writes);
    run(restarted, writes);
    EXPECT_THAT(TypedSnapshot::of(restarted), ContainerEq(TypedSnapshot::of(store_)));
    EXPECT_THAT(restarted.check_indexes(), IsEmpty());
    EXPECT_EQ(restarted.take_write_sum(), store_.take_write_sum());
    EXPECT_TRUE(write_delta(file, restarted.take_delta()));
    EXPECT_TRUE(file == stored_rows(store_)) << "step " << steps_;
  }
}

TEST_P(TypedProperty, VerificationVisitsEveryRowOnceInStepsOfAnySize) {
  while (goes_on()) {
    run(store_, next_writes());
    EXPECT_EQ(verify_all(store_, 1 + random_() % 9).value(), stored_rows(store_).size());
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, TypedProperty, ::testing::Range<std::uint64_t>(1, 5));

constexpr QueueId kQueue{1};
constexpr GroupId kGroup{2};

void add_message(Store& store, Pid pid) {
  Partition row = store.partition(pid).value();
  const std::int64_t offset = ++row.last_offset;
  store.add_append(pid, {offset, offset, offset, 1, xxh3_128(std::to_string(offset)).view()});
  store.put_partition(pid, row);
}

// Gives each partition a message and a cursor.
void populate(Store& store, std::uint64_t partitions) {
  const std::string tenant(kDefaultTenant);
  store.put(Keyspace::queues, kQueues.key(tenant, "q"), encode_row(QueueRow{}));
  store.put_queue({kQueue, tenant, "q", queue_hash(tenant, "q"), QueueRow{}});
  store.put_counters(kQueue, {.pushed = 1, .partitions = static_cast<std::int64_t>(partitions)});
  store.put_group({kGroup, kQueue, tenant, "g", std::nullopt});
  Partition row;
  row.queue = kQueue;
  for (Pid pid{1}; pid.value <= partitions; ++pid.value) {
    store.add_partition(pid, std::to_string(pid.value), row);
    add_message(store, pid);
    store.put_cursor(pid, kGroup, {});
  }
}

TEST(TypedDelta, IsCollectedInSlicesWhileAnotherThreadWrites) {
  constexpr std::uint64_t kPartitionCount = 5'000;
  Store store;
  populate(store, kPartitionCount);
  const Stored expected = stored_rows(store);
  store.begin_delta();
  std::jthread writer([&] {
    for (Pid pid{1}; pid.value <= kPartitionCount; pid.value += 3) {
      const auto store_lock = store.write_lock();
      store.drop_appends(pid, 1);
      add_message(store, pid);
    }
  });
  Stored file;
  EXPECT_TRUE(write_delta(file, store.collect_delta()));
  writer.join();
  EXPECT_TRUE(file == expected);
  EXPECT_TRUE(write_delta(file, store.take_delta()));
  EXPECT_TRUE(file == stored_rows(store));
}

TEST(TypedAppends, AreFoundInEveryBlockOfALongPartition) {
  Store store;
  populate(store, 1);
  for (std::int64_t end = 1, start = 0; end < 2'000; start += 137) {
    for (int i = 0; i < 250; ++i, ++end) add_message(store, Pid{1});
    store.drop_appends(Pid{1}, start);
    for (std::int64_t offset = 0; offset < end; ++offset) {
      const AppendView append = store.next_append(Pid{1}, offset).value();
      ASSERT_EQ(append.base, std::max(offset, start));
      ASSERT_EQ(append.hash_at(append.base), xxh3_128(std::to_string(append.base)));
    }
    EXPECT_FALSE(store.next_append(Pid{1}, end));
  }
}

// A sanitizer replaces the allocator that these tests measure, so they then pass trivially.
class TypedMemory : public ::testing::Test {
 protected:
  static constexpr std::int64_t kPartitionCount = 20'000;
  static std::int64_t heap_bytes() {
#if __GLIBC_PREREQ(2, 33)
    const auto heap = ::mallinfo2();
#else
    const auto heap = ::mallinfo();
#endif
    return static_cast<std::int64_t>(heap.uordblks + heap.hblkhd);
  }
  std::int64_t bytes_after_checkpoint() {
    store_.take_delta();
    return heap_bytes() - empty_bytes_;
  }

  Store store_;
  const std::int64_t empty_bytes_ = heap_bytes();
};

// The limits are the goals of `scripts/bench scaling` and `storage` for the whole process.
TEST_F(TypedMemory, APartitionOfOneMessageTakesAtMost420BytesWithACursorAnd300Without) {
  populate(store_, kPartitionCount);
  EXPECT_LE(bytes_after_checkpoint() / kPartitionCount, 420);
  EXPECT_LE(bytes_after_checkpoint(), store_.memory_of(kDefaultTenant) * 11 / 10);
  for (Pid pid{1}; pid.value <= kPartitionCount; ++pid.value) store_.erase_cursor(pid, kGroup);
  EXPECT_LE(bytes_after_checkpoint() / kPartitionCount, 300);
}

TEST_F(TypedMemory, IsReleasedWhenNineOfTenPartitionsAreErased) {
  populate(store_, kPartitionCount);
  const std::int64_t full_bytes = bytes_after_checkpoint();
  for (Pid pid{1}; pid.value <= kPartitionCount; ++pid.value) {
    if (pid.value % 10 == 0) continue;
    store_.erase_partition(pid);
    store_.erase_cursor(pid, kGroup);
    store_.drop_appends(pid, 1);
  }
  EXPECT_LE(bytes_after_checkpoint(), full_bytes / 5);
}

// Flips a bit of a row of the keyspace, through the bytes that the store lends out.
class TypedCorruption : public ::testing::TestWithParam<Keyspace> {
 protected:
  static void populate_and_corrupt(Store& store) {
    populate(store, GetParam() == Keyspace::counters ? 0 : 1);
    BytesView bytes = store.queue(kQueue)->name;
    if (GetParam() == Keyspace::partitions) bytes = store.partition_name(Pid{1});
    if (GetParam() == Keyspace::cursors) bytes = store.group(kGroup)->name;
    if (GetParam() == Keyspace::txns) bytes = store.next_append(Pid{1}, 0)->hashes;
    const_cast<char&>(bytes.front()) ^= 1;
  }
};

TEST_P(TypedCorruption, IsFoundByVerification) {
  Store store;
  populate_and_corrupt(store);
  const auto verified = verify_all(store, 100);
  ASSERT_FALSE(verified);
  EXPECT_EQ(verified.error().code, Errc::corrupt);
  EXPECT_THAT(verified.error().what, HasSubstr(std::string(name_of(GetParam()))));
}

TEST_P(TypedCorruption, NeverReachesACheckpointWithAValidChecksum) {
  Store store;
  populate_and_corrupt(store);
  Stored file;
  EXPECT_FALSE(write_delta(file, store.take_delta()));
}

TEST_P(TypedCorruption, EndsTheProcessWhenReadsAreVerified) {
  Store store(VerifyReads::yes);
  populate_and_corrupt(store);
  const auto read_all = [&] {
    ::dup2(STDERR_FILENO, STDOUT_FILENO);  // a death test does not see the log otherwise
    TypedSnapshot::of(store);
  };
  EXPECT_DEATH(read_all(), "checksum does not match in memory");
}

INSTANTIATE_TEST_SUITE_P(Keyspaces, TypedCorruption,
                         ::testing::Values(Keyspace::partitions, Keyspace::cursors, Keyspace::txns,
                                           Keyspace::counters),
                         [](const auto& each) { return std::string(name_of(each.param)); });

// The consumed partition is damaged, so a visit would abort.
TEST(TypedQueue, ANewDelayVisitsOnlyPartitionsWithUnreadMessages) {
  Store store(VerifyReads::yes);
  populate(store, 2);
  store.put_group({kGroup, kQueue, std::string(kDefaultTenant), "g", GroupRow{}});
  CursorRow consumed;
  consumed.committed = 0;
  store.put_cursor(Pid{1}, kGroup, consumed);
  ++*const_cast<char*>(store.partition_name(Pid{1}).data());

  Queue delayed = *store.queue(kQueue);
  delayed.row->delayed_processing = 1;
  store.put_queue(delayed);
  EXPECT_EQ(store.next_ready(kGroup, {}, kPidEnd, 0).later_us, 1'000'000);
}

// A cursor is damaged, so a visit would abort.
TEST(TypedQueue, AnAppendVisitsOnlyTheGroupsThatHadReadEverything) {
  constexpr GroupId kSecond{kGroup.value + 1};
  Store store(VerifyReads::yes);
  populate(store, 1);
  store.put_group({kGroup, kQueue, std::string(kDefaultTenant), "g", GroupRow{}});
  store.put_group({kSecond, kQueue, std::string(kDefaultTenant), "other", GroupRow{}});
  ++*const_cast<char*>(store.group(kGroup)->name.view().data());

  Partition row = store.partition(Pid{1}).value();
  const auto append = [&] {
    ++row.last_offset;
    store.put_partition(Pid{1}, row);
  };
  append();
  append();

  CursorRow consumed;
  consumed.committed = row.last_offset;
  store.put_cursor(Pid{1}, kSecond, consumed);
  EXPECT_FALSE(store.next_ready(kSecond, {}, kPidEnd, 0).pid);
  append();
  EXPECT_EQ(store.next_ready(kSecond, {}, kPidEnd, 0).pid, Pid{1});
}

TEST(NameIndex, FindsEveryNameAfterItIsSplit) {
  constexpr std::uint64_t kNames = 60'000;
  detail::NameIndex index;
  for (std::uint64_t id = 1; id <= kNames; ++id) index.insert(id * 7, id);
  for (std::uint64_t id = 2; id <= kNames; id += 2) index.erase(id * 7, id);
  EXPECT_EQ(index.size(), kNames / 2);
  for (std::uint64_t id = 1; id <= kNames; ++id)
    ASSERT_EQ(index.find(id * 7, [](std::uint64_t) { return true; }), id % 2 * id);
}

TEST(TypedLeases, CountingThemIsBoundedAndChargedAndNeverFallsShort) {
  constexpr std::uint64_t kLeaseCount = 21'000;
  Store store;
  populate(store, kLeaseCount);
  CursorRow leased;
  leased.worker = LeaseId{};
  for (Pid pid{1}; pid.value <= kLeaseCount; ++pid.value) {
    leased.lease_expires = static_cast<std::int64_t>(pid.value);
    store.put_cursor(pid, kGroup, leased);
  }
  const auto count_and_work = [&](std::int64_t now_us) {
    const Overlay overlay(store);
    const std::uint64_t count = overlay.live_leases(kGroup, now_us).count;
    return std::array{count, overlay.operations()};
  };
  EXPECT_THAT(count_and_work(0), ::testing::ElementsAre(21'000U, 0U));
  EXPECT_THAT(count_and_work(10'000), ::testing::ElementsAre(11'000U, 10'000U));
  EXPECT_THAT(count_and_work(10'500), ::testing::ElementsAre(11'000U, 10'000U));
  EXPECT_THAT(count_and_work(11'000), ::testing::ElementsAre(10'000U, 10'000U));
  EXPECT_THAT(count_and_work(20'999), ::testing::ElementsAre(1U, 1U));
}

TEST(TypedQueue, ASearchForWritesVisitsOnlyTheirBlocks) {
  constexpr std::int64_t kLaterUs = 10'000'000;
  Store store;
  populate(store, 20'000);
  const auto write = [&](Pid pid, std::int64_t at_us) {
    Partition row = store.partition(pid).value();
    row.last_write_at = at_us;
    store.put_partition(pid, row);
  };
  const auto visits = [&](std::int64_t since_us) {
    int count = 0;
    for (Pid from; const auto pid = store.next_written(kQueue, from, since_us); from = {pid->value + 1})
      ++count;
    return count;
  };
  EXPECT_EQ(visits(kLaterUs), 0);
  write({100}, 2 * kLaterUs);
  write({101}, kLaterUs);
  write({19'000}, kLaterUs);
  EXPECT_THAT(store.check_indexes(), IsEmpty());
  EXPECT_EQ(visits(INT64_MIN), 20'000);
  EXPECT_EQ(visits(kLaterUs), 4) << "the three, and the first partition of the second block";
  EXPECT_EQ(visits(2 * kLaterUs), 1);
  for (Pid pid{64}; pid.value < 128; ++pid.value) store.erase_partition(pid);
  EXPECT_EQ(visits(2 * kLaterUs), 0);
}

TEST(TypedQueue, ACorruptCopyOfItsRowIsFoundByVerification) {
  Store store;
  populate(store, 1);
  ++const_cast<Queue*>(store.queue(kQueue))->row->lease_time;
  EXPECT_FALSE(verify_all(store, 100));
  EXPECT_THAT(store.check_indexes(), ::testing::ElementsAre("queue q differs from its row"));
}

}  // namespace
}  // namespace queen::store::typed_tables_test
