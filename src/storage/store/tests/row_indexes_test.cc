#include "store/row_indexes.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <ranges>
#include <set>

#include "base/ids.h"
#include "store/schema/tables.h"
#include "store/store.h"

namespace queen::store::row_indexes_test {
namespace {

std::vector<Bytes> keys_of(const KeySet& index, BytesView from = {}, std::size_t skipped = 0) {
  std::vector<Bytes> keys;
  index.scan({}, from, skipped, [&keys](BytesView key) {
    keys.emplace_back(key);
    return true;
  });
  return keys;
}

TEST(KeySet, CountsAndSkipsAcrossBlocks) {
  SeededRandom random(1);
  const auto random_key = [&random] { return fmt::format("{:05}", random.next() % 20'000); };
  KeySet index;
  std::set<Bytes> model;
  for (int i = 0; i < 30'000; ++i) {
    const Bytes key = random_key();
    if (model.insert(key).second) {
      index.insert(key);
    } else {
      model.erase(key);
      index.erase(key);
    }
  }

  for (int i = 0; i < 100; ++i) {
    const Bytes from = random_key(), end = random_key();
    const std::vector<Bytes> later(model.lower_bound(from), model.end());
    EXPECT_EQ(index.count(from, end), std::ranges::lower_bound(later, end) - later.begin());

    const std::size_t skipped = random.next() % (later.size() + 100);
    EXPECT_TRUE(std::ranges::equal(keys_of(index, from, skipped), later | std::views::drop(skipped)));
  }
  EXPECT_TRUE(keys_of(index, "1", SIZE_MAX).empty());
}

TEST(RowIndexes, WindowsFollowTheirRowsAndAreBuiltAtBoot) {
  const Uuid query;
  Store store;
  const auto put = [&](std::string_view key, Bytes json) {
    kStreamsState.put(store, {query, Pid{1}, key}, {.value = std::move(json)});
  };
  put("moved", R"({"windowEnd":5})");
  put("moved", R"({"windowEnd":-7})");
  put("kept", R"({"windowEnd":3,"sum":1})");
  put("kept", R"({"windowEnd":3,"sum":2})");
  put("no longer", R"({"windowEnd":4})");
  put("no longer", R"({"windowEnd":"4"})");
  put("nested", R"({"a":{"windowEnd":1}})");
  put("erased", R"({"windowEnd":2})");
  kStreamsState.erase(store, {query, Pid{1}, "erased"});

  const std::vector<Bytes> expected{KeyCodec<WindowKey>::key(query, Pid{1}, -7, "moved"),
                                    KeyCodec<WindowKey>::key(query, Pid{1}, 3, "kept")};
  EXPECT_EQ(keys_of(store.indexes().windows), expected);

  Store booted;
  store.scan(Keyspace::streams_state, {}, {}, [&booted](BytesView key, BytesView value) {
    return booted.load(Keyspace::streams_state, key, value, 0).has_value();
  });
  EXPECT_EQ(keys_of(booted.indexes().windows), expected);
}

TEST(RowIndexes, CountTheBytesOfEachTenantsKeysAndTimers) {
  using namespace std::string_literals;
  Store store;
  const auto put = [&](std::string_view tenant, std::string_view key, Bytes value) {
    KvRow row;
    row.value = std::move(value);
    kKv.put(store, {tenant, "name\0space"s, key}, row);
  };
  put("a", "k\0y"s, "1234567");
  put("a", "k\0y"s, "12");
  put("a", "gone", "12");
  put("ab", "k", "1");
  kKv.erase(store, {"a", "name\0space"s, "gone"});
  EXPECT_EQ(store.indexes().kv_bytes.of("a"), 5U);
  EXPECT_EQ(store.indexes().kv_bytes.of("ab"), 2U);

  kTimers.put(store, {"a", "q", "t\0"s}, TimerRow{});
  EXPECT_EQ(store.indexes().timer_bytes.of("a"), 2 + encode_row(TimerRow{}).size());
  kTimers.erase(store, {"a", "q", "t\0"s});
  EXPECT_EQ(store.indexes().timer_bytes.of("a"), 0U);
}

TEST(RowIndexes, CountAMessageOnceUnderEachTraceName) {
  Store store;
  const auto put = [&](std::string_view name, std::int64_t at, std::string_view message) {
    kTraceNames.put(store, {"t", name, at, Uuid()},
                    kTraces.key("t", Pid{1}, message, static_cast<std::uint64_t>(at)));
  };
  const auto count = [&](std::string_view name) {
    return store.indexes().traced.count(kTraceNames.prefix("t", name));
  };
  put("n", 1, "a");
  put("n", 2, "a");
  put("n", 3, "b");
  put("nn", 4, "a");
  EXPECT_EQ(count("n"), 2U);

  kTraceNames.erase(store, {"t", "n", 1, Uuid()});
  EXPECT_EQ(count("n"), 2U);
  kTraceNames.erase(store, {"t", "n", 2, Uuid()});
  EXPECT_EQ(count("n"), 1U);
  EXPECT_EQ(count("nn"), 1U);
}

}  // namespace
}  // namespace queen::store::row_indexes_test
