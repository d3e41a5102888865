// The configs of a group (resource type 32). All functions may be called on any thread.
#pragma once

#include <map>

#include "kafka/call.h"

namespace queen::kafka {

struct GroupConfig {
  std::string_view name, default_value;
  std::int32_t min = 0, max = 0;  // both 0 if the value is not a number
};
// The ranges keep every heartbeat interval below every session timeout.
inline constexpr GroupConfig kConsumerHeartbeatMs{"consumer.heartbeat.interval.ms", "3000", 100, 5000};
inline constexpr GroupConfig kConsumerSessionMs{"consumer.session.timeout.ms", "45000", 6000, 1'800'000};
inline constexpr GroupConfig kShareHeartbeatMs{"share.heartbeat.interval.ms", "3000", 100, 5000};
inline constexpr GroupConfig kShareSessionMs{"share.session.timeout.ms", "45000", 6000, 1'800'000};
inline constexpr GroupConfig kShareLockMs{"share.record.lock.duration.ms", "0", 0,
                                          3'600'000};  // 0: leaseTime
inline constexpr GroupConfig kShareDeliveryLimit{"share.delivery.count.limit", "5", 2, 10};

std::int32_t group_config_number(const Call& call, std::string_view group, const GroupConfig& config);
// Returns `share.renew.acknowledge.enable`.
bool share_may_renew(const Call& call, std::string_view group);
// Returns where a share group starts in a topic that is new to it: `share.auto.offset.reset`.
machine::Subscription share_start(const Call& call, std::string_view group);

struct GroupConfigEntry {
  std::string name, value;
  bool is_default = true;
};
// Sorted by name.
std::vector<GroupConfigEntry> describe_group_config(const Call& call, std::string_view group);

struct GroupConfigChange {
  std::map<std::string, std::optional<std::string>> values{};  // nullopt restores the default
  bool replace = false;  // resets the configs that `values` omits, except the limits for topics
  bool validate_only = false;
};
// On success the change is durable. The group need not exist. Errors: invalid_group_id, invalid_config, and
// those of Call::submit().
Task<Reply<void>> alter_group_config(Call& call, std::string group, GroupConfigChange change);

}  // namespace queen::kafka
