// A page is selected from the append rows and the log index, and only then filled with payloads and statuses.
#include "broker/query/browse/message_reads.h"

#include <algorithm>
#include <future>

#include "broker/query/partition_lookup.h"
#include "broker/query/store_scan.h"

namespace queen::broker {
namespace {

constexpr std::size_t kAppendsPerStep = 32;

bool label_is(const std::optional<std::string>& label, const std::optional<std::string>& wanted) {
  return !wanted || (label && *label == *wanted);
}

constexpr std::size_t kAppendRowsPerStep = 256;
constexpr std::size_t kDetailLookupBatch = 64;

void copy_metadata(const Message& message, MessageView& view) {
  view.id = message.id;
  view.transaction_id = message.transaction_id;
  view.trace_id = message.trace_id;
  if (message.producer_sub) view.producer_sub = std::string(*message.producer_sub);
  view.encrypted = message.encrypted;
  view.null_payload = message.null_payload;
}

std::optional<std::size_t> find_hash(BytesView hashes, const Hash128& hash) {
  for (std::size_t at = 0; at + 16 <= hashes.size(); at += 16)
    if (hashes.substr(at, 16) == hash.view()) return at / 16;
  return std::nullopt;
}

bool in_ranges(const OffsetRanges& coalesced, std::int64_t offset) {
  const auto found = std::partition_point(coalesced.begin(), coalesced.end(),
                                          [&](OffsetRange range) { return range.last < offset; });
  return found != coalesced.end() && found->first <= offset;
}

}  // namespace

bool MessageReads::Location::newer_than(const Location& other) const {
  if (timestamp != other.timestamp) return timestamp > other.timestamp;
  if (offset != other.offset) return offset > other.offset;
  return pid > other.pid;
}

void MessageReads::Readers::add(std::string group) {
  if (group == machine::kQueueMode)
    queue_mode = true;
  else
    named.insert(std::move(group));
}

MessageReads::Queues MessageReads::queues_of(const std::string& tenant, const MessageQuery& query) const {
  Queues out;
  const auto take = [&](const std::string& name, store::QueueRow row) {
    if (!label_is(row.namespace_name, query.namespace_name) || !label_is(row.task, query.task)) return;
    out[name] = std::make_shared<const QueueInfo>(QueueInfo{name, std::move(row)});
  };
  if (query.queue) {
    if (auto row = store::kQueues.get(store_.read(), {tenant, *query.queue}))
      take(*query.queue, *std::move(row));
    return out;
  }
  each_queue(store_, tenant,
             [&](const store::QueueKey& key, store::QueueRow row) { take(key.queue, std::move(row)); });
  return out;
}

void MessageReads::add_registered(const std::string& tenant, const std::string& queue,
                                  Readers& readers) const {
  each_group(store_, tenant, queue, [&](const store::GroupKey& key) { readers.add(key.group); });
}

Result<bool> MessageReads::collect_range(const Partition& partition, const MessageQuery& query,
                                         OffsetRange wanted, const MessageStatuses* statuses,
                                         Newest& newest) {
  std::int64_t offset = wanted.last;
  while (offset >= wanted.first) {
    const auto spans =
        appends_.down_from(partition.pid, partition.queue_id, offset, wanted.first, kAppendsPerStep);
    if (!spans) return spans.error();
    if (spans->empty()) return true;
    for (const AppendSpan& span : *spans) {
      if (span.created_at < query.from_us) return false;
      const std::int64_t last = std::min(span.end, wanted.last);
      for (std::int64_t at = last; at >= std::max(span.base, wanted.first); --at) {
        if (statuses != nullptr && statuses->of(at) != query.status) continue;
        const Location location{span.created_at, at, partition.pid,
                                static_cast<std::uint32_t>(at - span.base),
                                query.status.value_or(MessageStatus::pending)};
        if (!newest.add(location)) return false;
      }
    }
    offset = spans->back().base - 1;
  }
  return true;
}

Result<bool> MessageReads::collect(const Partition& partition, const MessageQuery& query, Newest& newest) {
  const store::Partition& row = partition.row;
  OffsetRange wanted{row.log_start, row.last_offset};
  if (row.last_created_at >= query.to_us) {
    const auto end = appends_.first_at_or_after(partition.pid, partition.queue_id, row.log_start,
                                                row.last_offset + 1, query.to_us);
    if (!end) return end.error();
    wanted.last = *end - 1;
  }
  if (!query.status) return collect_range(partition, query, wanted, nullptr, newest);
  const MessageStatuses statuses(store_, clock_, partition.pid, wanted.first, wanted.last);
  const OffsetRanges ranges = statuses.candidates(*query.status);
  for (auto range = ranges.rbegin(); range != ranges.rend(); ++range) {
    const OffsetRange part{std::max(range->first, wanted.first), std::min(range->last, wanted.last)};
    const auto more = collect_range(partition, query, part, &statuses, newest);
    if (!more || !*more) return more;
  }
  return true;
}

Status MessageReads::collect_queue(const std::string& tenant, const MessageQuery& query,
                                   const std::string& queue, Newest& newest, std::optional<Pid>& latest) {
  const std::uint64_t queue_id = qlog::Layout::queue_id(tenant, queue).value;
  std::vector<Partition> found;
  std::int64_t latest_us = 0;
  const auto take = [&](const store::View& view, Pid pid, const store::Partition& row) {
    const std::int64_t boundary_us = row.oldest_live_at.value_or(row.last_created_at);
    if (boundary_us > latest_us && store::first_readable(view, row) < row.log_start)
      std::tie(latest, latest_us) = std::pair(pid, boundary_us);
    const bool some = row.log_start <= row.last_offset && row.last_created_at >= query.from_us;
    if (some && row.last_created_at >= newest.oldest_wanted()) found.push_back({pid, queue_id, row});
    return true;
  };
  const auto collect_found = [&]() -> Status {
    for (const Partition& partition : found)
      if (const auto read = collect(partition, query, newest); !read) return read.error();
    found.clear();
    return {};
  };
  if (query.partition) {
    {
      const auto view = store_.read();
      if (const auto pid = store::pid_of(view, tenant, queue, *query.partition))
        take(view, *pid, *view->partition(*pid));
    }
    return collect_found();
  }
  PartitionScan scan(store_, tenant, queue);
  bool more = true;
  while (more) {
    more = scan.step(take);
    if (Status status = collect_found(); !status) return status;
  }
  return {};
}

RequestResult<MessagesView> MessageReads::messages(const std::string& tenant, const MessageQuery& query) {
  MessagesView out;
  Readers readers;
  Newest newest(query.offset + query.limit);
  const Queues queues = queues_of(tenant, query);
  std::vector<std::optional<Pid>> histories;
  for (const auto& [name, facts] : queues) {
    add_registered(tenant, name, readers);
    if (Status status = collect_queue(tenant, query, name, newest, histories.emplace_back()); !status)
      return RequestError{ErrorCode::internal, status.error().what};
  }
  // The lakes come last, since the logs usually fill the page.
  for (const std::optional<Pid>& pid : histories)
    if (const auto latest = pid ? reads_.history_of(*pid) : std::nullopt)
      if (const auto added = collect_lake(*latest, query, newest); !added) return added.error();
  const auto filled = fill_page(tenant, queues, query, newest.page(query.offset), readers, out.messages);
  if (!filled) return filled.error();
  out.mode = readers.mode();
  return out;
}

std::optional<MessageReads::NamedPartition> MessageReads::partition_of(const std::string& tenant,
                                                                       Pid pid) const {
  const auto view = store_.read();
  const store::Queue* queue = queue_of_partition(view, pid);
  if (queue == nullptr || queue->tenant != tenant) return std::nullopt;
  return NamedPartition{
      {pid, queue->hash, *view->partition(pid)}, tenant, queue->name, std::string(view->partition_name(pid))};
}

MessageView MessageReads::view_of(const NamedPartition& partition, std::shared_ptr<const QueueInfo> queue,
                                  const Location& location, const MessageStatuses& statuses) const {
  MessageView out;
  out.queue = std::move(queue);
  out.partition = partition.name;
  out.partition_id = partition.row.uuid;
  out.offset = static_cast<std::uint64_t>(location.offset);
  out.append_base = out.offset - location.in_append;
  out.created_at = location.timestamp;
  out.status = statuses.of(location.offset);
  out.queue_status = statuses.in_queue_mode(location.offset);
  for (const CursorState& cursor : statuses.cursors()) {
    if (cursor.queue_mode()) continue;
    ++out.groups;
    out.consumed_by += statuses.consumed(cursor, location.offset) ? 1 : 0;
  }
  return out;
}

// A message that cannot be read is left without an id, and one whose key is missing without a payload.
RequestResult<void> MessageReads::read_into(const NamedPartition& partition,
                                            const std::vector<MessageView*>& ascending,
                                            std::uint64_t& payload_left) {
  std::size_t next = 0;
  while (next < ascending.size()) {
    std::size_t end = next + 1;
    while (end < ascending.size() && ascending[end]->offset == ascending[end - 1]->offset + 1) ++end;
    const std::uint64_t first = ascending[next]->offset, last = ascending[end - 1]->offset;
    const auto history = reads_.history_of(partition.pid);
    const bool in_lake = history && first < history->range.end;
    const auto found = in_lake
                           ? wait_for_lake(reads_.history()->read(history->only(first, last)))
                           : RequestResult<LakeMessages>(LakeMessages{
                                 first, reads_.read_batch(partition.pid, partition.queue_id, first, last)});
    if (!found) return found.error();
    const Messages& read = found->read;
    // Skip an unreadable first message.
    if (read.messages.empty()) ++next;
    for (const Message& message : read.messages) {
      while (next < end && ascending[next]->offset < message.offset) ++next;
      if (next == end) break;
      MessageView& view = *ascending[next++];
      copy_metadata(message, view);
      auto payload = message.encrypted && !in_lake
                         ? reads_.decryptor().decrypt(partition.tenant, message.payload)
                         : Bytes(message.payload);
      view.payload_available = payload && payload->size() <= payload_left;
      if (!view.payload_available) continue;
      payload_left -= payload->size();
      view.payload = *std::move(payload);
    }
  }
  return {};
}

RequestResult<void> MessageReads::fill_page(const std::string& tenant, const Queues& queues,
                                            const MessageQuery& query, const std::vector<Location>& locations,
                                            Readers& readers, std::vector<MessageView>& page) {
  page.resize(locations.size());
  std::map<std::uint64_t, std::vector<std::size_t>> by_partition;  // newest first
  for (std::size_t i = 0; i < locations.size(); ++i) by_partition[locations[i].pid.value].push_back(i);
  std::uint64_t payload_left = query.payload_bytes_max;
  for (auto& [number, newest_first] : by_partition) {
    const auto partition = partition_of(tenant, Pid{number});
    const auto queue = partition ? queues.find(partition->queue) : queues.end();
    if (queue == queues.end()) continue;
    const std::int64_t first = locations[newest_first.back()].offset;
    const MessageStatuses statuses(store_, clock_, partition->pid, first,
                                   locations[newest_first.front()].offset);
    for (const CursorState& cursor : statuses.cursors()) readers.add(cursor.group.str());
    std::vector<MessageView*> ascending;
    for (auto at = newest_first.rbegin(); at != newest_first.rend(); ++at) {
      page[*at] = view_of(*partition, queue->second, locations[*at], statuses);
      // Report the status that matched the filter, even if it has changed since.
      if (query.status) page[*at].status = locations[*at].status;
      if (page[*at].status == MessageStatus::processing)
        page[*at].lease_expires_at = statuses.leased_until(locations[*at].offset);
      ascending.push_back(&page[*at]);
    }
    if (auto read = read_into(*partition, ascending, payload_left); !read) return read;
    // Drop messages that were deleted meanwhile, but keep corrupt ones.
    const auto later = partition_of(tenant, partition->pid);
    for (MessageView* view : ascending) {
      const bool retained = later && static_cast<std::int64_t>(view->offset) >= later->row.log_start;
      if (!retained && !view->id) view->queue = nullptr;
    }
  }
  std::erase_if(page, [](const MessageView& view) { return view.queue == nullptr; });
  return {};
}

RequestResult<SearchPage> MessageReads::search(const SearchQuery& query) {
  MessageQuery named;
  named.queue = query.queue;
  const Queues queues = queues_of(query.tenant, named);
  std::optional<NamedPartition> partition;
  std::optional<MessageStatuses> statuses;
  const auto describe = [&](Pid pid, const Message& message) -> std::optional<MessageView> {
    const auto offset = static_cast<std::int64_t>(message.offset);
    if (!partition || partition->pid != pid) {
      partition = partition_of(query.tenant, pid);
      if (partition) statuses.emplace(store_, clock_, pid, offset, partition->row.last_offset);
    }
    if (!partition || queues.empty()) return std::nullopt;
    const auto append = reads_.locate_append(pid, partition->queue_id, message.offset);
    const auto number = static_cast<std::uint32_t>(append ? message.offset - append->base_offset : 0);
    MessageView view =
        view_of(*partition, queues.begin()->second, {message.ts_us, offset, pid, number}, *statuses);
    copy_metadata(message, view);
    view.payload = message.payload;
    view.payload_available = true;
    if (view.status == MessageStatus::processing) view.lease_expires_at = statuses->leased_until(offset);
    return view;
  };
  // Searches can keep a core busy for minutes, so they share one thread that yields to the write path. An
  // admin thread cannot do that: it holds the store lock for longer, and could not raise its priority again.
  std::packaged_task<RequestResult<SearchPage>()> step([&] {
    run_in_background();
    return MessageSearch(reads_, logs_, clock_, query, describe).run();
  });
  auto page = step.get_future();
  const bool may_wait = !queues.empty() && queues.begin()->second->row.read_beyond_retention;
  (may_wait ? lake_searchers_ : searcher_).post(std::move(step));
  return page.get();
}

std::optional<MessageReads::NamedPartition> MessageReads::resolve_partition(const std::string& tenant,
                                                                            std::string_view text) const {
  const auto pid = find_partition(store_, tenant, text);
  return pid ? partition_of(tenant, *pid) : std::nullopt;
}

std::optional<std::int64_t> MessageReads::offset_in_rows(const Partition& partition,
                                                         const Hash128& hash) const {
  // Rows below log_start remain only for deduplication.
  for (std::int64_t next = partition.row.log_start;;) {
    const auto view = store_.read();
    for (std::size_t i = 0; i < kAppendRowsPerStep; ++i) {
      const auto append = view->next_append(partition.pid, next);
      if (!append) return std::nullopt;
      if (const auto number = find_hash(append->hashes, hash))
        return append->base + static_cast<std::int64_t>(*number);
      next = append->end + 1;
    }
  }
}

RequestResult<std::optional<std::int64_t>> MessageReads::offset_of(const NamedPartition& partition,
                                                                   const Hash128& hash,
                                                                   std::int64_t deadline_mono_us) {
  if (const auto found = offset_in_rows(partition, hash)) return found;
  // Rows may have been evicted since the partition was read.
  const auto now = partition_of(partition.tenant, partition.pid);
  if (!now) return std::optional<std::int64_t>();
  const LogId log = logs_.layout().of_partition(LogId{partition.queue_id}, partition.pid);
  std::int64_t next = now->row.log_start;
  while (next < now->row.rows_start) {
    if (clock_.mono_us() >= deadline_mono_us)
      return RequestError{ErrorCode::timeout, "timed out searching the partition's log"};
    const auto locations =
        logs_.locate(log, partition.pid, static_cast<std::uint64_t>(next), kDetailLookupBatch);
    if (!locations) return RequestError{ErrorCode::internal, locations.error().what};
    if (locations->empty()) break;
    for (const qlog::AppendInfo& location : *locations) {
      const auto read = logs_.hashes_at(log, partition.pid, location.base_offset);
      if (!read && read.error().code != Errc::corrupt)
        return RequestError{ErrorCode::internal, read.error().what};
      // A damaged record hides its own messages only.
      if (!read || !*read) continue;
      if (const auto number = find_hash((*read)->hashes, hash))
        return std::optional(static_cast<std::int64_t>(location.base_offset + *number));
    }
    next = static_cast<std::int64_t>(locations->back().end);
  }
  return std::optional<std::int64_t>();
}

RequestResult<std::optional<MessageReads::Location>> MessageReads::locate(const NamedPartition& partition,
                                                                          std::string_view transaction_id,
                                                                          std::int64_t deadline_mono_us) {
  const auto offset = offset_of(partition, xxh3_128(transaction_id), deadline_mono_us);
  if (!offset) return offset.error();
  if (!*offset) return locate_in_lake(partition.pid, transaction_id, deadline_mono_us);
  const auto spans = appends_.down_from(partition.pid, partition.queue_id, **offset, **offset, 1);
  if (!spans) return RequestError{ErrorCode::internal, spans.error().what};
  if (spans->empty()) return std::optional<Location>();
  const auto number = static_cast<std::uint32_t>(**offset - spans->front().base);
  return std::optional(Location{spans->front().created_at, **offset, partition.pid, number});
}

void MessageReads::add_failures(const std::string& tenant, const NamedPartition& partition,
                                const MessageStatuses& statuses, MessageDetail& out) const {
  const auto offset = static_cast<std::int64_t>(out.message.offset);
  if (statuses.of(offset) != MessageStatus::dead_letter) {
    const auto view = store_.read();
    const std::int64_t now_us = lease_now_us(view, clock_);
    return view->each_cursor(partition.pid, [&](const store::Group&, const store::CursorRow& cursor) {
      const Attempts attempts = attempts_at(cursor, partition.row, offset, now_us);
      const std::uint32_t retries = attempts.failures + attempts.expired_leases;
      if (attempts.last_error && (!out.error || retries > out.retry_count)) out.error = attempts.last_error;
      out.retry_count = std::max(out.retry_count, retries);
      return true;
    });
  }
  std::int64_t latest = -1;
  const auto visit = [&](const store::View& view, const store::DlqByPosKey& at,
                         const std::vector<Uuid>& ids) {
    if (at.offset != offset) return;
    for (const Uuid& id : ids) {
      auto dead_letter = store::kDlq.get(view, {tenant, partition.queue, id});
      if (!dead_letter || dead_letter->failed_at <= latest) continue;
      latest = dead_letter->failed_at;
      out.error = std::move(dead_letter->error);
      out.retry_count = dead_letter->retry_count;
    }
  };
  each_row(store_, store::kDlqByPos, store::kDlqByPos.prefix(partition.pid), visit);
}

RequestResult<std::optional<MessageDetail>> MessageReads::message(const std::string& tenant,
                                                                  std::string_view partition_text,
                                                                  std::string_view transaction_id,
                                                                  std::int64_t deadline_mono_us) {
  std::optional<MessageDetail> none;
  const auto partition = resolve_partition(tenant, partition_text);
  if (!partition) return none;
  const auto located = locate(*partition, transaction_id, deadline_mono_us);
  if (!located) return located.error();
  if (!*located) return none;
  const Location& location = **located;
  MessageQuery query;
  query.queue = partition->queue;
  const Queues queues = queues_of(tenant, query);
  if (queues.empty()) return none;
  const MessageStatuses statuses(store_, clock_, partition->pid, location.offset, location.offset);
  MessageDetail out;
  out.message = view_of(*partition, queues.begin()->second, location, statuses);
  std::uint64_t payload_left = UINT64_MAX;
  if (const auto read = read_into(*partition, {&out.message}, payload_left); !read) return read.error();
  if (!out.message.id)
    return RequestError{ErrorCode::internal, "the message cannot be read: its record is damaged"};
  Readers readers;
  add_registered(tenant, partition->queue, readers);
  for (const CursorState& cursor : statuses.cursors()) {
    readers.add(cursor.group.str());
    out.groups.push_back({cursor.group.str(), cursor.committed, statuses.consumed(cursor, location.offset),
                          cursor.lease_expires});
  }
  out.mode = readers.mode();
  add_failures(tenant, *partition, statuses, out);
  return std::optional(std::move(out));
}

MessageStatuses::MessageStatuses(const store::SharedStore& store, Clock& clock, Pid pid, std::int64_t from,
                                 std::int64_t to) {
  {
    const auto view = store.read();
    if (const auto row = view->partition(pid))
      cursors_ =
          CursorReader(view, *view->queue(row->queue)).read(view, pid, *row, lease_now_us(view, clock));
  }
  completed_to_ = consumed_to(cursors_);
  leased_ = leased_ranges(cursors_);
  // The keys of both tables are alike.
  const auto offsets_in = [&](const auto& table, BytesView prefix) {
    OffsetRanges out;
    each_row(store, table, prefix, [&](const store::DlqByPosKey& at) {
      if (at.offset >= from && at.offset <= to) out.push_back({at.offset, at.offset});
    });
    coalesce(out);
    return out;
  };
  dead_ = offsets_in(store::kDlqByPos, store::kDlqByPos.prefix(pid));
  for (const CursorState& cursor : cursors_) {
    if (cursor.redriven == 0) continue;
    OffsetRanges& own = redriven_by_group_[cursor.group.str()];
    own = offsets_in(store::kRedriven, store::kRedriven.prefix(pid, cursor.group.view()));
    for (const OffsetRange range : own) redriven_.push_back(range);
  }
  coalesce(redriven_);
}

MessageStatus MessageStatuses::of(std::int64_t offset) const {
  if (in_ranges(dead_, offset)) return MessageStatus::dead_letter;
  if (in_ranges(leased_, offset)) return MessageStatus::processing;
  return offset > completed_to_ || in_ranges(redriven_, offset) ? MessageStatus::pending
                                                                : MessageStatus::completed;
}

OffsetRanges MessageStatuses::candidates(MessageStatus status) const {
  if (status == MessageStatus::dead_letter) return dead_;
  if (status == MessageStatus::processing) return leased_;
  if (status == MessageStatus::completed) return {OffsetRange{0, completed_to_}};
  OffsetRanges pending = redriven_;
  pending.push_back({completed_to_ + 1, INT64_MAX});
  coalesce(pending);
  return pending;
}

std::optional<std::int64_t> MessageStatuses::leased_until(std::int64_t offset) const {
  std::optional<std::int64_t> out;
  for (const CursorState& cursor : cursors_)
    if (cursor.leases(offset)) out = std::max(out.value_or(0), *cursor.lease_expires);
  return out;
}

bool MessageStatuses::consumed(const CursorState& cursor, std::int64_t offset) const {
  const auto own = redriven_by_group_.find(cursor.group.view());
  return offset <= cursor.committed && (own == redriven_by_group_.end() || !in_ranges(own->second, offset));
}

std::optional<MessageStatus> MessageStatuses::in_queue_mode(std::int64_t offset) const {
  const CursorState* cursor = find_cursor(cursors_, machine::kQueueMode);
  if (cursor == nullptr) return std::nullopt;
  if (cursor->leases(offset)) return MessageStatus::processing;
  return consumed(*cursor, offset) ? MessageStatus::completed : MessageStatus::pending;
}

}  // namespace queen::broker
