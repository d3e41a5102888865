#include "query/state/offset_reads.h"

#include "machine/model/system_namespaces.h"
#include "query/store_scan.h"

namespace queen::query {

OffsetReads::Committed OffsetReads::committed(std::string_view group, std::string_view topic,
                                              std::int32_t partition) const {
  const auto view = store_.read();
  const auto pid = store::pid_of(view, tenant_, topic, std::to_string(partition));
  auto cursor = pid ? store::cursor_of(view, *pid, group) : std::nullopt;
  return cursor ? Committed{cursor->committed + 1, std::move(cursor->metadata)} : Committed{};
}

std::optional<store::GroupKind> OffsetReads::kind(std::string_view group, std::string_view topic) const {
  const auto view = store_.read();
  const store::Group* found = store::group_of(view, tenant_, topic, group);
  if (found == nullptr || !found->row) return std::nullopt;
  return found->row->kind;
}

OffsetReads::DeliveryOptions OffsetReads::delivery_options(std::string_view topic) const {
  const auto view = store_.read();
  const store::Queue* queue = view->find_queue(tenant_, topic);
  if (queue == nullptr || !queue->row) return {};
  return {std::max(queue->row->lease_time, 1), queue->row->max_deliveries};
}

std::optional<std::string> OffsetReads::config(std::string_view key) const {
  auto row = store::kKv.get(store_.read(), {tenant_, machine::kGroupConfigNamespace, key});
  return row ? std::optional(std::move(row->value)) : std::nullopt;
}

OffsetReads::Groups OffsetReads::groups() const {
  Groups out;
  each_row(store_, store::kGroups, store::kGroups.prefix(tenant_),
           [&](store::GroupKey names, const store::GroupRow& row) {
             if (row.kind == store::GroupKind::queen) return;
             Group& group = out[names.group];
             if (row.kind == store::GroupKind::kafka) group.kind = row.kind;
             group.topics.push_back(std::move(names.queue));
           });
  return out;
}

}  // namespace queen::query
