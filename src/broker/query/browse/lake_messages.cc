// The parts of MessageReads that look beyond the log.
#include "broker/history/history.h"
#include "broker/query/browse/message_reads.h"

namespace queen::broker {

// Statuses follow from offsets, so only the messages that can be on the page are read.
RequestResult<void> MessageReads::collect_history(const PartitionHistory& partition,
                                                  const MessageQuery& query, Newest& newest) {
  const History& history = *reads_.history();
  const auto first = wait_for_lake(history.find(partition, query.from_us));
  const auto end = first ? wait_for_lake(history.find(partition, query.to_us)) : first;
  if (!end) return end.error();
  const OffsetRange all{static_cast<std::int64_t>(first->offset), static_cast<std::int64_t>(end->offset) - 1};
  const MessageStatuses statuses(store_, clock_, partition.pid, all.first, all.last);
  const OffsetRanges ranges = query.status ? statuses.candidates(*query.status) : OffsetRanges{all};
  OffsetRanges wanted;  // newest first
  std::size_t left = query.offset + query.limit;
  for (auto range = ranges.rbegin(); range != ranges.rend(); ++range) {
    OffsetRange part{std::min(range->last, all.last) + 1, std::min(range->last, all.last)};
    for (; left > 0 && part.first > std::max(range->first, all.first); --part.first)
      left -= !query.status || statuses.of(part.first - 1) == query.status ? 1 : 0;
    wanted.push_back(part);
  }
  for (OffsetRange part : wanted) {
    while (part.first <= part.last) {
      const auto found = wait_for_lake(history.read(
          partition.only(static_cast<std::uint64_t>(part.first), static_cast<std::uint64_t>(part.last))));
      if (!found) return found.error();
      add_history(partition, found->read.messages, query, newest);
      part.first = static_cast<std::int64_t>(found->start + found->read.messages.size());
    }
  }
  return {};
}

RequestResult<void> MessageReads::collect_lake(const PartitionHistory& latest, const MessageQuery& query,
                                               Newest& newest) {
  const TimeSpan times{std::max({query.from_us, newest.oldest_wanted(), std::int64_t{0}}),
                       std::min(query.to_us - 1, latest.newest_us)};
  if (times.empty()) return {};
  if (query.partition) return collect_history(latest, query, newest);
  const auto visit = [&](std::string_view name, std::span<const Message> messages) {
    if (const auto partition = reads_.history()->of(latest.tenant, latest.queue, name))
      add_history(*partition, messages, query, newest);
    return newest.oldest_wanted();
  };
  return wait_for_lake(reads_.history()->visit_newest(latest, times, visit));
}

void MessageReads::add_history(const PartitionHistory& partition, std::span<const Message> messages,
                               const MessageQuery& query, Newest& newest) const {
  std::optional<MessageStatuses> statuses;
  if (query.status) statuses.emplace(store_, clock_, partition.pid, 0, partition.row.log_start);
  for (auto message = messages.rbegin(); message != messages.rend(); ++message) {
    const auto offset = static_cast<std::int64_t>(message->offset);
    if (offset >= partition.row.log_start || !partition.range.times.contains(message->ts_us)) continue;
    if (statuses && statuses->of(offset) != query.status) continue;
    if (!newest.add(
            {message->ts_us, offset, partition.pid, 0, query.status.value_or(MessageStatus::pending)}))
      return;
  }
}

// The lake has no index of transaction ids, so this reads the partition's history from its start.
RequestResult<std::optional<MessageReads::Location>> MessageReads::locate_in_lake(
    Pid pid, std::string_view transaction_id, std::int64_t deadline_mono_us) {
  for (auto partition = reads_.history_of(pid); partition && partition->range.from < partition->range.end;) {
    if (clock_.mono_us() >= deadline_mono_us)
      return RequestError{ErrorCode::timeout, "timed out searching the partition's history; use a search"};
    const auto found = wait_for_lake(reads_.history()->read(*partition));
    if (!found) return found.error();
    for (const Message& message : found->read.messages)
      if (message.transaction_id == transaction_id)
        return std::optional(Location{message.ts_us, static_cast<std::int64_t>(message.offset), pid});
    partition->range.from = found->start + found->read.messages.size();
  }
  return std::optional<Location>();
}

}  // namespace queen::broker
