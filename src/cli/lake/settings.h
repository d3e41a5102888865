// Resolves the bucket and queue of the `lake` commands from options and the sink's environment variables.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "base/ids.h"
#include "base/result.h"
#include "s3/object_store.h"
#include "sink/format/layout.h"

namespace queen::cli {

struct LakeOptions {  // an empty string means that the option is unset
  std::string queue;
  std::string tenant{kDefaultTenant};
  std::string endpoint, region, bucket, prefix, access_key, sink, align;
  bool path_style = false;
};

struct LakeSettings {
  s3::ClientSettings client;
  sink::LakePath path;
  std::string sink;
  std::optional<sink::Align> align;  // unset if not configured
};

using LakeEnvironment = std::function<std::optional<std::string>(std::string_view name)>;

// Options override variables. The secret key is read only from QUEEN_S3_SECRET_KEY, to keep it out of the
// process list. Errors: invalid; the message names the variable and never includes the secret.
Result<LakeSettings> lake_settings(const LakeOptions& options, const LakeEnvironment& environment);

}  // namespace queen::cli
