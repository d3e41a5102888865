// Tries wrong names and wrong values for every setting that is declared.
#include <gmock/gmock.h>

#include <algorithm>
#include <set>

#include "app/settings.h"
#include "base/strings.h"

namespace queen::app::every_setting_test {
namespace {

using config::Setting, config::Variables;
using ::testing::AllOf, ::testing::EndsWith, ::testing::HasSubstr, ::testing::StartsWith;

// The values of a feature that is off are not checked.
const Variables kEveryFeature{{"QUEEN_RAFT_REPLICATOR", "raft"},
                              {"QUEEN_RAFT_PEERS",
                               "1=127.0.0.1:7401/127.0.0.1:6631,2=127.0.0.1:7402/127.0.0.1:6632,"
                               "3=127.0.0.1:7403/127.0.0.1:6633"},
                              {"QUEEN_RAFT_TOKEN", std::string(32, 't')},
                              {"QUEEN_RAFT_REPLICAS", "3"},
                              {"QUEEN_RAFT_DIR", "/absent"},
                              {"JWT_ENABLED", "true"},
                              {"JWT_SECRET", std::string(32, 's')},
                              {"JWT_ALGORITHM", "auto"},
                              {"JWT_JWKS_URL", "http://127.0.0.1:9/keys"},
                              {"QUEEN_PROXY_EMBEDDED", "true"},
                              {"QUEEN_PROXY_PORT", "8080"},
                              {"QUEEN_KAFKA_EMBEDDED", "true"},
                              {"QUEEN_S3_EMBEDDED", "true"},
                              {"QUEEN_S3_QUEUES", "q"},
                              {"QUEEN_S3_ENDPOINT", "http://127.0.0.1:9"},
                              {"QUEEN_S3_REGION", "eu"},
                              {"QUEEN_S3_BUCKET", "lake"},
                              {"QUEEN_S3_ACCESS_KEY", "access"},
                              {"QUEEN_S3_SECRET_KEY", "secret"},
                              {"QUEEN_S3_FORMAT", "parquet"},
                              {"QUEEN_S3_TABLE", "iceberg"},
                              {"QUEEN_S3_GLUE_DATABASE", "lake"},
                              {"QUEEN_S3_GLUE_ENDPOINT", "http://127.0.0.1:9"},
                              {"QUEEN_ALLOW_UNSAFE_SETTINGS", "true"}};

std::string error_of(config::Sources sources) {
  config::Reader in(std::move(sources));
  const auto settings = read_settings(in, {"host", 2, 8ULL << 30});
  return settings ? "" : settings.error().what;
}

std::vector<Setting> every_setting() {
  config::Reader in({.file = kEveryFeature});
  const auto settings = read_settings(in, {"host", 2, 8ULL << 30});
  EXPECT_TRUE(settings) << settings.error().what;
  std::vector<Setting> out(in.settings().begin(), in.settings().end());
  std::erase_if(out, [](const Setting& setting) { return config::is_for_tests(setting.name); });
  return out;
}

std::vector<std::string> every_name() {
  std::vector<std::string> names;
  for (const Setting& setting : every_setting()) {
    names.emplace_back(setting.name);
    if (setting.is_secret()) names.push_back(names.back() + "_FILE");
  }
  return names;
}

std::vector<std::string> misspellings_of(const std::string& name) {
  std::string dashed = lower_ascii(name), mistyped = name;
  std::ranges::replace(dashed, '_', '-');
  mistyped[name.size() - 2] = '9';
  return {lower_ascii(name), dashed, mistyped};
}

// `accepted` is `MIN..MAX UNIT`, `from MIN UNIT`, or a list of words.
std::vector<std::string> invalid_values_of(const Setting& setting) {
  const auto number_at = [&](std::size_t at) { return std::stoll(setting.accepted.substr(at)); };
  if (setting.accepted.starts_with("from "))
    return {std::to_string(number_at(5) - 1), "9223372036854775808", "5s"};
  if (const std::size_t dots = setting.accepted.find(".."); dots != std::string::npos)
    return {std::to_string(number_at(0) - 1), std::to_string(number_at(dots + 2) + 1), "5s"};
  if (setting.accepted.starts_with("text") || setting.accepted.starts_with("comma list")) return {};
  return {"maybe"};
}

TEST(EverySetting, IsNamedWhenTheFileMisspellsIt) {
  for (const std::string& name : every_name())
    for (const std::string& wrong : misspellings_of(name))
      EXPECT_THAT(error_of({.file = {{wrong, "1"}}}), AllOf(StartsWith(wrong), EndsWith(" " + name)));
}

TEST(EverySetting, IsNamedWhenTheEnvironmentMisspellsItUnlessOtherProgramsUseSuchNames) {
  const std::set<std::string> generic{"PORT", "LOG_LEVEL", "DEFAULT_TIMEOUT", "RETENTION_INTERVAL"};
  for (const std::string& name : every_name()) {
    for (const std::string& wrong : misspellings_of(name)) {
      const std::string refusal = wrong + " is not a setting; write " + name + ", or unset it";
      EXPECT_EQ(error_of({.environment = {{wrong, "1"}}}), generic.contains(name) ? "" : refusal);
    }
  }
}

TEST(EverySetting, RefusesValuesOutsideItsRange) {
  for (const Setting& setting : every_setting()) {
    const std::string name(setting.name);
    for (const std::string& value : invalid_values_of(setting))
      EXPECT_THAT(error_of({.environment = {{name, value}}, .file = kEveryFeature}),
                  HasSubstr(name + "=" + value + " is "));
  }
}

}  // namespace
}  // namespace queen::app::every_setting_test
