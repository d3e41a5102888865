// A sink's side of the broker: the pops, acks and leases of its consumer group.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "connector/model/context.h"

namespace queen::connector {

// Words the failure of `action`, such as "a pop".
Failure broker_failure(std::string_view action, const RequestError& error);
bool is_resource_limit(const RequestError& error);

// Returns the item that completes a message. `pid` and `lease` are ids as text.
machine::AckItem ack_item(const SharedBytes& pid, const SharedBytes& lease, const query::Message& message);

// Use it on the context's executor. Arguments are borrowed until a task ends.
class GroupConsumer {
 public:
  struct Settings {
    std::string queue, group;
    bool starts_at_oldest = true;
    std::string filter = {};  // as query::Filter::json() returns it; it replaces the group's
    std::int32_t lease_seconds = 60;
  };
  struct Lease {
    Uuid id;
    broker::PopResponse response = {};  // owns the messages, and counts their memory
  };

  GroupConsumer(const Context& context, Settings settings)
      : context_(context), settings_(std::move(settings)) {}

  // Releases the leases that earlier runs have left. Call it before the first pop.
  Task<RunResult<void>> release_abandoned();
  // Renews the leases from pop() until the run stops.
  Task<void> renew_leases();

  // Leases messages, perhaps none. `body` says how many, and may name a partition. Pass the lease to
  // finish().
  Task<RunResult<Lease>> pop(machine::PopCommand body, bool wait);
  Task<RunResult<machine::AckOutcome>> ack(std::vector<machine::AckItem> items);
  // Stops renewing the lease, and releases the partitions of `left` without waiting.
  void finish(Uuid lease, const broker::PopResponse& left);
  // It succeeds also if the lease has ended. The group is filled in.
  Task<RunResult<void>> release(machine::ReleaseCommand body);

  // Waits for the tenant's request rate, and fails at any other limit of its plan.
  Task<RunResult<void>> admit(const request::RequestSummary& summary);

  machine::Subscription subscription() const;
  const store::Group* find_group(const store::TypedView& view) const;
  // Returns the group's cursor, unless the partition or the group is gone.
  std::optional<store::CursorRow> cursor(Pid pid) const;

 private:
  bool has_other_filter() const;

  const Context& context_;
  const Settings settings_;
  std::map<Uuid, std::int64_t> renewed_at_;  // the monotonic time, for each lease that is in use
};

}  // namespace queen::connector
