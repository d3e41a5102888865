#include "latest_format/change_reader.h"

#include <fmt/ranges.h>
#include <gmock/gmock.h>

#include <deque>
#include <ranges>

#include "base/message_content.h"
#include "latest_format/tests/samples.h"

namespace queen::latest::change_reader_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

// Gives each message a later time and offset.
class Reader {
 public:
  Reader(const Definition& definition, RowKind kind) : changes(definition, kind) {}

  // The changes stay valid.
  std::vector<Change> read(const MessageContent& content, BytesView decoded = {},
                           BytesView decoded_key = {}) {
    const Bytes payload = content.encode();
    lake::Record record{.partition = "p", .offset = ++offset_, .transaction_id = "t", .payload = payload};
    record.ts = static_cast<std::int64_t>(offset_) * 10;
    record.decoded = decoded;
    record.decoded_key = decoded_key;

    std::vector<Change> all;
    changes.read(record, [&](const Change& change) {
      append_change(kept_.emplace_back(), change);
      ByteReader in(kept_.back());
      all.push_back(read_change(in));
    });
    return all;
  }

  // `fields` are those of a source's event after its table.
  std::vector<Change> event(std::string_view fields) {
    return read({.value = fmt::format(R"({{"table":"public.orders",{}}})", fields)});
  }

  ChangeReader changes;

 private:
  std::uint64_t offset_ = 0;
  std::deque<Bytes> kept_;
};

MATCHER_P2(Puts, key, fields, "") {
  *result_listener << arg.fields;
  return !arg.is_delete && arg.key == key_of(key) && arg.fields == fields;
}
MATCHER_P(Deletes, key, "") {
  return arg.is_delete && arg.key == key_of(key);
}

struct SourceEvents : testing::Test, Reader {
  SourceEvents() : Reader({.table = "public.orders"}, RowKind::source) {}
};

TEST_F(SourceEvents, PutAndDeleteRows) {
  for (const char* op : {"c", "r", "u"})
    EXPECT_THAT(event(fmt::format(R"("op":"{}","key":{{"a":7,"b":"x"}},"after":{{"a":7}})", op)),
                ElementsAre(Puts(R"(7,"x")", R"({"a":7})")));
  EXPECT_THAT(event(R"("op":"d","key":{"id":7},"after":null,"before":{"id":7})"), ElementsAre(Deletes("7")));
  EXPECT_THAT(event(R"("op":"t","tables":["public.orders"])"), IsEmpty());
  EXPECT_EQ(changes.keyless(), 0U);
  EXPECT_TRUE(changes.removals().empty());
}

TEST_F(SourceEvents, AnotherKeyDeletesTheFormerRow) {
  EXPECT_THAT(event(R"("op":"u","key":{"a":1,"b":2},"after":{},"before":{"b":3,"other":0,"a":1})"),
              ElementsAre(Deletes("1,3"), Puts("1,2", "{}")));
  EXPECT_THAT(event(R"("op":"u","key":{"a":1.0},"after":{},"before":{"a":1.00})"),
              ElementsAre(Puts("1", "{}")));
  EXPECT_THAT(event(R"("op":"u","key":{"a":1,"b":2},"after":{},"before":{"a":9})"),
              ElementsAre(Puts("1,2", "{}")));
}

TEST_F(SourceEvents, AreOrderedByTheDatabaseAndNotByTheirArrival) {
  const auto position = [this](std::string_view fields) {
    return event(fmt::format(R"("key":{{"id":1}},"after":{{}},{})", fields)).at(0).position;
  };
  const std::vector<Position> descending{
      position(R"("op":"r","gen":5,"lsn":"0/1","seq":0)"), position(R"("op":"c","lsn":"1/0","seq":0)"),
      position(R"("op":"d","lsn":"0/FFFFFFFF","seq":2)"),  position(R"("op":"c","lsn":"0/FFFFFFFF","seq":1)"),
      position(R"("op":"d","lsn":"0/FFFFFFFF","seq":1)"),  position(R"("op":"u","lsn":"0/A","seq":99)")};
  EXPECT_EQ(std::ranges::adjacent_find(descending, std::less_equal()), descending.end());
}

TEST_F(SourceEvents, CarryUnchangedAndJsonNullColumns) {
  const auto change =
      event(R"("op":"u","key":{"id":1},"after":{"doc":null},"unchanged":["body"],"jsonNull":["doc"])");
  EXPECT_THAT(change, ElementsAre(Puts("1", R"({"":["doc"],"doc":null})")));
  EXPECT_EQ(change.at(0).unchanged, R"(["body"])");
  EXPECT_TRUE(is_json(event(R"("op":"u","key":{"id":1},"after":{ },"jsonNull":[])").at(0).fields));
}

