// Tests the reads of a whole queue in file order, on logs and a store that are written by hand.
#include "query/appends.h"

#include "crypto/payload_cipher.h"
#include "qlog/tests/support.h"
#include "qlog/tests/watched_disk.h"
#include "query/read/reader.h"

namespace queen::query::appends_test {
namespace {

struct Append {
  Pid pid;
  std::vector<std::string> texts;
  std::optional<record_batch::Compression> batch = {};
  bool encrypted = false;
};

// Returns the time that qlog::TestGroup gives to the appends of an entry.
constexpr std::int64_t time_of_entry(std::uint64_t index) {
  return 1'000'000 + static_cast<std::int64_t>(index);
}

// A replica with the queue `q`, which the tests read.
struct Replica {
  const std::string tenant{kDefaultTenant};
  qlog::Node node;
  qlog::WatchedDisk disk{node.disk};
  store::Store rows;
  Bounds bounds;
  std::unique_ptr<crypto::PayloadCipher> cipher;
  std::uint64_t applied = 0, last_pid = 0;
  AppendsCursor cursor;
  std::int64_t frontier = 0;

  explicit Replica(qlog::Layout layout = {}) {
    node.effective_disk = &disk;
    node.options.layout_if_new = layout;
    node.must_open();
    add_queue("q");
  }
  ~Replica() { node.logs.reset(); }

  std::uint64_t hash_of(const std::string& queue) const {
    return qlog::Layout::queue_id(tenant, queue).value;
  }
  void add_queue(const std::string& name) {
    store::QueueId id;
    id.value = rows.next_id();
    rows.put_queue({id, tenant, name, hash_of(name), store::QueueRow()});
  }
  Pid add_partition(const std::string& queue = "q") {
    const Pid pid{++last_pid};
    store::Partition row;
    row.uuid = qlog::message_uuid(pid, 0);
    row.queue = rows.find_queue(tenant, queue)->id;
    rows.add_partition(pid, std::to_string(pid.value), row);
    return pid;
  }
  void set_log_start(Pid pid, std::int64_t offset) {
    store::Partition row = rows.partition(pid).value();
    row.log_start = offset;
    rows.put_partition(pid, row);
  }
  // Moves the partition's end without writing the messages.
  void extend(Pid pid, std::int64_t messages) {
    store::Partition row = rows.partition(pid).value();
    row.last_offset += messages;
    row.last_write_at = row.last_created_at = time_of_entry(applied);
    rows.put_partition(pid, row);
  }
  // Writes and applies one entry.
  void write(const std::vector<Append>& appends) {
    qlog::TestEntry entry;
    entry.index = ++applied;
    for (const Append& append : appends) {
      const store::Partition row = rows.partition(append.pid).value();
      const LogId log = node.logs->layout().of_partition({rows.queue(row.queue)->hash}, append.pid);
      const auto base = static_cast<std::uint64_t>(row.last_offset + 1);
      entry.messages.push_back({log, append.pid, base, append.texts, append.batch, {}, append.encrypted});
      extend(append.pid, std::ssize(append.texts));
    }
    node.must_write({entry});
    rows.put(store::Keyspace::meta, store::kMetaAppliedIndex, store::encode_meta_u64(applied));
  }
  void write_encrypted(Pid pid, const std::string& text) {
    cipher = crypto::PayloadCipher::from_hex(std::string(64, '5')).value();
    write({{pid, {cipher->encrypt({crypto::Purpose::payload, tenant}, text)}, {}, true}});
  }
  void damage(const std::string& text) {
    node.disk.damage(node.file(node.logs->layout().of_queue(tenant, "q").value, 1),
                     [&](Bytes& bytes) { bytes.at(bytes.find(text)) = '?'; });
  }

