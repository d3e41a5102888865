// Plans the purge of a tenant. It keeps no progress: each step removes the first kind of row that remains.
#include "machine/model/tenant_rows.h"
#include "machine/plan/cycle.h"

namespace queen::machine::detail {
namespace {

class PurgeStep {
 public:
  PurgeStep(Cycle& cycle, const Command& command) : cycle_(cycle), command_(command) {}

  // Timers go before queues, because a timer that fires creates its queue. So does the KV, because the
  // registrations of sinks would make a deleted queue leave tombstones.
  TenantPurgeOutcome run() {
    out_.found = tenant_has_rows(cycle_.view, tenant());
    if (delete_timers() || delete_kv() || delete_declarations() || delete_queue()) return out_;
    // Garbage rows name no tenant, so all of them have to go.
    if (plan_garbage(cycle_).more) return out_;
    for (const store::QuotaKind kind : kQuotaKinds) plan_quota(cycle_, {kind, tenant(), std::nullopt});
    // Also emitted if it has no row to remove, for the metrics history.
    cycle_.emit(TenantPurge{tenant(), kDeleteChunkRowsMax});
    out_.done = !tenant_has_rows(cycle_.view, tenant());
    return out_;
  }

 private:
  const std::string& tenant() const { return command_.tenant; }

  // Calls `remove` with the tenant's first keys, parsed. Returns false if it has none.
  bool remove_first(Keyspace keyspace, std::size_t limit, auto parse, auto remove) {
    const std::vector<Bytes> keys = tenant_keys(cycle_.view, keyspace, tenant(), limit);
    for (const Bytes& key : keys) {
      const auto name = parse(key);
      INVARIANT(name.has_value(), "a key of {} is damaged", store::name_of(keyspace));
      remove(*name);
    }
    return !keys.empty();
  }

  bool delete_timers() {
    return remove_first(Keyspace::timers, kDeleteChunkRowsMax, store::parse_timer_key,
                        [this](const store::TimerKey& name) {
                          cycle_.emit(TimerDelete{name.tenant, name.queue, name.timer});
                        });
  }
  bool delete_kv() {
    return remove_first(
        Keyspace::kv, kDeleteChunkRowsMax, store::parse_kv_key,
        [this](const store::KvKey& name) { cycle_.emit(KvDelete{name.tenant, name.ns, name.key}); });
  }
  bool delete_declarations() {
    return remove_first(
        Keyspace::eph_config, kDeleteChunkRowsMax, store::parse_eph_config_key,
        [this](const store::QueueKey& name) { cycle_.emit(EphemeralConfigDelete{name.tenant, name.queue}); });
  }
  bool delete_queue() {
    return remove_first(Keyspace::queues, 1, store::parse_queue_key, [this](const store::QueueKey& name) {
      // A step of a queue's deletion takes no more than these.
      const auto pids = partitions_of(cycle_.view, name.tenant, name.queue, 0, ~0ULL, kDeleteChunkRowsMax);
      plan_queue_delete(cycle_, command_, {name.queue, 0});
      for (const Pid pid : pids)
        if (!cycle_.view.get(Keyspace::partitions, store::partition_key(pid))) ++out_.partitions;
    });
  }

  Cycle& cycle_;
  const Command& command_;
  TenantPurgeOutcome out_;
};

}  // namespace

TenantPurgeOutcome plan_tenant_purge(Cycle& cycle, const Command& command, const TenantPurgeCommand& body) {
  if (!body.dry_run) return PurgeStep(cycle, command).run();
  const bool found = tenant_has_rows(cycle.view, command.tenant);
  return {.found = found, .done = !found};
}

}  // namespace queen::machine::detail
