#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

#include "base/ids.h"
#include "cli/lake/broker_log.h"
#include "cli/lake/connection.h"

namespace queen::cli::lake_settings_test {
namespace {

using testing::HasSubstr;
using testing::Not;

using Variables = std::map<std::string, std::string, std::less<>>;

Variables all() {
  return {{"QUEEN_S3_ENDPOINT", "http://store:9000"},
          {"QUEEN_S3_REGION", "eu-1"},
          {"QUEEN_S3_BUCKET", "lake"},
          {"QUEEN_S3_ACCESS_KEY", "AK"},
          {"QUEEN_S3_SECRET_KEY", "sesame"}};
}

Result<LakeSettings> read(const Variables& variables, const Variables& flags = {}) {
  return lake_settings({flags, variables}, std::string(kDefaultTenant), "a,b *");
}

TEST(LakeSettings, ComeFromTheVariablesOfTheSink) {
  auto variables = all();
  variables["QUEEN_S3_PREFIX"] = "/deep/er/";
  variables["QUEEN_S3_PATH_STYLE"] = "yes";
  variables["QUEEN_S3_SINK"] = "second";
  const auto settings = read(variables);
  ASSERT_TRUE(settings) << settings.error().what;
  EXPECT_EQ(settings->client.endpoint, "http://store:9000");
  EXPECT_EQ(settings->client.region, "eu-1");
  EXPECT_EQ(settings->client.bucket, "lake");
  EXPECT_EQ(settings->client.access_key, "AK");
  EXPECT_EQ(settings->client.secret_key, "sesame");
  EXPECT_TRUE(settings->client.path_style);
  EXPECT_EQ(settings->path.prefix, "deep/er");
  EXPECT_EQ(settings->path.queue, "a,b *");
  EXPECT_EQ(settings->path.tenant, kDefaultTenant);
  EXPECT_EQ(settings->sink, "second");
  EXPECT_FALSE(settings->align);
}

TEST(LakeSettings, OptionsOverrideVariables) {
  const Variables options{{"QUEEN_S3_ENDPOINT", "https://other"},
                          {"QUEEN_S3_BUCKET", "pond"},
                          {"QUEEN_S3_REGION", "us-2"},
                          {"QUEEN_S3_PREFIX", "p"},
                          {"QUEEN_S3_ACCESS_KEY", "BK"},
                          {"QUEEN_S3_SINK", "s"},
                          {"QUEEN_S3_ALIGN", "day"},
                          {"QUEEN_S3_PATH_STYLE", "true"}};
  auto variables = all();
  variables["QUEEN_S3_ALIGN"] = "none";
  const auto settings = read(variables, options);
  ASSERT_TRUE(settings) << settings.error().what;
  EXPECT_EQ(settings->client.endpoint, "https://other");
  EXPECT_EQ(settings->client.bucket, "pond");
  EXPECT_EQ(settings->client.region, "us-2");
  EXPECT_EQ(settings->client.access_key, "BK");
  EXPECT_TRUE(settings->client.path_style);
  EXPECT_EQ(settings->path.prefix, "p");
  EXPECT_EQ(settings->sink, "s");
  EXPECT_EQ(settings->align, sink::Align::day);
}

TEST(LakeSettings, NameTheVariableThatIsMissingOrWrong) {
  for (const auto& [name, value] : all()) {
    auto variables = all();
    variables.erase(name);
    const auto settings = read(variables);
    ASSERT_FALSE(settings) << name;
    EXPECT_THAT(settings.error().what, testing::StartsWith(name));
    EXPECT_THAT(settings.error().what, Not(HasSubstr("sesame")));
  }
  auto variables = all();
  variables["QUEEN_S3_ENDPOINT"] = "store";
  EXPECT_THAT(read(variables).error().what, HasSubstr("QUEEN_S3_ENDPOINT=store has no scheme"));
}

TEST(LakeSettings, NameTheOptionIfNothingIsSet) {
  EXPECT_THAT(read({}).error().what, HasSubstr("give --lake"));
}

TEST(LakeSettings, IgnoreSinkTuningVariables) {
  auto variables = all();
  variables["QUEEN_S3_THREADS"] = "many";
  variables["QUEEN_S3_FORMAT"] = "xml";
  variables["QUEEN_S3_QUEUES"] = ",";
  EXPECT_TRUE(read(variables));
}

TEST(ConnectBroker, RequiresUrlWithoutPath) {
  for (const char* url : {"", "localhost:6632", "ftp://x", "http://", "http://x/api", "https://x/y/"})
    EXPECT_EQ(connect_broker({.url = url}, "q").error().code, Errc::invalid) << url;
  for (const char* url : {"http://localhost:6632", "http://localhost:6632/", "https://broker"})
    EXPECT_TRUE(connect_broker({.url = url}, "q")) << url;
}

TEST(ConnectBroker, ReportsConnectionFailure) {
  const auto log = connect_broker({.url = "http://127.0.0.1:1"}, "q");
  const auto partitions = (*log)->partitions();
  ASSERT_FALSE(partitions);
  EXPECT_EQ(partitions.error().code, Errc::unavailable);
  EXPECT_THAT(partitions.error().what, HasSubstr("http://127.0.0.1:1/api/v1/partitions/changed"));
}

}  // namespace
}  // namespace queen::cli::lake_settings_test
