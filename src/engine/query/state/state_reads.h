// Reads switches, quotas and ephemeral queue settings, and provides the store to KvReads, TimerReads and
// StreamsReads.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/request_error.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::query {

class QueueNames;

// The names of the replicated flags with which an operator turns features off. A feature is on while its flag
// is absent.
inline constexpr std::string_view kKvSwitch = "kv_enabled";
inline constexpr std::string_view kTimersScheduleSwitch = "timers_schedule_enabled";
inline constexpr std::string_view kTimersFireSwitch = "timers_fire_enabled";
inline constexpr std::string_view kEphemeralSwitch = "ephemeral_enabled";
inline constexpr std::string_view kSwitchedOff = "0";  // the value of a flag whose feature is turned off

// Reads queue options, operator switches and quotas from the store. Thread-safe; lives as long as the broker.
// It never sees a partly applied log entry.
class StateReads {
 public:
  // `names` caches the results of queue_name(). Without it, every call scans the tenant's queues.
  explicit StateReads(const store::SharedStore& store, QueueNames* names = nullptr)
      : store_(store), names_(names) {}

  // See machine/model/upgrade.h.
  bool upgrade_complete() const;
  bool upgrade_confirmed() const;
  std::optional<RequestError> require_upgrade_complete(std::string_view feature) const;
  // Returns the name of the queue with the UUID `id`, which may have been deleted since, or an empty string
  // if the id is unknown.
  std::string queue_name(std::string_view tenant, const Uuid& id) const;
  std::optional<store::QueueRow> queue_options(std::string_view tenant, std::string_view queue) const;
  // Returns true if the queue exists and has encryption enabled.
  bool encrypts(std::string_view tenant, std::string_view queue) const;
  std::optional<Bytes> flag(std::string_view name) const;
  // Returns whether the feature with the switch `name` is on, which it is unless an operator has turned it
  // off.
  bool on(std::string_view name) const { return flag(name) != kSwitchedOff; }
  std::optional<store::QuotaRow> quota(store::QuotaKind kind, std::string_view tenant) const;
  // Returns the quotas of this kind, with their tenants.
  std::vector<std::pair<std::string, store::QuotaRow>> quotas(store::QuotaKind kind) const;
  // A pause of deliveries to one consumer group or from one partition. If neither is set, the whole queue is
  // paused.
  struct Pause {
    std::optional<std::string> group, partition;
    std::int64_t at_us = 0;
  };
  // Returns the pauses that are in effect on the queue, its groups and its partitions, or nullopt if the
  // queue does not exist.
  std::optional<std::vector<Pause>> pauses(std::string_view tenant, std::string_view queue) const;

  // A partition in which a consumer group is stopped at a message that has no retries left, until an operator
  // acts.
  struct Hold {
    std::string group, partition;
    std::int64_t offset = 0;  // the offset of the failed message that stops the group
    bool retained = true;     // false if retention has since removed the failed message that stops the group
    std::int64_t messages = 0;  // the group's backlog in the partition, including the failed message
    std::optional<store::DeliveryFailure> failure;
  };
  struct Holds {
    std::vector<Hold> first;  // the first stopped partitions, in creation order and then by group
    std::uint64_t total = 0;
  };
  // Scans the queue, and returns up to `limit` partitions in which a group (only `group`, if set) is stopped
  // at a failed message until an operator acts. Returns nullopt if the queue does not exist.
  std::optional<Holds> holds(std::string_view tenant, std::string_view queue,
                             const std::optional<std::string>& group, std::size_t limit) const;

  // These return the settings of one or all of a tenant's declared ephemeral queues, whose messages are kept
  // only in memory.
  std::optional<store::EphemeralRow> ephemeral(std::string_view tenant, std::string_view queue) const;
  std::vector<std::pair<std::string, store::EphemeralRow>> ephemerals(std::string_view tenant) const;

  const store::SharedStore& rows() const { return store_; }

 private:
  const store::SharedStore& store_;
  QueueNames* names_;
};

}  // namespace queen::query
