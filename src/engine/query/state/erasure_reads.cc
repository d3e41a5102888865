#include "query/state/erasure_reads.h"

#include "machine/model/control_entry.h"
#include "machine/model/erasures.h"
#include "machine/model/mirrors.h"
#include "machine/model/sink_keys.h"
#include "machine/model/topic.h"
#include "query/store_scan.h"
#include "replica/membership.h"

namespace queen::query {
namespace {

// Returns the members of the cluster. Outside a cluster, returns one member with the id 0 for this node.
std::vector<replica::Member> members_or_this_node(const store::SharedStore& rows,
                                                  ErasureReads::InCluster in_cluster) {
  auto membership = replica::decode_membership(machine::applied_membership(rows.read()).value_or(""));
  if (membership && in_cluster == ErasureReads::InCluster::yes) return std::move(membership->members);
  return std::vector<replica::Member>(1);
}

}  // namespace

std::string purged_directory_flag(std::uint64_t node) {
  return "purged_directory/" + std::to_string(node);
}

std::string purged_through_flag(std::uint64_t node) {
  return "purged_through/" + std::to_string(node);
}

std::optional<store::ErasureRow> ErasureReads::find(std::string_view tenant, std::string_view queue,
                                                    std::string_view partition) const {
  return machine::find_erasure(store_.read(), tenant, queue, partition);
}

void ErasureReads::each(BytesView prefix,
                        FunctionRef<bool(store::ErasureKey, store::ErasureRow)> visit) const {
  each_row(store_, store::kErasures, prefix, visit);
}

std::vector<std::string> ErasureReads::queues(store::ErasureStage stage, std::string_view tenant) const {
  std::vector<std::string> names;
  const Bytes prefix = store::kErasures.prefix(stage, tenant);
  for (Bytes from; const auto next = store::kErasures.first(store_.read(), prefix, from);) {
    names.push_back(next->queue);
    from = after_name(store::kErasures.prefix(stage, tenant, next->queue));
  }
  return names;
}

bool ErasureReads::has_other_lake(std::string_view tenant, std::string_view queue,
                                  const std::string& sink) const {
  const auto view = store_.read();
  const auto sinks = machine::sinks_with_lake(view, tenant, queue);
  return sinks.size() > sinks.count(sink);
}

std::optional<std::int64_t> ErasureReads::keys_elsewhere_before(std::string_view tenant,
                                                                std::string_view queue,
                                                                std::string_view partition) const {
  const auto view = store_.read();
  const store::Queue* present = view->find_queue(tenant, queue);
  if (present == nullptr || !present->row) return INT64_MAX;

  const auto topic = store::kTopics.get(view, {tenant, queue});
  if (!topic || topic->keyed) return present->row->created_at;
  const auto number = machine::partition_number(partition);
  return number && *number < topic->partitions ? std::nullopt : std::optional<std::int64_t>(INT64_MAX);
}

bool may_lack_erasures(const store::View& view, std::string_view tenant, std::string_view queue,
                       std::int64_t restored_at) {
  if (const auto flag = store::kFlags.get(view, machine::kRestoredAtFlag))
    restored_at = std::max(restored_at, store::decode_i64_row(*flag).value_or(0));
  if (restored_at == 0) return false;

  const auto synced = store::kKv.get(view, {tenant, machine::kSinkNamespace, machine::kErasureSyncKey});
  return synced && synced->updated <= restored_at && !machine::sinks_mirroring(view, tenant, queue).empty();
}

bool ErasureReads::may_lack_erasures(std::string_view tenant, std::string_view queue) const {
  return query::may_lack_erasures(store_.read(), tenant, queue);
}

bool ErasureReads::has_derived_messages(std::string_view tenant, std::string_view queue) const {
  const auto synced = machine::sink_row(store_.read(), tenant, machine::kErasureSyncKey);
  if (!synced) return false;

  bool found = false;
  const Bytes prefix = store::kKv.prefix(tenant, machine::kSinkNamespace) + machine::derived_prefix(queue);
  each_row(store_, store::kKv, prefix, [&](const store::KvRow& row) {
    found = row.updated > synced->updated;
    return !found;
  });
  return found;
}

std::uint64_t ErasureReads::index_in(std::string_view flag) const {
  const auto value = StateReads(store_).flag(flag);
  return value ? static_cast<std::uint64_t>(store::decode_i64_row(*value).value_or(0)) : 0;
}

std::vector<std::uint64_t> ErasureReads::nodes_behind(std::uint64_t index, InCluster in_cluster) const {
  std::vector<std::uint64_t> nodes;
  for (const replica::Member& member : members_or_this_node(store_, in_cluster)) {
    // Each node reports the log index through which it has removed erased data, and from which data
    // directory. A node that was emptied, or has left and returned, has a new directory, for which its old
    // report does not count. The node updates the index before the directory, so reading the directory first
    // never pairs the new directory with the old index.
    const std::uint64_t node = member.id.value;
    const std::uint64_t reported_directory = index_in(purged_directory_flag(node));
    const bool directory_changed = reported_directory != 0 && reported_directory != member.directory_id;
    if (directory_changed || index_in(purged_through_flag(node)) < index) nodes.push_back(node);
  }
  return nodes;
}

}  // namespace queen::query
