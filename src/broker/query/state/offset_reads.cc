#include "broker/query/state/offset_reads.h"

#include "broker/query/store_scan.h"

namespace queen::broker {

OffsetReads::Committed OffsetReads::committed(std::string_view group, std::string_view topic,
                                              std::int32_t partition) const {
  const auto store_lock = store_.read_lock();
  const auto pid = store::pid_of(store_, tenant_, topic, std::to_string(partition));
  auto cursor = pid ? store::cursor_of(store_, *pid, group) : std::nullopt;
  return cursor ? Committed{cursor->committed + 1, std::move(cursor->metadata)} : Committed{};
}

std::optional<store::GroupKind> OffsetReads::kind(std::string_view group, std::string_view topic) const {
  const auto store_lock = store_.read_lock();
  const store::Group* found = store::group_of(store_, tenant_, topic, group);
  if (found == nullptr) return std::nullopt;
  return found->row ? found->row->kind : store::GroupKind::queen;
}

std::int32_t OffsetReads::lease_seconds(std::string_view topic) const {
  const auto store_lock = store_.read_lock();
  const store::Queue* queue = store_.find_queue(tenant_, topic);
  return queue != nullptr && queue->row ? std::max(queue->row->lease_time, 1) : 1;
}

std::optional<std::string> OffsetReads::config(std::string_view key) const {
  const auto store_lock = store_.read_lock();
  auto row = find_row<store::KvRow>(store_, store::Keyspace::kv,
                                    store::kKv.key(tenant_, kGroupConfigNamespace, key));
  return row ? std::optional(std::move(row->value)) : std::nullopt;
}

OffsetReads::Groups OffsetReads::groups() const {
  Groups out;
  each_row(store_, store::Keyspace::groups, store::kGroups.prefix(tenant_),
           [&](BytesView key, BytesView row) {
             const store::GroupKind registered_as = decode_row<store::GroupRow>(row).kind;
             if (registered_as == store::GroupKind::queen) return true;
             auto names = intact(store::kGroups.parse(key));
             Group& group = out[names.group];
             if (registered_as == store::GroupKind::kafka) group.kind = registered_as;
             group.topics.push_back(std::move(names.queue));
             return true;
           });
  return out;
}

}  // namespace queen::broker
