#include "machine/plan/effect_check.h"

#include <fmt/format.h>

#include "machine/model/effect_codec.h"
#include "store/schema/keys.h"

namespace queen::machine::detail {
namespace {

// The request fields that the keys of a table are made of.
std::string_view key_fields(store::Keyspace keyspace) {
  using enum store::Keyspace;
  switch (keyspace) {
    case groups:
    case pending:
      return "queue and consumerGroup";
    case cursors:
    case leases_by_worker:
    case dlq_by_pos:
      return "consumerGroup";
    case partitions_by_key:
      return "queue and partition";
    case kv:
      return "ns and key";
    case timers:
    case timers_due:
      return "queue and timerKey";
    case streams_state:
      return "key";
    case traces:
      return "transactionId";
    case trace_names:
      return "traceNames";
    case quotas:
      return "tenant";
    default:
      return "queue";
  }
}

Rejection key_too_long(store::Keyspace keyspace, std::size_t bytes) {
  return {"name_too_long",
          fmt::format("the storage key for {} would have {} bytes and the limit is {}; shorten by {}",
                      key_fields(keyspace), bytes, store::kKeyBytesMax, bytes - store::kKeyBytesMax)};
}

}  // namespace

std::optional<Rejection> check_effect(const Effect& effect, const Status& ran, CoalescingView& view) {
  const auto invalid_key = view.take_invalid_key();
  // Later pushes write the group's pending rows. If those did not fit, no push to the queue could succeed.
  if (const auto* group = std::get_if<GroupUpsert>(&effect)) {
    const std::size_t bytes = store::pending_key(group->tenant, group->queue, group->group, Pid{}).size();
    if (bytes > store::kKeyBytesMax) return key_too_long(store::Keyspace::pending, bytes);
  }
  if (invalid_key && invalid_key->bytes > 0) return key_too_long(invalid_key->keyspace, invalid_key->bytes);
  if (ran && !invalid_key && is_well_formed(effect)) return std::nullopt;
  return Rejection{"internal", fmt::format("planned an invalid effect of kind {} ({}); nothing was changed",
                                           kind_of(effect), ran ? "malformed" : ran.error().what)};
}

}  // namespace queen::machine::detail
