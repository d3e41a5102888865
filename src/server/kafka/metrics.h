// The counters of the Kafka listener.
#pragma once

#include <array>
#include <atomic>
#include <map>

#include "kafka/call.h"

namespace queen::kafka {

// Thread-safe.
class Metrics {
 public:
  using Counter = std::atomic<std::uint64_t>;

  explicit Metrics(std::span<const Api> apis);

  // Counts a request that has ended.
  void count(const Call& call, std::size_t request_bytes, std::size_t response_bytes,
             std::int64_t duration_us);
  // Returns the Prometheus text format. An API appears after its first request.
  std::string text() const;

  Counter connections = 0, login_failures = 0, protocol_errors = 0;

 private:
  static constexpr std::array<std::uint64_t, 7> kDurationBoundsUs{500,     2'000,     10'000,    50'000,
                                                                  250'000, 1'000'000, 10'000'000};
  struct OfApi {
    Counter requests, errors, records, request_bytes, response_bytes, duration_us;
    std::array<Counter, kDurationBoundsUs.size() + 1> durations;
  };
  std::map<std::string_view, OfApi> apis_;
};

}  // namespace queen::kafka