TEST_F(SourceEvents, OtherMessagesAreCounted) {
  EXPECT_THAT(read({.value = R"({"op":"c","table":"public.other","key":{"id":1},"after":{}})"}), IsEmpty());
  EXPECT_THAT(read({}), IsEmpty());
  EXPECT_THAT(read({.value = "\xFF", .binary = true}), IsEmpty());
  EXPECT_THAT(event(R"("op":"c","key":{},"after":{})"), IsEmpty());
  EXPECT_THAT(event(R"("op":"c","key":{"id":1},"after":7)"), IsEmpty());
  EXPECT_THAT(event(R"("op":"x","key":{"id":1},"after":{})"), IsEmpty());
  EXPECT_EQ(changes.keyless(), 6U);
}

TEST_F(SourceEvents, AMarkerCoversTheOlderRowsOfItsRange) {
  const auto marker = [this](std::string_view range) {
    EXPECT_THAT(
        event(fmt::format(R"("op":"d","key":{{"shop":null,"id":null}},"sweep":{{"below":5{}}})", range)),
        IsEmpty());
  };
  const auto covers = [this](std::string_view key, std::uint64_t gen) {
    return changes.removals().covers({.key = key_of(key), .gen = gen});
  };
  marker("");
  EXPECT_TRUE(changes.removals().empty());

  for (int repeated = 0; repeated < 2; ++repeated) marker(R"(,"range":{"column":"id","from":0,"to":10})");
  marker(R"(,"range":{"column":"id","from":100})");
  EXPECT_EQ(changes.removals().ranges.size(), 2U);
  EXPECT_TRUE(covers(R"("a",0)", 4) && covers(R"("a",9)", 0) && covers(R"("a",1000)", 0));
  EXPECT_FALSE(covers(R"("a",0)", 5) || covers(R"("a",-1)", 0) || covers(R"("a",10)", 0) ||
               covers("5,50", 0));
}

struct DebeziumEvents : testing::Test, Reader {
  DebeziumEvents() : Reader({.key = KeyKind::key}, RowKind::debezium) {}
  static constexpr BytesView kKey = R"({"id":7})", kUpdate = R"({"op":"u","after":{"id":7}})";
};

TEST_F(DebeziumEvents, PutAndDeleteRows) {
  EXPECT_THAT(read({.value = kUpdate, .key = kKey}), ElementsAre(Puts("7", R"({"id":7})")));
  EXPECT_THAT(read({.value = R"({"op":"d","after":null})", .key = kKey}), ElementsAre(Deletes("7")));
  EXPECT_THAT(read({.key = kKey}), ElementsAre(Deletes("7")));
  EXPECT_THAT(read({.key = "plain"}), ElementsAre(Deletes(R"("plain")")));
  EXPECT_EQ(changes.keyless(), 0U);

  EXPECT_THAT(read({.value = kUpdate}), IsEmpty());
  EXPECT_THAT(read({.value = R"({"op":"m"})", .key = kKey}), IsEmpty());
  EXPECT_EQ(changes.keyless(), 2U);
}

TEST_F(DebeziumEvents, AKeyIsTheSameInEachOfItsSchemas) {
  const BytesView enveloped =
      R"({"schema":{"type":"struct","optional":false,)"
      R"("fields":[{"type":"int32","optional":false,"field":"id"}]},"payload":{"id":7}})";
  EXPECT_THAT(read({.key = enveloped}), ElementsAre(Deletes("7")));
  EXPECT_THAT(read({.key = BytesView("\0\0\0\0\1\16", 6)}, "", kKey), ElementsAre(Deletes("7")));

  // With Kafka Connect's ExtractField, the key is the value of its only column.
  EXPECT_THAT(read({.key = BytesView("\0\0\0\0\2\16", 6)}, "", "7"), ElementsAre(Deletes("7")));
  EXPECT_THAT(read({.key = R"({"schema":{"type":"int64","optional":false},"payload":7})"}),
              ElementsAre(Deletes("7")));
}

TEST_F(DebeziumEvents, ABinaryValueCountsAsItWasDecoded) {
  const MessageContent content{.value = BytesView("\0\0\0\0\3x", 6), .binary = true, .key = kKey};
  EXPECT_EQ(read(content, kUpdate).at(0).schema, 3U);
  EXPECT_THAT(read(content), IsEmpty());
  EXPECT_EQ(changes.undecoded(), 1U);
}

TEST_F(DebeziumEvents, PlaceholdersLeaveValuesUnchanged) {
  const auto change = read(
      {.value = R"({"op":"u","after":{"a":"__debezium_unavailable_value","id":7,)"
                R"("b":["__debezium_unavailable_value"],"c":"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="}})",
       .key = kKey});
  EXPECT_THAT(change, ElementsAre(Puts("7", R"({"":["a","b","c"],"id":7})")));
  EXPECT_EQ(change.at(0).unchanged, R"(["a","b","c"])");

  const std::string others = fmt::format(
      R"({{"op":"u","after":{{"ints":[{0}],"map":{{"{1}":"{1}"}},"json":"{{\"{1}\":\"{1}\"}}"}}}})",
      fmt::join(
          std::string_view("__debezium_unavailable_value") | std::views::transform([](char c) { return +c; }),
          ","),
      "__debezium_unavailable_value");
  EXPECT_EQ(read({.value = others, .key = kKey}).at(0).unchanged, R"(["ints","map","json"])");

  const BytesView nested = R"({"op":"u","after":{"a":{"b":"__debezium_unavailable_value"}}})";
  EXPECT_EQ(read({.value = nested, .key = kKey}).at(0).unchanged, "");
}