  Reader reader() const { return Reader(rows, *node.logs, cipher.get(), nullptr, bounds); }
  // Makes one read. Returns "offset:payload " for each message, with at most 8 bytes of the payload, or the
  // name of the error and a space.
  std::string read_once(std::uint64_t bytes_max = 1 << 20, std::int64_t from_us = INT64_MIN) {
    std::string out;
    const auto visit = [&](Pid pid, const Uuid& id, std::span<const Message> messages) {
      EXPECT_TRUE(id == qlog::message_uuid(pid, 0));
      EXPECT_FALSE(messages.empty());
      for (const Message& message : messages)
        out += std::to_string(message.offset) + ':' + std::string(message.payload.substr(0, 8)) + ' ';
    };

    const AppendsRequest request{"q", cursor, from_us, time_of_entry(applied) + 1, bytes_max};
    const auto read = reader().read_appends(tenant, request, visit);
    if (!read) return std::string(name_of(read.error().code)) + ' ';
    cursor = read->cursor;
    frontier = read->frontier;
    return out;
  }
  // Reads a small queue from its start twice, by a lookup and by a scan, and expects the same from both.
  std::string read_both_ways(std::int64_t from_us = INT64_MIN) {
    const auto read_from_start = [&](bool look_up) {
      cursor = {};
      for (const LogId log : node.logs->layout().all_of({hash_of("q")}))
        cursor.lanes.push_back({.log = log, .progress = {}, .scan_credit = 1 << 20, .blocked = look_up});
      return read_once(1 << 20, from_us);
    };
    const std::string looked_up = read_from_start(true);
    EXPECT_EQ(read_from_start(false), looked_up) << "in the scan";
    return looked_up;
  }
  std::optional<std::uint64_t> count_older(Pid pid, std::int64_t time_us) const {
    const store::Partition row = rows.partition(pid).value();
    return reader().count_older(pid, hash_of("q"), {row.log_start, row.last_offset}, time_us);
  }
};

TEST(ReadAppends, ReturnsAllPartitionsOldestFirstFromAGivenTime) {
  Replica replica;
  const Pid one = replica.add_partition(), two = replica.add_partition();
  replica.write({{two, {"a", "b"}}});
  replica.write({{one, {"c"}}});
  replica.write({{two, {"d"}}});

  EXPECT_EQ(replica.read_both_ways(), "0:a 1:b 0:c 2:d ");
  EXPECT_EQ(replica.read_both_ways(time_of_entry(2)), "0:c 2:d ");
  EXPECT_EQ(replica.frontier, time_of_entry(3) + 1);
}

TEST(ReadAppends, StartsAtALogStartInsideAnAppend) {
  Replica replica;
  const Pid pid = replica.add_partition();
  replica.write({{pid, {"a"}}});
  replica.write({{pid, {"b", "c", "d"}}});
  replica.set_log_start(pid, 2);
  EXPECT_EQ(replica.read_both_ways(), "2:c 3:d ");
}

TEST(ReadAppends, LeavesOutADeletedPartition) {
  Replica replica;
  const Pid deleted = replica.add_partition(), kept = replica.add_partition();
  replica.write({{deleted, {"deleted"}}, {kept, {"kept"}}});
  replica.rows.erase_partition(deleted);
  EXPECT_EQ(replica.read_both_ways(), "0:kept ");
}

TEST(ReadAppends, LeavesOutAFormerQueueOfTheSameName) {
  Replica replica;
  const Pid former = replica.add_partition();
  replica.write({{former, {"former"}}});
  replica.rows.erase_partition(former);
  replica.rows.erase_queue(replica.rows.find_queue(replica.tenant, "q")->id);
  EXPECT_EQ(replica.read_both_ways(), "");

  replica.add_queue("q");
  replica.write({{replica.add_partition(), {"new"}}});
  EXPECT_EQ(replica.read_both_ways(), "0:new ");
}

TEST(ReadAppends, LeavesOutTheOtherQueuesOfAShard) {
  Replica replica({.shards = 1});
  replica.add_queue("other");
  replica.write({{replica.add_partition("other"), {"other"}}, {replica.add_partition(), {"own"}}});
  EXPECT_EQ(replica.read_both_ways(), "0:own ");
}

TEST(ReadAppends, TheFrontierIsThatOfTheSlowestLane) {
  Replica replica({.lanes = 2});
  const Pid odd = replica.add_partition(), even = replica.add_partition();
  replica.write({{odd, {"a"}}});
  replica.write({{odd, {"b"}}});
  replica.write({{even, {"c"}}});

  EXPECT_EQ(replica.read_once(1), "0:c ");
  EXPECT_LE(replica.frontier, time_of_entry(1));
  EXPECT_EQ(replica.read_once(1), "0:a ");
  EXPECT_EQ(replica.frontier, time_of_entry(2));
  EXPECT_EQ(replica.read_once(), "1:b ");
  EXPECT_EQ(replica.frontier, time_of_entry(3) + 1);
}

// All records together are below the limit in the file, and each is above it once it is decoded.
TEST(ReadAppends, CompressedAppendsEndAReadAtTheNextTime) {
  Replica replica;
  const Pid one = replica.add_partition(), two = replica.add_partition();
  replica.write({{one, {std::string(10'000, 'a')}}, {two, {std::string(10'000, 'b')}}});
  replica.write({{one, {std::string(10'000, 'c')}}});
  replica.write({{two, {std::string(10'000, 'd')}}});

  EXPECT_EQ(replica.read_once(5'000), "0:aaaaaaaa 0:bbbbbbbb ");
  EXPECT_EQ(replica.frontier, time_of_entry(2));
  EXPECT_EQ(replica.read_once(5'000), "1:cccccccc ");
  EXPECT_EQ(replica.read_once(5'000), "1:dddddddd ");
}

TEST(ReadAppends, DecodesAStoredKafkaBatchFromTheLogStart) {
  Replica replica;
  const Pid pid = replica.add_partition();
  replica.write({{pid, {"1", "2", "3"}, record_batch::Compression::zstd}});
  replica.set_log_start(pid, 1);

  const Messages fetched = replica.reader().range(pid, replica.hash_of("q"), 1, 2, 1 << 20);
  ASSERT_EQ(fetched.messages.size(), 2U);
  const auto text = [&](std::size_t i) { return std::string(fetched.messages[i].payload.substr(0, 8)); };
  EXPECT_EQ(replica.read_both_ways(), "1:" + text(0) + " 2:" + text(1) + ' ');
}

TEST(ReadAppends, DecryptsPayloads) {
  Replica replica;
  replica.write_encrypted(replica.add_partition(), "[1]");
  EXPECT_EQ(replica.read_both_ways(), "0:[1] ");
}

TEST(ReadAppends, FailsWithoutTheEncryptionKey) {
  Replica replica;
  replica.write_encrypted(replica.add_partition(), "[1]");
  replica.cipher.reset();
  EXPECT_EQ(replica.read_both_ways(), std::string(name_of(ErrorCode::encryption_key_missing)) + ' ');
}

TEST(ReadAppends, ASparseQueueReadsLittleOfItsShard) {
  Replica replica({.shards = 1});
  replica.bounds.file_order_bytes.shrink_to(200);  // a few appends, so that there are several steps
  replica.add_queue("other");
  const Pid own = replica.add_partition(), other = replica.add_partition("other");
  const std::vector<std::string> texts(4, std::string(90, 'x'));  // too small to be compressed
  for (int round = 0; round < 8; ++round) {
    replica.write(std::vector<Append>(50, {other, texts}));  // about 30 KB
    replica.write({{own, {"own"}}});
  }

  replica.disk.watch.bytes_read = 0;
  EXPECT_EQ(replica.read_once(), "0:own 1:own 2:own 3:own 4:own 5:own 6:own 7:own ");
  EXPECT_LT(replica.disk.watch.bytes_read, 2'000U);
}

TEST(ReadAppends, ADenseQueueReadsManyAppendsAtOnce) {
  Replica replica;
  std::vector<Append> appends;
  for (int i = 0; i < 10; ++i) appends.push_back({replica.add_partition(), {"x"}});
  for (int round = 0; round < 100; ++round) replica.write(appends);

  int preads = 0;
  replica.disk.watch.on_read = [&preads](const std::string&) { ++preads; };
  EXPECT_EQ(std::ranges::count(replica.read_once(), 'x'), 1'000);
  EXPECT_EQ(preads, 1);
}

TEST(ReadAppends, ALargeEntryOfAnotherQueueDoesNotEndTheScanOfAShard) {
  Replica replica({.shards = 1});
  replica.bounds.file_order_bytes.shrink_to(4'096);
  replica.add_queue("other");
  const Pid other = replica.add_partition("other");
  std::vector<Append> appends;
  for (int i = 0; i < 100; ++i) appends.push_back({replica.add_partition(), {"x"}});
  for (int round = 0; round < 10; ++round) {
    replica.write(appends);
    replica.write(std::vector<Append>(50, {other, {std::string(300, 'o')}}));
  }

  int preads = 0;
  replica.disk.watch.on_read = [&preads](const std::string&) { ++preads; };
  EXPECT_EQ(std::ranges::count(replica.read_once(), 'x'), 1'000);
  EXPECT_LT(preads, 300) << "only the first step is a lookup, with a pread for each append";
}

TEST(ReadAppends, AScanThatCannotReadTheFileIsRepeatedAsALookup) {
  Replica replica;
  replica.write({{replica.add_partition(), {"a"}}});
  replica.node.disk.fail(disk::RamOp::pread, 1, Errc::unavailable, EIO);
  EXPECT_EQ(replica.read_once(), "0:a ");
}

TEST(ReadAppends, DamageInAnotherQueueDoesNotStopThisOne) {
  Replica replica({.shards = 1});
  replica.add_queue("other");
  const Pid own = replica.add_partition(), other = replica.add_partition("other");
  replica.write({{own, {"a"}}});
  replica.write({{other, {"damaged"}}, {own, {"b"}}});
  replica.damage("damaged");
  EXPECT_EQ(replica.read_both_ways(), "0:a 1:b ");
}

TEST(ReadAppends, DamageInThisQueueFailsTheReadAfterTheOlderAppends) {
  Replica replica;
  const Pid pid = replica.add_partition();
  for (const char* text : {"a", "damaged", "c"}) replica.write({{pid, {text}}});
  replica.damage("damaged");

  EXPECT_EQ(replica.read_both_ways(), "0:a ");
  EXPECT_EQ(replica.read_once(), std::string(name_of(ErrorCode::internal)) + ' ');
}

TEST(CountOlder, CountsFromTheLogStart) {
  Replica replica;
  const Pid pid = replica.add_partition();
  replica.write({{pid, {"a", "b", "c"}}});
  replica.write({{pid, {"d", "e"}}});
  replica.set_log_start(pid, 1);

  EXPECT_EQ(replica.count_older(pid, time_of_entry(1)), 0U);
  EXPECT_EQ(replica.count_older(pid, time_of_entry(2)), 2U);
  EXPECT_EQ(replica.count_older(pid, time_of_entry(3)), 4U);
}

TEST(CountOlder, CannotTellIfTheLogLacksTheAppendBeforeTheTime) {
  Replica replica;
  const Pid pid = replica.add_partition();
  replica.write({{pid, {"a"}}});
  replica.extend(pid, 1);
  replica.write({{pid, {"c"}}});

  EXPECT_FALSE(replica.count_older(pid, time_of_entry(2)).has_value());
  EXPECT_EQ(replica.count_older(pid, time_of_entry(3)), 3U);
}

}  // namespace
}  // namespace queen::query::appends_test
