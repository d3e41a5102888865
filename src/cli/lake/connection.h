// Opens the bucket that the options and the sink's environment variables name.
#pragma once

#include <future>
#include <memory>
#include <vector>

#include "cli/framework/invocation.h"
#include "cli/lake/settings.h"

namespace queen::cli {

// --endpoint, --region, --bucket, --prefix, --access-key and --path-style.
std::vector<Option> bucket_options();

// Returns the environment, in which each secret may be given as a file. Errors: invalid.
Result<LakeEnvironment> read_lake_environment();

// Reads bucket_options(), QUEUE, --tenant, --sink, --align and the environment. Errors: invalid.
Result<LakeSettings> read_lake_settings(const Invocation& in);

// Exit::damaged for a corrupt lake, otherwise Exit::unusable.
Outcome lake_failure(const Error& error);

// Owns an S3 client and its dependencies. The client's log is discarded, because its errors are reported
// anyway.
struct LakeConnection {
  explicit LakeConnection(const LakeSettings& settings);

  SystemClock clock;
  SystemRandom random;
  std::unique_ptr<s3::DeletingObjectStore> store;
};

// Calls `begin` with the callback of one ObjectStore request, and waits for its outcome.
template <class T, class Begin>
s3::Outcome<T> wait_for(const Begin& begin) {
  std::promise<s3::Outcome<T>> promise;
  auto future = promise.get_future();
  begin([&promise](s3::Outcome<T> outcome) { promise.set_value(std::move(outcome)); });
  return future.get();
}

}  // namespace queen::cli