TEST_F(DebeziumEvents, AreMixedIfTheyHaveTwoTablesAndAKeyWithoutItsTable) {
  const auto read_from = [this](std::string_view table, BytesView key) {
    read({.value = fmt::format(R"({{"op":"d","source":{{"db":"shop","ts_ms":1,"table":"{}"}}}})", table),
          .key = key});
  };
  for (const char* shard : {"a", "a", "b", "c"})
    read_from(shard, fmt::format(R"({{"id":7,"__dbz__physicalTableIdentifier":"{}"}})", shard));
  read({.value = R"({"ts_ms":1})", .key = R"({"serverName":"heartbeat"})"});
  EXPECT_THAT(changes.tables().names, ElementsAre("shop.a", "shop.b", "shop.c"));
  EXPECT_FALSE(changes.tables().are_mixed());

  read_from("a", kKey);
  EXPECT_TRUE(changes.tables().are_mixed());
}

TEST_F(DebeziumEvents, CountTheValuesAndKeysThatNameASchema) {
  const BytesView framed("\0\0\0\0\3x", 6);
  read({.value = kUpdate, .key = kKey});
  read({.value = "\xFF", .binary = true, .key = kKey});
  read({.value = framed, .binary = true, .key = framed}, kUpdate);
  const SchemaValues& values = changes.schema_values();
  EXPECT_EQ(std::tuple(values.messages, values.decoded, values.undecoded), std::tuple(3U, 1U, 1U));
}

TEST_F(DebeziumEvents, ATruncationCoversWhatIsBeforeIt) {
  const Change before = read({.value = kUpdate, .key = kKey}).at(0);
  EXPECT_THAT(read({.value = R"({"op":"t"})"}), IsEmpty());
  const Change after = read({.value = kUpdate, .key = kKey}).at(0);
  EXPECT_TRUE(changes.removals().covers(before) && changes.removals().covers({}));
  EXPECT_FALSE(changes.removals().covers(after));
}

TEST(Messages, AreKeyedByTheirPartition) {
  Reader reader({.key = KeyKind::partition}, RowKind::message);
  const Change first = reader.read({.value = "1"}).at(0), second = reader.read({.binary = true}).at(0);
  EXPECT_THAT((std::array{first, second}), testing::Each(Puts(R"("p")", "")));
  EXPECT_EQ(std::tuple(first.payload, first.offset, first.transaction_id, first.ts),
            std::tuple("1", 1U, "t", 10));
  EXPECT_LT(first.position, second.position);
  EXPECT_THAT(reader.read({.key = "k"}), ElementsAre(Deletes(R"("p")")));
}

TEST(Messages, AreKeyedByTheBytesOfTheirKey) {
  Reader reader({.key = KeyKind::key}, RowKind::message);
  EXPECT_THAT(reader.read({.value = "1", .key = ""}), ElementsAre(Puts(R"("")", "")));
  EXPECT_THAT(reader.read({.key = "7"}), ElementsAre(Deletes(R"("7")")));
  EXPECT_THAT(reader.read({.value = "1"}), IsEmpty());
  EXPECT_EQ(reader.changes.keyless(), 1U);
}

TEST(Messages, AreKeyedByPointers) {
  Reader reader({.key = KeyKind::pointers, .pointers = {"/a~1b", "/list/1"}}, RowKind::message);
  const BytesView json = R"({"list":[0,"x"],"a/b":7})";
  EXPECT_THAT(reader.read({.value = json}), ElementsAre(Puts(R"(7,"x")", "")));
  EXPECT_THAT(reader.read({.value = "\1", .binary = true}, json), ElementsAre(Puts(R"(7,"x")", json)));

  for (const BytesView keyless : {R"({"a/b":7})", R"({"list":[0,1],"a/b":null})", ""})
    EXPECT_THAT(reader.read({.value = keyless}), IsEmpty());
  EXPECT_EQ(reader.changes.keyless(), 3U);
}

TEST(Completed, TakesWhatTheEarlierChangeHasAndStillLacksWhatThatLacks) {
  Bytes storage;
  const auto complete = [&storage](BytesView fields, const Change& earlier) {
    const Change result = completed({.fields = fields, .unchanged = R"(["a","b\"","c"])"}, earlier, storage);
    return fmt::format("{} {}", result.fields, result.unchanged);
  };
  EXPECT_EQ(complete(R"({"id":2})", {.fields = R"({"id":1,"a":[1],"b\"":null})"}),
            R"({"id":2,"a":[1],"b\"":null} )");
  EXPECT_EQ(complete("{}", {.fields = R"({"a":1})", .unchanged = R"(["c","d"])"}), R"({"a":1} ["c"])");
  EXPECT_EQ(complete(R"({"id":2})", {.is_delete = true}), R"({"id":2} )");
}

}  // namespace
}  // namespace queen::latest::change_reader_test
