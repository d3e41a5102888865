#include "machine/model/coalescing_view.h"

#include "machine/model/retention_policy.h"
#include "machine/model/row_lookup.h"

namespace queen::machine::detail {

Result<QueueState> QueueState::load(const View& view, std::string_view tenant, std::string_view name) {
  auto found = queue_row(view, tenant, name);
  if (!found) return found.error();
  const auto counter = [queue = store::counter_id(tenant, name)](store::Counter which) {
    return store::counter_key(store::CounterScope::queue, queue, which);
  };
  using enum store::Counter;
  QueueState out;
  out.tenant = tenant;
  out.name = name;
  out.id = queue_id(tenant, name);
  out.row = std::move(*found);
  out.counters = {counter(pushed), counter(retained_bytes), counter(last_push_us)};
  return out;
}

Result<const std::vector<QueueState::Group>*> QueueState::groups(const View& view) const {
  if (groups_) return &*groups_;
  const auto registered = registered_groups(view, tenant, name);
  if (!registered) return registered.error();
  groups_.emplace();
  for (const auto& [group, start_us] : *registered)
    groups_->push_back({group, start_us, store::pending_prefix(tenant, name, group)});
  return &*groups_;
}

}  // namespace queen::machine::detail
