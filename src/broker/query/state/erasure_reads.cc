#include "broker/query/state/erasure_reads.h"

#include "broker/query/store_scan.h"
#include "machine/model/erasures.h"
#include "machine/model/mirrors.h"
#include "machine/model/sink_keys.h"
#include "replica/membership.h"

namespace queen::broker {

std::string purged_through_flag(std::uint64_t node) {
  return "purged_through/" + std::to_string(node);
}

std::optional<store::ErasureRow> ErasureReads::find(std::string_view tenant, std::string_view queue,
                                                    std::string_view partition) const {
  const auto store_lock = store_.read_lock();
  return machine::find_erasure(store_, tenant, queue, partition);
}

void ErasureReads::each(BytesView prefix,
                        FunctionRef<bool(store::ErasureKey, store::ErasureRow)> visit) const {
  each_row(store_, store::Keyspace::erasures, prefix, [&](BytesView key, BytesView value) {
    return visit(intact(store::kErasures.parse(key)), intact(store::ErasureRow::decode(value)));
  });
}

std::vector<std::string> ErasureReads::queues(store::ErasureStage stage, std::string_view tenant) const {
  std::vector<std::string> names;
  for (std::size_t lookups = 0; names.size() == lookups; ++lookups) {
    const Bytes from =
        names.empty() ? Bytes() : after_name(store::kErasures.prefix(stage, tenant, names.back()));
    const auto store_lock = store_.read_lock();
    store_.scan(store::Keyspace::erasures, store::kErasures.prefix(stage, tenant), from,
                [&](BytesView key, BytesView) {
                  names.push_back(intact(store::kErasures.parse(key)).queue);
                  return false;
                });
  }
  return names;
}

bool ErasureReads::has_other_lake(std::string_view tenant, std::string_view queue,
                                  const std::string& sink) const {
  const auto store_lock = store_.read_lock();
  const auto sinks = machine::sinks_with_lake(store_, tenant, queue);
  return sinks.size() > sinks.count(sink);
}

bool may_lack_erasures(const store::Store& store, std::string_view tenant, std::string_view queue,
                       std::int64_t restored_at) {
  if (const auto flag = store.find(store::Keyspace::flags, store::kFlags.key(machine::kRestoredAtFlag)))
    restored_at =
        std::max(restored_at, store::decode_i64_row(intact(store::decode_bytes_row(*flag))).value_or(0));
  if (restored_at == 0) return false;
  const auto synced = find_row<store::KvRow>(
      store, store::Keyspace::kv, store::kKv.key(tenant, machine::kSinkNamespace, machine::kErasureSyncKey));
  return synced && synced->updated <= restored_at && !machine::sinks_mirroring(store, tenant, queue).empty();
}

bool ErasureReads::may_lack_erasures(std::string_view tenant, std::string_view queue) const {
  const auto store_lock = store_.read_lock();
  return broker::may_lack_erasures(store_, tenant, queue);
}

std::uint64_t ErasureReads::index_in(std::string_view flag) const {
  const auto value = StateReads(store_).flag(flag);
  return value ? static_cast<std::uint64_t>(store::decode_i64_row(*value).value_or(0)) : 0;
}

std::vector<std::uint64_t> ErasureReads::nodes_behind(std::uint64_t index, InCluster in_cluster) const {
  const auto membership = [this] {
    const auto store_lock = store_.read_lock();
    return replica::decode_membership(store_.get(store::Keyspace::meta, store::kMetaMembership).value_or(""));
  }();
  std::vector<std::uint64_t> nodes;
  for (const replica::Member& member :
       membership&& in_cluster == InCluster::yes ? membership->members : std::vector<replica::Member>(1))
    if (index_in(purged_through_flag(member.id.value)) < index) nodes.push_back(member.id.value);
  return nodes;
}

}  // namespace queen::broker
