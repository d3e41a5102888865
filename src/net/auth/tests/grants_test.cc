#include "auth/grants.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

namespace queen::auth::grants_test {
namespace {

using enum Action;

Rights with(std::string_view grants, std::string subject = "dev-1") {
  return {{Grants::parse(fmt::format("[{}]", grants)).value()}, nullptr, std::move(subject)};
}

TEST(Grants, NoListAllowsEverythingAndAnEmptyListNothing) {
  EXPECT_TRUE(Rights().allows(manage, Resource::cluster()));
  EXPECT_FALSE(with("").allows(describe, Resource::messages(Names::some(), Names::some())));
}

TEST(Grants, APatternCoversAPrefixOnlyIfItMatchesEveryNameWithIt) {
  const Rights rights = with(R"({"kv":"n","key":"ab*","ops":["read"]},{"kv":"n","key":"x","ops":["read"]})");
  const auto reads = [&](Names key) { return rights.allows(read, Resource::kv("n", key)); };
  EXPECT_TRUE(reads("ab") && reads("abc") && reads("x") && reads(Names::starting_with("ab")));
  EXPECT_FALSE(reads("a") || reads("xy") || reads("*") || reads(Names::every()));
  EXPECT_FALSE(reads(Names::starting_with("a")) || reads(Names::starting_with("x")));
  EXPECT_FALSE(rights.allows(read, Resource::timers("n", "x")));
}

TEST(Grants, TwoSubjectsNeverShareAName) {
  std::vector<std::string> texts{""};
  for (std::size_t i = 0; texts[i].size() < 4; ++i)
    for (const char next : {'a', '/', '*'}) texts.push_back(texts[i] + next);
  for (const char* pattern : {"{sub}", "a{sub}", "{sub}/a", "{sub}/*", "{sub}//*", "a{sub}a/*"}) {
    Rights rights = with(fmt::format(R"({{"kv":"n","key":"{}","ops":["read"]}})", pattern));
    std::int64_t owned = 0;
    for (const std::string& key : texts) {
      const auto owners = std::ranges::count_if(texts, [&](const std::string& subject) {
        rights.subject = subject;
        return rights.allows(read, Resource::kv("n", key));
      });
      EXPECT_LE(owners, 1) << pattern << " " << key;
      owned += owners;
    }
    EXPECT_GT(owned, 0) << pattern;
  }
}

TEST(Grants, ALabelIsAResourceOfItsOwnKind) {
  const Rights rights = with(R"({"namespace":"a*","ops":["manage"]},{"queue":"b","ops":["all"]})");
  EXPECT_TRUE(rights.allows(manage, Resource::namespace_label("ab")));
  EXPECT_FALSE(rights.allows(manage, Resource::task_label("ab")));
  EXPECT_FALSE(rights.allows(manage, Resource::namespace_label("b")));
  EXPECT_FALSE(rights.allows(manage, Resource::queue("ab")));
}

TEST(Grants, OnlyManagingAllOfEveryQueueIncludesEveryLabel) {
  const Resource label = Resource::task_label("t");
  EXPECT_TRUE(with(R"({"queue":"*","ops":["manage"]})").allows(manage, label));
  EXPECT_FALSE(with(R"({"queue":"*","ops":["produce"]})").allows(manage, label));
  EXPECT_FALSE(with(R"({"queue":"*","group":"g","ops":["manage"]})").allows(manage, label));
  EXPECT_FALSE(with(R"({"queue":"*","partition":"p","ops":["manage"]})").allows(manage, label));
}

TEST(Grants, EveryListMustAllow) {
  Rights rights = with(R"({"queue":"a*","ops":["produce"]})");
  rights.from(GrantSource::rules) =
      with(R"({"queue":"ab","ops":["all"]},{"queue":"b","ops":["all"]})").lists[0];
  EXPECT_TRUE(rights.allows(produce, Resource::messages("ab")));
  EXPECT_FALSE(rights.allows(produce, Resource::messages("a")));
  EXPECT_FALSE(rights.allows(produce, Resource::messages("b")));
}

TEST(Grants, TheGroupOfOneGrantDoesNotCombineWithTheQueueOfAnother) {
  const Rights rights = with(R"({"queue":"a","group":"g","ops":["consume"]},{"queue":"b","ops":["read"]},
                                {"queue":"c","ops":["fetch"]},{"kafkaGroup":"h","ops":["consume"]})");
  const auto consumes = [&](Names queue, Names group) {
    return rights.allows(consume, Resource::queue(queue, "p", group));
  };
  EXPECT_TRUE(consumes("a", "g") && consumes("c", "h"));
  EXPECT_FALSE(consumes("a", "h") || consumes("b", "g") || consumes("b", "h") || consumes("c", "g"));
}

TEST(Grants, AQueueGrantAdmitsOnlyToTheKafkaGroupThatItNames) {
  const Resource group = Resource::kafka_group("g");
  EXPECT_TRUE(with(R"({"queue":"a","group":"g","ops":["consume"]})").allows(consume, group));
  EXPECT_FALSE(with(R"({"queue":"a","group":"g","ops":["all"]})").allows(delete_, group));
  EXPECT_FALSE(with(R"({"queue":"a","ops":["consume"]})").allows(consume, group));
  EXPECT_FALSE(with(R"({"queue":"a","partition":"p","group":"g","ops":["consume"]})").allows(consume, group));
}

TEST(Grants, AnErrorNamesTheFieldAndTheRule) {
  for (const auto& [json, start] : std::initializer_list<std::pair<const char*, const char*>>{
           {"null", "grants must be an array"},
           {"[1]", "grants[0] must be an object"},
           {R"([{"ops":["read"]}])", "grants[0]: name exactly one"},
           {R"([{"kv":"a","group":"g","ops":["read"]}])", "grants[0]: partition and group"},
           {R"([{"kv":"a","ops":["produce"]}])", "grants[0].ops must list"},
           {R"([{"kv":"a","ops":["fly"]}])", "grants[0].ops"},
           {R"([{"kv":1,"ops":["read"]}])", "grants[0].kv: kv must be"},
           {R"([{"kv":"a","keys":"k","ops":["read"]}])", "grants[0] has the unknown"},
           {R"([{"kv":"a","kv":"*","ops":["read"]}])", "grants[0] has the unknown or repeated"},
           {R"([{"kv":"a","key":null,"ops":["read"]}])", "grants[0].key must not be null"},
           {R"([{"kv":"a","key":"","ops":["read"]}])", "grants[0].key must have 1 to 255"},
           {R"([{"kv":"*a","ops":["read"]}])", "grants[0].kv may have a *"},
           {R"([{"kv":"{sub}{sub}","ops":["read"]}])", "grants[0].kv may have braces"},
           {R"([{"kv":"{sub}*","ops":["read"]}])", "grants[0].kv needs a separator"}}) {
    const auto grants = Grants::parse(json);
    ASSERT_FALSE(grants) << json;
    EXPECT_TRUE(grants.error().error.starts_with(start)) << grants.error().error;
  }
}

TEST(Decision, RefusesAForeignIdLikeAnUnknownOne) {
  const Rights rights = with(R"({"queue":"a","ops":["consume"]})");
  Decision foreign(rights), unknown(rights);
  foreign.require(consume, Resource::queue("a"));
  EXPECT_FALSE(foreign.refusal());
  foreign.require_by_id(consume, Resource::queue("b"), "partitionId", "7");
  unknown.require_by_id(consume, std::nullopt, "partitionId", "7");
  EXPECT_EQ(foreign.refusal().value().error, unknown.refusal().value().error);
}

}  // namespace
}  // namespace queen::auth::grants_test
