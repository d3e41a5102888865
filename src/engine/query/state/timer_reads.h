// Reads pending timers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "query/state/state_reads.h"

namespace queen::query {

struct TimerView {
  std::string key;
  store::TimerRow row;
};
struct TimerPage {
  std::vector<TimerView> timers;  // in byte order of their keys, without payloads
  bool truncated = false;         // more timers follow after this page
};

// Reads pending timers. Thread-safe. peek() and page() do a bounded amount of work, whereas count() scans all
// matching timers.
class TimerReads {
 public:
  explicit TimerReads(const StateReads& state) : store_(state.rows()) {}

  std::optional<TimerView> peek(std::string_view tenant, std::string_view queue, std::string_view key) const;
  // Returns up to `limit` timers with keys above `after` (empty = from the start); fewer if they are large.
  // If `keep` is set, only the keys that it accepts are listed.
  TimerPage page(std::string_view tenant, std::string_view queue, std::string_view after, std::size_t limit,
                 const std::function<bool(std::string_view key)>& keep = {}) const;
  // Counts the queue's timers whose key starts with `prefix`, which must not contain NUL.
  std::uint64_t count(std::string_view tenant, std::string_view queue, std::string_view prefix) const;

 private:
  const store::SharedStore& store_;
};

}  // namespace queen::query
