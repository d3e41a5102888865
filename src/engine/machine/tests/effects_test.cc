#include "machine/model/effects.h"

#include <gtest/gtest.h>

#include <fstream>
#include <sstream>

#include "base/hash.h"
#include "base/text.h"
#include "machine/model/control_entry.h"
#include "machine/tests/samples.h"
#include "support/source_dir.h"

namespace queen::machine::effects_test {
namespace {

using namespace testing;

std::string golden(const std::string& name) {
  std::ifstream file(source_dir() + "/tests/golden/entry/" + name);
  std::stringstream text;
  text << file.rdbuf();
  std::string out;
  for (const char c : text.str())
    if (c != '\n') out.push_back(c);
  return out;
}

// Prepends a valid length and checksum to `body`.
Bytes framed(BytesView body) {
  Bytes out;
  append_le(out, static_cast<std::uint32_t>(body.size()));
  append_le(out, xxh3_64(body));
  out.append(body);
  return out;
}
Bytes body_of(const Entry& entry) {
  return encode_entry(entry).substr(12);
}

TEST(EntryCodec, EncodesEveryEffectExactlyAsGolden) {
  EXPECT_EQ(hex_lower(encode_entry(sample_entry())), golden("version_4.hex"));
  EXPECT_EQ(hex_lower(encode_entry(sample_entry_of_version_3())), golden("version_3.hex"));
  EXPECT_EQ(hex_lower(encode_entry(sample_entry_of_version_2())), golden("version_2.hex"));
  EXPECT_EQ(hex_lower(encode_entry(sample_entry_of_version_1())), golden("version_1.hex"));
  EXPECT_EQ(hex_lower(encode_entry(sample_entry_of_rows_3())), golden("rows_3.hex"));
  EXPECT_EQ(hex_lower(encode_entry(Entry{})), golden("empty.hex"));
}

TEST(DeadLetterInLog, IsEncodedAsItsGoldenFile) {
  Entry entry;
  entry.commands.push_back({numbered_uuid(1), 0, 1});
  entry.effects.emplace_back(DlqInsert{
      numbered_uuid(7), kTenant, "meters", {Pid{41}, "g", 3, {}, "tx", {}, "failed", 2, 2'000, true}});
  const Bytes bytes = encode_entry(entry);
  EXPECT_EQ(hex_lower(bytes), golden("version_10_dead_letter.hex"));
  EXPECT_EQ(std::get<DlqInsert>(decode_entry(bytes).value().effects.at(0)).row,
            std::get<DlqInsert>(entry.effects[0]).row);
}

Entry entry_with_recorded_outcome() {
  Entry entry = sample_entry_of_version_1();
  entry.commands[0].recorded = RecordedOutcome{0x0102030405060708, 9, "outcome"};
  return entry;
}

TEST(EntryCodec, EncodesDataVersion7ExactlyAsGolden) {
  EXPECT_EQ(hex_lower(encode_entry(entry_with_recorded_outcome())), golden("version_7_outcome.hex"));
  EXPECT_EQ(hex_lower(encode_membership_entry("members", 7)), golden("version_7_membership.hex"));
}

TEST(EntryCodec, EncodesATenantPurgeExactlyAsGolden) {
  const Entry entry{1'700'000'000'000'001, 1, 1, {{numbered_uuid(1), 0, 1}}, {TenantPurge{kTenant, 1000}}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_8_purge.hex"));
}

TEST(EntryCodec, EncodesKafkaRowsExactlyAsGolden) {
  const Uuid topic = numbered_uuid(2);
  const store::TransactorRow transactor{
      1, {2, 3}, store::Producer{4, 5}, 6, store::TransactorState::open, {7, 8, 9, {topic}, {"g"}}};
  Entry entry;
  entry.effects = {
      TopicSet{kTenant, "q", {true, 3, {{"retention.ms", "4"}}}},
      SequenceSet{{kTenant, 1, "q", 2}, store::SequenceRow{3, topic, 4, {{5, 6, 7}}}},
      TransactorSet{{kTenant, "t"}, transactor},
      StagedInsert{{kTenant, "g", 1, 2}, {"q", topic, {{"p", "hashes", "frames", true, 3}}, {{4, 5, "m"}}}}};
  entry.commands = {{numbered_uuid(1), 0, 4}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_12_kafka.hex"));
}

TEST(EntryCodec, EncodesAStoredBatchExactlyAsGolden) {
  const auto bytes = AppendIds::of_batch(numbered_uuid(5), 2);
  const SharedBytes ids(BytesView(bytes.data(), bytes.size()));
  Entry entry;
  entry.effects = {
      Append{Pid{41}, 200, 7, 2, 9, ids, 64, std::nullopt},
      StagedInsert{{kTenant, "", 1, 2}, {"q", numbered_uuid(2), {{"0", ids, "batch", false, 64}}}}};
  entry.commands = {{numbered_uuid(1), 0, 2}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_14_stored_batch.hex"));
  EXPECT_EQ(encode_entry(decode_entry(encode_entry(entry)).value()), encode_entry(entry));
  for (const Effect& effect : entry.effects) EXPECT_EQ(data_version_of(effect), 14U);
}

TEST(EntryCodec, EncodesATimeRangeExactlyAsGolden) {
  Entry entry;
  entry.effects = {
      TimeRangeSet{Pid{1}, {2, 3, 4, 5}},
      StagedInsert{{"t", "", 1, 2}, {"q", numbered_uuid(2), {}, {}, store::RecordTimes{6, true}}}};
  entry.commands = {{numbered_uuid(1), 0, 2}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_14_time_range.hex"));
}

TEST(EntryCodec, EncodesAddedCountsExactlyAsGolden) {
  Entry entry;
  entry.effects = {CountsAdd{"t", "q", 2, 3}};
  entry.commands = {{numbered_uuid(1), 0, 1}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_15_counts.hex"));
}

TEST(EntryCodec, EncodesARemnantExactlyAsGolden) {
  const store::RemnantKey key{"t", "q", Pid{3}};
  const store::RemnantRow row{"p", numbered_uuid(2), 4, 5, "lake", {{6, 7, 8, 9, 10}}};
  Entry entry;
  entry.effects = {RemnantSet{key, row}, RemnantSet{key, std::nullopt}};
  entry.commands = {{numbered_uuid(1), 0, 2}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_20_remnant.hex"));
}

TEST(EntryCodec, EncodesFiltersAndSchedulesExactlyAsGolden) {
  store::GroupRow group;
  group.filter = R"([{"field":"data","op":"exists"}])";
  store::CursorRow cursor;
  cursor.matches = {.filter = 7, .first = 3, .last = 5, .bits = "\x05"};
  store::TimerRow timer;
  timer.partition = "p";
  timer.recurrence = {.cron = "0 2 * * *", .zone = "Europe/Oslo"};

  Entry entry;
  entry.effects = {GroupUpsert{"t", "q", "g", group}, CursorSet{.pid = Pid{3}, .group = "g", .row = cursor},
                   TimerUpsert{"t", "q", "k", timer}, TimerAdvance{"t", "q", "k", 9, numbered_uuid(2)}};
  entry.commands = {{numbered_uuid(1), 0, 4}};
  const Bytes bytes = encode_entry(entry);
  EXPECT_EQ(hex_lower(bytes), golden("version_20_delivery.hex"));
  EXPECT_EQ(encode_entry(decode_entry(bytes).value()), bytes);
}

TEST(EntryCodec, EncodesTheRateOfAGroupExactlyAsGolden) {
  Entry entry;
  entry.effects = {GroupRateSet{{"t", "q", "g"}, 7}, GroupRateSet{{"t", "q", "g"}, std::nullopt}};
  entry.commands = {{numbered_uuid(1), 0, 2}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_15_group_rate.hex"));
}

TEST(EntryCodec, EncodesTheTimeOfASequenceExactlyAsGolden) {
  Entry entry;
  entry.effects = {
      SequenceSet{{kTenant, 1, "q", 2}, store::SequenceRow{3, numbered_uuid(2), 4, {{5, 6, 7}}, 8, 9, {10}}}};
  entry.commands = {{numbered_uuid(1), 0, 1}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_14_sequence.hex"));
  EXPECT_EQ(encode_entry(decode_entry(encode_entry(entry)).value()), encode_entry(entry));
}

TEST(EntryCodec, EncodesTheSenderOfASequenceExactlyAsGolden) {
  const store::SequenceRow row{3, numbered_uuid(2), 4, {{5, 6, 7}}, 8, 9, {10}};
  Entry entry;
  entry.effects = {SequenceSet{{kTenant, 1, "q", 2, "s"}, row}};
  entry.commands = {{numbered_uuid(1), 0, 1}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_17_sequence.hex"));
  EXPECT_EQ(encode_entry(decode_entry(encode_entry(entry)).value()), encode_entry(entry));
}

TEST(EntryCodec, EncodesTheDigestsOfASequenceExactlyAsGolden) {
  const store::SequenceRow row{3, numbered_uuid(2), 4, {{5, 6, 7}}, 8, 9, {10}, {11}};
  Entry entry;
  entry.effects = {SequenceSet{{kTenant, 1, "q", 2, "s"}, row}};
  entry.commands = {{numbered_uuid(1), 0, 1}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_20_sequence.hex"));
  EXPECT_EQ(encode_entry(decode_entry(encode_entry(entry)).value()), encode_entry(entry));
}

TEST(EntryCodec, EncodesAnErasureExactlyAsGolden) {
  const store::ErasureRow row{
      "p", 1, 2, 3, 4, {5, 6, 7, 8, 9}, true, {store::LakeErasureState::erased, 10, 11}, 12};
  Entry entry;
  entry.effects = {TraceDelete{{kTenant, Pid{41}, "t", 2}},
                   ErasureSet{{row.stage(), kTenant, "q", numbered_uuid(2)}, row}};
  entry.commands = {{numbered_uuid(1), 0, 2}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_12_erasure.hex"));
  store::ErasureRow& version_2 = std::get<ErasureSet>(entry.effects[1]).row.value();
  version_2.staged = 13;
  version_2.repeats = 14;
  version_2.derived_kept = true;
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_13_erasure.hex"));
}

TEST(EntryCodec, EncodesABaseExactlyAsGolden) {
  const store::BaseRow row{1, 2, 3, 4, 5, 14, {Pid{42}, 6, 7, 8, 9, 10, 11, 12, 13}, {Pid{43}}};
  Entry entry;
  entry.effects = {BlockAppend{Pid{42}, 7, Pid{41}}, BaseSet{Pid{41}, row, true}};
  entry.commands = {{numbered_uuid(1), 0, 2}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_14_base.hex"));
  EXPECT_EQ(encode_entry(decode_entry(encode_entry(entry)).value()), encode_entry(entry));
}

TEST(EntryCodec, EncodesARedriveExactlyAsGolden) {
  const store::RedriveRow row{
      {"g", "p", "timeout", "no <n>", 1, 2, {numbered_uuid(3)}}, 4, 5, 6, 7, 8, 9, 10};
  store::CursorRow cursor;
  cursor.redrive = store::RedriveCursor{1, 2, 3, 4, 5};
  Entry entry;
  entry.effects = {RedriveSet{{store::RedriveState::cancelled, kTenant, "q", numbered_uuid(2)}, row},
                   RedrivenInsert{Pid{41}, "g", 7, {"t-7"}}, RedrivenDelete{Pid{41}, "g", 5, 6},
                   CursorSet{Pid{41}, "g", cursor}};
  entry.commands = {{numbered_uuid(1), 0, 4}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_11_redrive.hex"));
}

TEST(EntryCodec, EncodesARedrivenCopyExactlyAsGolden) {
  Entry entry;
  entry.effects = {RedrivenInsert{Pid{41}, "g", 7, {"t-7", true, numbered_uuid(5), "42", 9}}};
  entry.commands = {{numbered_uuid(1), 0, 1}};
  EXPECT_EQ(hex_lower(encode_entry(entry)), golden("version_13_redriven_copy.hex"));
  EXPECT_EQ(encode_entry(decode_entry(encode_entry(entry)).value()), encode_entry(entry));
}

TEST(EntryCodec, ChecksTheSlotOfARecordedOutcome) {
  const Bytes body = body_of(entry_with_recorded_outcome());
  EXPECT_EQ(appends_of(framed(body))->size(), 1U);
  const auto error_with = [&](std::size_t at, std::uint16_t value) {
    Bytes copy = body;
    store_le(copy.data() + at, value);
    EXPECT_FALSE(appends_of(framed(copy)));
    return decode_entry(framed(copy)).error().code;
  };
  const std::size_t outcome_at = 34 + 16 + 8;
  EXPECT_EQ(error_with(2, 6), Errc::corrupt);                    // data version without recorded outcomes
  EXPECT_EQ(error_with(outcome_at + 2, 2), Errc::invalid);       // version
  EXPECT_EQ(error_with(outcome_at + 4, 15), Errc::corrupt);      // shorter than session and sequence
  EXPECT_EQ(error_with(outcome_at + 4, 0xFFFF), Errc::corrupt);  // longer than the entry
}

TEST(EntryCodec, DecodesTheGoldenToTheSameEntry) {
  for (const char* name : {"version_1.hex", "version_2.hex", "version_3.hex", "version_4.hex",
                           "version_7_outcome.hex", "version_7_membership.hex", "version_8_purge.hex",
                           "version_10_dead_letter.hex", "rows_3.hex", "empty.hex"}) {
    const auto bytes = hex_decode(golden(name));
    ASSERT_TRUE(bytes);
    const auto entry = decode_entry(*bytes);
    ASSERT_TRUE(entry) << entry.error().what;
    EXPECT_EQ(encode_entry(*entry), *bytes);
    EXPECT_TRUE(validate_entry(*entry)) << name;
  }
}

TEST(EntryCodec, RejectsEveryTruncation) {
  const Bytes bytes = encode_entry(sample_entry());
  for (std::size_t n = 0; n < bytes.size(); ++n)
    EXPECT_FALSE(decode_entry(BytesView(bytes).substr(0, n))) << n;
  const Bytes body = body_of(sample_entry());
  for (std::size_t n = 0; n < body.size(); ++n) {
    EXPECT_FALSE(decode_entry(framed(body.substr(0, n)))) << n;
    EXPECT_FALSE(appends_of(framed(body.substr(0, n)))) << n;
  }
}

TEST(EntryCodec, RejectsLeftOverBytesAndEveryFlippedBit) {
  EXPECT_FALSE(decode_entry(framed(body_of(sample_entry()) + '\0')));
  Bytes bytes = encode_entry(sample_entry());
  for (std::size_t bit = 0; bit < bytes.size() * 8; bit += 7) {
    bytes[bit / 8] = static_cast<char>(bytes[bit / 8] ^ (1 << (bit % 8)));
    EXPECT_FALSE(decode_entry(bytes)) << bit;
    bytes[bit / 8] = static_cast<char>(bytes[bit / 8] ^ (1 << (bit % 8)));
  }
}

TEST(EntryCodec, DistinguishesUnsupportedFromCorrupt) {
  Entry noop;
  noop.commands.push_back({numbered_uuid(1), 0, 1});
  noop.effects.emplace_back(Noop{});
  const Bytes body = body_of(noop);
  const auto changed = [&](std::size_t at, std::uint16_t value) {
    Bytes copy = body;
    store_le(copy.data() + at, value);
    return decode_entry(framed(copy));
  };
  const std::size_t outcome_at = 34 + 16 + 8;
  const std::size_t effect_at = 34 + 32 + 4;
  ASSERT_TRUE(decode_entry(framed(body)));
  EXPECT_EQ(changed(0, 2).error().code, Errc::invalid);               // format
  EXPECT_EQ(changed(2, 99).error().code, Errc::invalid);              // data version above ours
  EXPECT_EQ(changed(2, 0).error().code, Errc::corrupt);               // data version below its effects
  EXPECT_EQ(changed(outcome_at, 7).error().code, Errc::invalid);      // outcome tag
  EXPECT_EQ(changed(outcome_at + 2, 1).error().code, Errc::corrupt);  // version on an empty outcome
  EXPECT_EQ(changed(effect_at, 31).error().code, Errc::invalid);      // effect kind
  EXPECT_EQ(changed(effect_at + 2, 2).error().code, Errc::invalid);   // effect version
}

TEST(EntryCodec, WritesLowestSufficientDataVersionAndRejectsLower) {
  const auto version = [](const Bytes& body) { return load_le<std::uint32_t>(body.data() + 2); };
  EXPECT_EQ(version(body_of(sample_entry_of_version_1())), 1U);
  EXPECT_EQ(version(body_of(sample_entry_of_rows_3())), 3U);
  EXPECT_EQ(version(body_of(sample_entry_of_version_2())), 2U);
  Bytes body = body_of(sample_entry());
  EXPECT_EQ(version(body), 4U);
  EXPECT_EQ(version(body_of(sample_entry_of_version_3())), 3U);
  store_le(body.data() + 2, std::uint32_t{3});
  EXPECT_EQ(decode_entry(framed(body)).error().code, Errc::corrupt);
  EXPECT_EQ(appends_of(framed(body)).error().code, Errc::corrupt);
  // A data version higher than necessary is accepted.
  Bytes old = body_of(sample_entry_of_version_1());
  store_le(old.data() + 2, std::uint32_t{2});
  EXPECT_TRUE(decode_entry(framed(old)));
}

TEST(EntryCodec, RejectsHugeCountsBeforeAllocating) {
  Bytes body = body_of(Entry{});
  store_le(body.data() + 30, std::uint32_t{0xFFFFFFFF});
  EXPECT_FALSE(decode_entry(framed(body)));
  body = body_of(Entry{});
  store_le(body.data() + 34, std::uint32_t{0xFFFFFFFF});
  EXPECT_FALSE(decode_entry(framed(body)));
}

TEST(EntryDigest, DoesNotDependOnHowPayloadsAreStored) {
  Entry entry = sample_entry();
  const std::string digest = entry_digest(entry);
  EXPECT_EQ(digest.size(), 16U);
  for (Effect& effect : entry.effects)
    if (auto* append = std::get_if<Append>(&effect)) append->payload_bytes += 1;
  EXPECT_EQ(entry_digest(entry), digest);
  entry.now_us += 1;
  EXPECT_NE(entry_digest(entry), digest);
}

TEST(EntryCodec, AppendsOfReturnsPositions) {
  const auto appends = appends_of(encode_entry(sample_entry()));
  ASSERT_TRUE(appends);
  ASSERT_EQ(appends->size(), 1U);
  EXPECT_EQ(appends->at(0).pid, Pid{41});
  EXPECT_EQ(appends->at(0).base_offset, 7U);
}

struct Broken {
  std::string name;
  void (*change)(Entry&);
};
const std::vector<Broken> kBroken = {
    {"gap_between_spans", [](Entry& e) { e.commands[1].first_effect += 1; }},
    {"overlapping_spans", [](Entry& e) { e.commands[0].effect_count += 1; }},
    {"effects_without_command", [](Entry& e) { e.commands.pop_back(); }},
    {"empty_command", [](Entry& e) { e.commands.push_back({numbered_uuid(9), 0, 0}); }},
    {"span_over_the_end", [](Entry& e) { e.commands[1].effect_count += 1; }},
    {"same_request_id", [](Entry& e) { e.commands[1].request_id = e.commands[0].request_id; }},
    {"pid_not_next", [](Entry& e) { e.pid_base += 1; }},
    {"kv_version_not_next", [](Entry& e) { e.kv_version_base += 1; }},
    {"append_of_nothing",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* append = std::get_if<Append>(&effect)) append->count = 0, append->hashes = {};
     }},
    {"bucket_out_of_range",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* append = std::get_if<Append>(&effect)) append->bucket = 256;
     }},
    {"partition_start_of_hash_lists_above_the_log",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* start = std::get_if<PartitionStartSet>(&effect)) start->txns_start = start->log_start + 1;
     }},
    {"partition_start_of_hash_lists_above_the_rows",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* start = std::get_if<PartitionStartSet>(&effect)) start->rows_start = start->txns_start - 1;
     }},
    {"chunk_of_too_many_rows",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* chunk = std::get_if<DeleteChunk>(&effect)) chunk->limit = kDeleteChunkRowsMax + 1;
     }},
    {"garbage_of_nothing",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* garbage = std::get_if<GarbageAdd>(&effect)) garbage->pids.clear();
     }},
    {"trace_with_an_empty_name",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* trace = std::get_if<TraceAppend>(&effect)) trace->row.names.emplace_back();
     }},
    {"expiry_of_no_traces",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* expire = std::get_if<TraceExpire>(&effect)) expire->limit = 0;
     }},
    {"lease_without_end",
     [](Entry& e) {
       for (Effect& effect : e.effects)
         if (auto* cursor = std::get_if<CursorSet>(&effect)) cursor->row.lease_expires.reset();
     }},
};
class EntryValidity : public ::testing::TestWithParam<Broken> {};
TEST_P(EntryValidity, Rejects) {
  Entry entry = sample_entry();
  ASSERT_TRUE(validate_entry(entry));
  GetParam().change(entry);
  EXPECT_FALSE(validate_entry(entry));
}
INSTANTIATE_TEST_SUITE_P(Rules, EntryValidity, ::testing::ValuesIn(kBroken),
                         [](const auto& each) { return each.param.name; });

}  // namespace
}  // namespace queen::machine::effects_test
