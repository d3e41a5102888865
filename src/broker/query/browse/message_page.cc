// Fills a page of messages with payloads from the log and statuses from the cursors.
#include <algorithm>

#include "broker/query/browse/message_reads.h"
#include "broker/query/store_scan.h"

namespace queen::broker {

using store::Keyspace;

std::optional<MessageReads::Partition> MessageReads::partition_of(const std::string& tenant, Pid pid) const {
  const auto store_lock = store_.read_lock();
  const auto bytes = store_.get(Keyspace::partitions, store::partition_key(pid));
  if (!bytes) return std::nullopt;
  auto row = decode_row<store::PartitionRow>(*bytes);
  if (row.tenant != tenant) return std::nullopt;
  const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, row.queue).value;
  return Partition{pid, queue_id, std::move(row)};
}

MessageView MessageReads::view_of(const Partition& partition, std::shared_ptr<const QueueInfo> queue,
                                  const Location& location, const MessageStatuses& statuses) const {
  MessageView out;
  out.queue = std::move(queue);
  out.partition = partition.row.partition;
  out.partition_id = partition.row.uuid;
  out.offset = static_cast<std::uint64_t>(location.offset);
  out.append_base = out.offset - location.in_append;
  out.created_at = location.timestamp;
  out.status = statuses.of(location.offset);
  out.queue_status = statuses.in_queue_mode(location.offset);
  for (const CursorState& cursor : statuses.cursors()) {
    if (cursor.queue_mode()) continue;
    ++out.groups;
    out.consumed_by += cursor.committed >= location.offset ? 1 : 0;
  }
  return out;
}

// A message that cannot be read is left without an id, and one whose key is missing without a payload.
void MessageReads::read_into(const Partition& partition, const std::vector<MessageView*>& ascending,
                             std::uint64_t& payload_left) {
  std::size_t next = 0;
  while (next < ascending.size()) {
    std::size_t end = next + 1;
    while (end < ascending.size() && ascending[end]->offset == ascending[end - 1]->offset + 1) ++end;
    const auto read = reads_.read_batch(partition.pid, partition.queue_id, ascending[next]->offset,
                                        ascending[end - 1]->offset);
    // Skip an unreadable first message.
    if (read.messages.empty()) ++next;
    for (const Message& message : read.messages) {
      while (next < end && ascending[next]->offset < message.offset) ++next;
      if (next == end) break;
      MessageView& view = *ascending[next++];
      view.id = message.id;
      view.transaction_id = message.transaction_id;
      view.trace_id = message.trace_id;
      if (message.producer_sub) view.producer_sub = std::string(*message.producer_sub);
      view.encrypted = message.encrypted;
      view.null_payload = message.null_payload;
      auto payload = message.encrypted ? reads_.decryptor().decrypt(partition.row.tenant, message.payload)
                                       : Bytes(message.payload);
      view.payload_available = payload && payload->size() <= payload_left;
      if (!view.payload_available) continue;
      payload_left -= payload->size();
      view.payload = *std::move(payload);
    }
  }
}

void MessageReads::fill_page(const std::string& tenant, const Queues& queues, const MessageQuery& query,
                             const std::vector<Location>& locations, Readers& readers,
                             std::vector<MessageView>& page) {
  page.resize(locations.size());
  std::map<std::uint64_t, std::vector<std::size_t>> by_partition;  // newest first
  for (std::size_t i = 0; i < locations.size(); ++i) by_partition[locations[i].pid.value].push_back(i);
  std::uint64_t payload_left = query.payload_bytes_max;
  for (auto& [number, newest_first] : by_partition) {
    const auto partition = partition_of(tenant, Pid{number});
    const auto queue = partition ? queues.find(partition->row.queue) : queues.end();
    if (queue == queues.end()) continue;
    const std::int64_t first = locations[newest_first.back()].offset;
    const MessageStatuses statuses(store_, clock_, partition->pid, first,
                                   locations[newest_first.front()].offset);
    for (const CursorState& cursor : statuses.cursors()) readers.add(cursor.group);
    std::vector<MessageView*> ascending;
    for (auto at = newest_first.rbegin(); at != newest_first.rend(); ++at) {
      page[*at] = view_of(*partition, queue->second, locations[*at], statuses);
      // Report the status that matched the filter, even if it has changed since.
      if (query.status) page[*at].status = locations[*at].status;
      if (page[*at].status == MessageStatus::processing) page[*at].lease_expires_at = statuses.leased_until();
      ascending.push_back(&page[*at]);
    }
    read_into(*partition, ascending, payload_left);
    // Drop messages that were deleted meanwhile, but keep corrupt ones.
    const auto later = partition_of(tenant, partition->pid);
    for (MessageView* view : ascending) {
      const bool retained = later && static_cast<std::int64_t>(view->offset) >= later->row.log_start;
      if (!retained && !view->id) view->queue = nullptr;
    }
  }
  std::erase_if(page, [](const MessageView& view) { return view.queue == nullptr; });
}

}  // namespace queen::broker
