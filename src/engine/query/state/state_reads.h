// Reads switches, quotas and ephemeral queue settings, and provides the store to KvReads, TimerReads and
// StreamsReads.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/request_error.h"
#include "machine/model/data_version.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::query {

class QueueNames;

// Operator switches. A feature is on while its flag is absent.
inline constexpr std::string_view kKvSwitch = "kv_enabled";
inline constexpr std::string_view kTimersScheduleSwitch = "timers_schedule_enabled";
inline constexpr std::string_view kTimersFireSwitch = "timers_fire_enabled";
inline constexpr std::string_view kEphemeralSwitch = "ephemeral_enabled";
inline constexpr std::string_view kSwitchedOff = "0";  // the flag's value when it is off

// Thread-safe; lives as long as the broker. It never sees a partly applied entry.
class StateReads {
 public:
  // `names` caches the results of queue_name(). Without it, every call scans the tenant's queues.
  explicit StateReads(const store::SharedStore& store, QueueNames* names = nullptr)
      : store_(store), names_(names) {}

  // See machine::detail::require_data_version().
  std::optional<RequestError> require_data_version(std::string_view feature, std::uint32_t needed) const;
  bool has_data_version(std::uint32_t needed) const;
  // See QueueNames::find().
  std::string queue_name(std::string_view tenant, const Uuid& id) const;
  std::optional<store::QueueRow> queue_options(std::string_view tenant, std::string_view queue) const;
  // Returns true if the queue exists and has encryption enabled.
  bool encrypts(std::string_view tenant, std::string_view queue) const;
  std::optional<Bytes> flag(std::string_view name) const;
  // Whether a switch is on.
  bool on(std::string_view name) const { return flag(name) != kSwitchedOff; }
  std::optional<store::QuotaRow> quota(store::QuotaKind kind, std::string_view tenant) const;
  // Returns the quotas of this kind, with their tenants.
  std::vector<std::pair<std::string, store::QuotaRow>> quotas(store::QuotaKind kind) const;
  // A pause of one group or one partition. If neither is set, the whole queue is paused.
  struct Pause {
    std::optional<std::string> group, partition;
    std::int64_t at_us = 0;
  };
  // Returns nullopt if the queue does not exist.
  std::optional<std::vector<Pause>> pauses(std::string_view tenant, std::string_view queue) const;

  // A partition that is held for a group.
  struct Hold {
    std::string group, partition;
    std::int64_t offset = 0;    // of the held message
    bool retained = true;       // false if the held message has been removed since
    std::int64_t messages = 0;  // the messages that wait, including the held one
    std::optional<store::DeliveryFailure> failure;
  };
  struct Holds {
    std::vector<Hold> first;  // by the creation of the partition, then by group
    std::uint64_t total = 0;
  };
  // Scans the queue's partitions (store_scan.h), and keeps up to `limit` holds, of `group` if it is set.
  // Returns nullopt if the queue does not exist.
  std::optional<Holds> holds(std::string_view tenant, std::string_view queue,
                             const std::optional<std::string>& group, std::size_t limit) const;

  // Declared in-memory queues.
  std::optional<store::EphemeralRow> ephemeral(std::string_view tenant, std::string_view queue) const;
  std::vector<std::pair<std::string, store::EphemeralRow>> ephemerals(std::string_view tenant) const;

  const store::SharedStore& rows() const { return store_; }

 private:
  const store::SharedStore& store_;
  QueueNames* names_;
};

}  // namespace queen::query
