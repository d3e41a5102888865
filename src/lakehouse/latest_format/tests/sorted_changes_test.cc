#include "latest_format/sorted_changes.h"

#include <gtest/gtest.h>

#include <map>
#include <random>

#include "json/pointer.h"
#include "latest_format/tests/samples.h"

namespace queen::latest::sorted_changes_test {
namespace {

constexpr std::uint64_t kSeed = 7;
const std::string kFields[] = {"a", "b"};

// Each field has its value, or `?` if it is unchanged. A delete has `-` for both.
using Values = std::array<std::string, 2>;
using Model = std::map<Bytes, Values>;

Values values_of(const Change& change) {
  Values values{"-", "-"};
  for (std::size_t i = 0; i < values.size() && !change.is_delete; ++i) {
    const auto value = value_at_pointer(change.fields, {&kFields[i], 1});
    values[i] = value ? value->text : change.unchanged.contains(kFields[i]) ? "?" : "absent";
  }
  return values;
}

// Returns encoded changes in the order of their positions, and applies them to `model`.
std::vector<Bytes> random_changes(std::mt19937_64& random, Model& model) {
  const std::uint64_t keys = 1 + random() % 40;
  std::vector<Bytes> changes(random() % 300);
  for (std::uint64_t n = 0; n < changes.size(); ++n) {
    // Some keys differ only after the bytes that an entry of the buffer holds.
    const std::uint64_t id = random() % keys, kind = random() % 5;
    const Bytes key = key_of(id % 2 == 0 ? std::to_string(id) : fmt::format(R"("{:é>{}}")", id, id));
    const std::string fields[] = {"", fmt::format(R"({{"a":{0},"b":{0}}})", n),
                                  fmt::format(R"({{"a":{}}})", n), fmt::format(R"({{"b":{}}})", n), "{}"};
    constexpr BytesView kUnchanged[] = {"", "", R"(["b"])", R"(["a"])", R"(["a","b"])"};
    const Change change{.key = key,
                        .position = {.first = n / 100, .second = n / 10 % 10, .third = n % 10},
                        .is_delete = kind == 0,
                        .fields = fields[kind],
                        .unchanged = kUnchanged[kind]};
    append_change(changes[n], change);

    Values& values = model.try_emplace(key, Values{"?", "?"}).first->second;
    for (std::size_t i = 0; const std::string& value : values_of(change)) {
      values[i] = value != "?" ? value : values[i] == "-" ? "absent" : values[i];
      ++i;
    }
  }
  return changes;
}

SortedRun drained(ChangeBuffer& buffer, std::uint64_t step_bytes) {
  SortedRun run;
  while (!buffer.drain_into(run, step_bytes).value()) {
  }
  EXPECT_TRUE(buffer.empty());
  return run;
}

Result<Model> merged(const std::vector<SortedRun>& runs, HeldRun held, std::uint64_t read_bytes) {
  std::vector<std::vector<RunBlock>> blocks;
  blocks.reserve(runs.size());
  for (const SortedRun& run : runs) blocks.push_back(run.blocks);
  RunMerge merge(std::move(blocks), std::move(held), read_bytes, kSeed);

  for (Model model;;) {
    const auto change = merge.peek();
    if (!change) return change.error();
    if (const auto& wanted = merge.wanted()) {
      merge.supply(runs[wanted->run].content.substr(wanted->range.position, wanted->range.bytes));
      continue;
    }
    if (*change == nullptr) return model;

    EXPECT_TRUE(model.empty() || model.rbegin()->first < (*change)->key);
    model[Bytes((*change)->key)] = values_of(**change);
    merge.pop();
  }
}

TEST(SortedChanges, GiveTheLastChangeOfEachKeyHoweverTheyAreCut) {
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    std::mt19937_64 random(seed);
    Model model;
    std::vector<Bytes> changes = random_changes(random, model);
    std::ranges::shuffle(changes, random);

    ChangeBuffer buffer(1 + random() % 600, kSeed);
    const std::uint64_t run_changes = 1 + random() % 100;
    std::vector<SortedRun> runs;
    for (const Bytes& encoded : changes) {
      ByteReader in(encoded);
      buffer.add(read_change(in));
      if (random() % run_changes == 0) runs.push_back(drained(buffer, 1 + random() % 2000));
    }
    ASSERT_EQ(merged(runs, buffer.take_sorted(), 1 + random() % 1000).value(), model) << "seed " << seed;
  }
}

TEST(SortedChanges, ARunThatWasAlteredIsCorrupt) {
  ChangeBuffer buffer(1, kSeed);
  buffer.add({.key = "k", .is_delete = true});
  const SortedRun run = drained(buffer, 1);
  for (std::size_t i = 0; i < run.content.size(); ++i) {
    SortedRun altered = run;
    altered.content[i] ^= 1;
    EXPECT_EQ(merged({altered}, {}, 1).error().code, Errc::corrupt);
  }
}

}  // namespace
}  // namespace queen::latest::sorted_changes_test
