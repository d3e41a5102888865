// What the effects on a partition need to know about its queue. The effects of an entry mostly concern the
// same queue, so CoalescingView decodes its rows and builds its keys once.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "store/schema/rows.h"
#include "store/view.h"

namespace queen::machine::detail {

struct QueueState {
  struct Group {
    std::string name;
    std::int64_t subscription_start_us = 0;
    Bytes pending_prefix;
  };
  struct CounterKeys {
    Bytes pushed, retained_bytes, last_push_us;
  };

  std::string tenant, name;
  std::uint64_t id = 0;                // see queue_id()
  std::optional<store::QueueRow> row;  // nullopt if the queue does not exist
  CounterKeys counters;

  // Errors: corrupt.
  static Result<QueueState> load(const store::View& view, std::string_view tenant, std::string_view name);
  // Returns the registered groups in key order, reading them on the first call. Errors: corrupt.
  Result<const std::vector<Group>*> groups(const store::View& view) const;

 private:
  mutable std::optional<std::vector<Group>> groups_;
};

}  // namespace queen::machine::detail
