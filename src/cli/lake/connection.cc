#include "cli/lake/connection.h"

#include <array>

#include "config/secret_files.h"

namespace queen::cli {

std::vector<Option> bucket_options() {
  return {
      {"--endpoint", Type::text, "http(s)://host[:port] of the store (QUEEN_S3_ENDPOINT)"},
      {"--region", Type::text, "The region that requests are signed for (QUEEN_S3_REGION)"},
      {"--bucket", Type::text, "The bucket (QUEEN_S3_BUCKET)"},
      {"--prefix", Type::text, "The root of the keys (QUEEN_S3_PREFIX, else queen)"},
      {"--access-key", Type::text, "The access key (QUEEN_S3_ACCESS_KEY)"},
      {"--path-style", Type::flag, "The bucket is in the path, not in the host name (QUEEN_S3_PATH_STYLE)"}};
}

Result<LakeEnvironment> read_lake_environment() {
  constexpr auto kSecret = [](const char* name) {
    return config::Row{.name = name, .kind = config::Kind::text, .default_value = "", .secret = true};
  };
  constexpr std::array kSecrets = {kSecret("QUEEN_S3_SECRET_KEY"), kSecret("QUEEN_S3_SESSION_TOKEN"),
                                   kSecret("QUEEN_TOKEN")};
  return config::with_secret_files(kSecrets, environment_variable);
}

Result<LakeSettings> read_lake_settings(const Invocation& in) {
  const auto environment = read_lake_environment();
  if (!environment) return environment.error();
  const auto text = [&in](std::string_view key) { return in.text(key).value_or(""); };
  return lake_settings({.queue = text("QUEUE"),
                        .tenant = in.text("tenant").value_or(std::string(kDefaultTenant)),
                        .endpoint = text("endpoint"),
                        .region = text("region"),
                        .bucket = text("bucket"),
                        .prefix = text("prefix"),
                        .access_key = text("access-key"),
                        .sink = text("sink"),
                        .align = text("align"),
                        .path_style = in.flag("path-style")},
                       *environment);
}

Outcome lake_failure(const Error& error) {
  return {error.code == Errc::corrupt ? Exit::damaged : Exit::unusable, error.what};
}

LakeConnection::LakeConnection(const LakeSettings& settings)
    : store(s3::make_deleting_s3_client(settings.client, clock, random, Logger(null_log(), "s3"))) {}

}  // namespace queen::cli
