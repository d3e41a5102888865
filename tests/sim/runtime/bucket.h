// A simulated bucket, and a client for it that injects delays, failures and lost responses.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "s3/object_store.h"
#include "sim/runtime/scheduler.h"

namespace queen::sim {

// No request takes longer to reach the bucket.
inline constexpr std::int64_t kBucketDelayUsMax = 40 * kSecondUs;

// Percentages are independent probabilities per request.
struct BucketFaults {
  std::int64_t delay_us_max = 20 * kMsUs;
  std::uint64_t slow_pct = 0;           // take up to `slow_us_max`
  std::uint64_t rejected_pct = 0;       // fail with an S3 error and no effect
  std::uint64_t lost_response_pct = 0;  // take effect but report a failure
  std::uint64_t duplicated_pct = 0;     // a put that arrives a second time, later
  std::int64_t slow_us_max = kBucketDelayUsMax;
  std::uint64_t late_copy_pct =
      0;               // a put or a deletion arrives again within `slow_us_max`, as after a retry
  bool denies = true;  // some rejections are permanent
};

// Holds the objects and a history of all applied PUTs.
class SimBucket {
 public:
  struct AppliedPut {
    std::string key;
    std::shared_ptr<const Bytes> body;
  };

  // Returns false if the condition fails.
  bool put(const std::string& key, std::shared_ptr<const Bytes> body, bool if_absent = false);
  void remove(const std::string& key);
  s3::Listing list(const std::string& prefix, const std::string& start_after, int max_keys);
  // In a third of the seeds, makes many pages of listings short or empty, as after many deletions.
  void draw_paging(std::uint64_t seed);
  const std::map<std::string, std::shared_ptr<const Bytes>>& objects() const { return objects_; }
  const std::vector<AppliedPut>& puts() const { return puts_; }
  BucketFaults faults;
  bool conditional_writes = true;  // otherwise the condition of a PUT is ignored
  // Called for each put that takes effect.
  std::function<void(const std::string& key, const Bytes& body)> on_put;
  std::function<void(const std::string& key)> on_remove;

 private:
  std::map<std::string, std::shared_ptr<const Bytes>> objects_;
  std::vector<AppliedPut> puts_;
  std::optional<Rng> page_sizes_;
};

// Creates a client for one boot of a node. Requests in flight when the node dies may still arrive.
std::unique_ptr<s3::ObjectStore> make_bucket_client(Scheduler& scheduler, SimBucket& bucket,
                                                    Executor& network, std::shared_ptr<const bool> alive);

}  // namespace queen::sim
