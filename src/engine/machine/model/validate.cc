// Checks the invariants of an entry that do not depend on the store.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/small_vector.h"
#include "machine/model/effects.h"

namespace queen::machine {
namespace {

constexpr std::size_t kSortedInline = 128;  // how many values a check of an entry can sort without allocating

Error invalid_entry(std::string what) {
  return {Errc::corrupt, "entry: " + std::move(what)};
}

bool is_membership(const Effect& effect) {
  return std::holds_alternative<MembershipSet>(effect);
}

Status check_spans(const Entry& entry) {
  if (std::ranges::any_of(entry.effects, is_membership)) {
    if (entry.commands.empty() && entry.effects.size() == 1) return {};
    return invalid_entry("a membership shares its entry with commands or other effects");
  }
  SmallVector<std::pair<std::uint64_t, std::uint64_t>, kSortedInline> spans;
  spans.reserve(entry.commands.size());
  for (const EntryCommand& command : entry.commands) {
    if (command.effect_count == 0) return invalid_entry("a command has no effects");
    spans.emplace_back(command.first_effect, command.effect_count);
  }
  std::sort(spans.begin(), spans.end());
  std::uint64_t covered = 0;
  for (const auto& [first, count] : spans) {
    if (first != covered)
      return invalid_entry(fmt::format("command spans have a gap or overlap at effect {}", covered));
    covered += count;
  }
  if (covered != entry.effects.size())
    return invalid_entry(fmt::format("command spans cover {} of {} effects", covered, entry.effects.size()));
  return {};
}

Status check_request_ids(const Entry& entry) {
  SmallVector<Uuid, kSortedInline> ids;
  ids.reserve(entry.commands.size());
  for (const EntryCommand& command : entry.commands) ids.push_back(command.request_id);
  std::sort(ids.begin(), ids.end());
  const auto duplicate = std::adjacent_find(ids.begin(), ids.end());
  if (duplicate != ids.end()) return invalid_entry(fmt::format("duplicate request id {}", duplicate->str()));
  return {};
}

Status check_numbers(const Entry& entry) {
  SmallVector<std::uint64_t, kSortedInline> pids;
  std::uint64_t kv_version = entry.kv_version_base;
  for (const Effect& effect : entry.effects) {
    if (const auto pid = allocated_pid(effect)) pids.push_back(pid->value);
    const auto* put = std::get_if<KvPut>(&effect);
    if (put == nullptr) continue;

    // The first put may skip ahead, up to the entry's time; see first_kv_version_of() in plan/planner.cc.
    if (kv_version == entry.kv_version_base && std::cmp_less_equal(put->row.version, entry.now_us))
      kv_version = std::max(kv_version, put->row.version);
    if (put->row.version != kv_version++)
      return invalid_entry(fmt::format("KV version {}, expected {}", put->row.version, kv_version - 1));
  }
  std::sort(pids.begin(), pids.end());
  for (std::size_t i = 0; i < pids.size(); ++i)
    if (pids[i] != entry.pid_base + i)
      return invalid_entry(fmt::format("created pid {}, expected {}", pids[i], entry.pid_base + i));
  return {};
}

// The highest valid offset of a message, since the store keeps offsets as signed 64-bit integers.
constexpr std::uint64_t kOffsetMax = (1ULL << 63) - 1;

struct WellFormedCheck {
  bool operator()(const Noop&) const { return true; }
  bool operator()(const QueueUpsert& effect) const { return non_empty(effect.tenant, effect.queue); }
  bool operator()(const QueueDelete& effect) const { return non_empty(effect.tenant, effect.queue); }
  bool operator()(const GroupDelete& effect) const {
    return non_empty(effect.tenant, effect.queue, effect.group);
  }
  bool operator()(const PartitionDelete& effect) const { return effect.pid.value != 0; }
  bool operator()(const CursorDelete& effect) const { return effect.pid.value != 0 && !effect.group.empty(); }
  bool operator()(const DlqDelete& effect) const { return non_empty(effect.tenant, effect.queue); }
  bool operator()(const PartitionStartSet& effect) const {
    return effect.pid.value != 0 && effect.txns_start >= 0 && effect.txns_start <= effect.log_start &&
           effect.txns_start <= effect.rows_start;
  }
  bool operator()(const GarbageAdd& effect) const { return partitions(effect.pids); }
  bool operator()(const DeleteChunk& effect) const {
    return partitions(effect.pids) && effect.limit > 0 && effect.limit <= kDeleteChunkRowsMax;
  }
  bool operator()(const GroupUpsert& effect) const {
    return non_empty(effect.tenant, effect.queue, effect.group);
  }
  bool operator()(const PartitionCreate& effect) const {
    return effect.pid.value != 0 && non_empty(effect.tenant, effect.queue, effect.partition);
  }
  bool operator()(const Append& effect) const {
    return effect.pid.value != 0 && effect.count > 0 && effect.bucket < 256 &&
           AppendIds{effect.hashes}.has_count(effect.count) && effect.created_at > 0 &&
           effect.base_offset <= kOffsetMax - effect.count;
  }
  bool operator()(const CursorSet& effect) const {
    const store::CursorRow& row = effect.row;
    const bool leased = row.worker.has_value();
    return effect.pid.value != 0 && !effect.group.empty() && row.committed >= -1 &&
           leased == row.batch_end.has_value() && leased == row.lease_expires.has_value() &&
           // A lease's last offset (`batch_end`) is normally above the committed offset. Equality is valid
           // too, because a streams query can take a lease on no messages.
           (!leased || *row.batch_end >= row.committed);
  }
  bool operator()(const DlqInsert& effect) const {
    return non_empty(effect.tenant, effect.queue, effect.row.group) &&
           effect.row.offset >= (effect.row.in_log ? 0 : -1);
  }
  bool operator()(const TraceDelete& effect) const { return !effect.key.tenant.empty(); }
  bool operator()(const ErasureSet& effect) const {
    return non_empty(effect.key.tenant, effect.key.queue) &&
           (!effect.row || effect.row->stage() == effect.key.stage);
  }
  bool operator()(const RemnantSet& effect) const {
    return !effect.key.tenant.empty() && effect.key.pid.value != 0 && (!effect.row || effect.row->valid());
  }
  bool operator()(const RedriveSet& effect) const { return non_empty(effect.key.tenant, effect.key.queue); }
  bool operator()(const RedrivenInsert& effect) const {
    return effect.pid.value != 0 && !effect.group.empty() && effect.offset >= 0;
  }
  bool operator()(const RedrivenDelete& effect) const {
    return effect.pid.value != 0 && !effect.group.empty() && effect.first <= effect.last;
  }
  bool operator()(const KvPut& effect) const {
    return non_empty(effect.ns, effect.key) && effect.row.version > 0;
  }
  bool operator()(const KvDelete& effect) const { return non_empty(effect.ns, effect.key); }
  bool operator()(const TraceAppend& effect) const {
    return non_empty(effect.tenant, effect.transaction_id) && (!effect.pid || effect.pid->value != 0) &&
           !effect.row.event_type.empty() &&
           std::ranges::none_of(effect.row.names, [](const std::string& name) { return name.empty(); });
  }
  bool operator()(const TraceExpire& effect) const { return effect.limit > 0; }
  bool operator()(const TimerUpsert& effect) const {
    return non_empty(effect.tenant, effect.queue, effect.key, effect.row.partition) &&
           effect.row.transaction_id.empty() == effect.row.recurrence.has_value() && effect.row.valid();
  }
  bool operator()(const TimerAdvance& effect) const {
    return non_empty(effect.tenant, effect.queue, effect.key);
  }
  bool operator()(const TimerDelete& effect) const {
    return non_empty(effect.tenant, effect.queue, effect.key);
  }
  bool operator()(const TimerBackoff& effect) const {
    return non_empty(effect.tenant, effect.queue, effect.key);
  }
  bool operator()(const StreamsQueryUpsert& effect) const {
    return non_empty(effect.tenant, effect.row.name, effect.row.source, effect.row.config_hash);
  }
  bool operator()(const StreamsStatePut& effect) const { return effect.pid.value != 0; }
  bool operator()(const StreamsStateDelete& effect) const { return effect.pid.value != 0; }
  bool operator()(const FlagSet& effect) const { return !effect.name.empty(); }
  bool operator()(const QuotaSet& effect) const { return !effect.tenant.empty(); }
  bool operator()(const EphemeralConfigSet& effect) const { return non_empty(effect.tenant, effect.queue); }
  bool operator()(const EphemeralConfigDelete& effect) const {
    return non_empty(effect.tenant, effect.queue);
  }
  bool operator()(const TopicSet& effect) const { return non_empty(effect.tenant, effect.queue); }
  bool operator()(const SequenceSet& effect) const {
    const bool has_digests = effect.row && !effect.row->digests.empty();
    return non_empty(effect.key.tenant, effect.key.topic) && !(has_digests && effect.key.sender.empty());
  }
  bool operator()(const TransactorSet& effect) const {
    return non_empty(effect.key.tenant, effect.key.transactional_id);
  }
  bool operator()(const StagedInsert& effect) const {
    return non_empty(effect.key.tenant, effect.row.topic) &&
           (effect.key.group.empty() ? effect.row.offsets.empty() : effect.row.appends.empty());
  }
  bool operator()(const BaseSet& effect) const {
    if (!effect.row) return effect.pid.value != 0 && !effect.allocates;
    const store::BaseRow& row = *effect.row;
    return effect.pid.value != 0 && row.start >= 0 && (row.blocks.pid.value != 0) == (row.blocks.records > 0);
  }
  bool operator()(const BlockAppend& effect) const {
    return effect.pid.value != 0 && effect.chain.value != 0 && effect.offset < kOffsetMax;
  }
  bool operator()(const TimeRangeSet& effect) const { return effect.pid.value != 0 && effect.range.valid(); }
  bool operator()(const CountsAdd& effect) const { return non_empty(effect.tenant, effect.queue); }
  bool operator()(const GroupRateSet& effect) const {
    return non_empty(effect.key.tenant, effect.key.queue, effect.key.group);
  }
  bool operator()(const MembershipSet& effect) const {
    return !effect.membership.empty() && effect.data_version > 0;
  }
  bool operator()(const TenantPurge& effect) const {
    return !effect.tenant.empty() && effect.limit > 0 && effect.limit <= kDeleteChunkRowsMax;
  }

 private:
  static bool partitions(const std::vector<Pid>& pids) {
    return !pids.empty() && std::all_of(pids.begin(), pids.end(), [](Pid pid) { return pid.value != 0; });
  }
  static bool non_empty(const auto&... names) { return (!names.empty() && ...); }
};

}  // namespace

bool is_well_formed(const Effect& effect) {
  return std::visit(WellFormedCheck{}, effect);
}

Status validate_entry(const Entry& entry) {
  for (const auto check : {check_spans, check_request_ids, check_numbers})
    if (Status status = check(entry); !status) return status;
  for (std::size_t i = 0; i < entry.effects.size(); ++i)
    if (!is_well_formed(entry.effects[i]))
      return invalid_entry(fmt::format("effect {} of kind {} is malformed", i, kind_of(entry.effects[i])));
  return {};
}

}  // namespace queen::machine
