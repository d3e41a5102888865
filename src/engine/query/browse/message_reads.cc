// The messages of a page are selected first, and only then filled with payloads and statuses.
#include "query/browse/message_reads.h"

#include <algorithm>
#include <array>

#include "query/partition_lookup.h"
#include "query/store_scan.h"

namespace queen::query {
namespace {

void copy_metadata(const Message& message, MessageView& view) {
  view.id = message.id;
  view.transaction_id = message.transaction_id;
  view.trace_id = message.trace_id;
  if (message.producer_sub) view.producer_sub = std::string(*message.producer_sub);
  view.encrypted = message.encrypted;
  view.null_payload = message.null_payload;
}

// Returns the offsets of `ranges` that are not in `removed`. Each argument must be disjoint and ascending.
OffsetRanges ranges_without(const OffsetRanges& ranges, const OffsetRanges& removed) {
  OffsetRanges out;
  auto next = removed.begin();
  for (OffsetRange range : ranges) {
    for (; next != removed.end() && next->first <= range.last; ++next) {
      if (next->first > range.first) out.push_back({range.first, next->first - 1});
      range.first = std::max(range.first, next->last + 1);
      if (next->last > range.last) break;
    }
    if (range.first <= range.last) out.push_back(range);
  }
  return out;
}

}  // namespace

// Copies messages into the rows of one page of a listing, within the page's limits in bytes. Rows are filled
// partition by partition, and not in the page's order. So whenever the total size of the transaction ids
// exceeds its limit, rows are dropped from the end of the page, whether or not they have been filled.
class MessageReads::PageFill {
 public:
  PageFill(std::span<MessageView> rows, std::uint64_t payload_bytes_max, std::uint64_t id_bytes_max)
      : rows_(rows), payload_bytes_left_(payload_bytes_max), id_bytes_max_(id_bytes_max) {}

  // Returns the number of rows that remain in the page after those over its size limit were dropped. The
  // first row is never dropped.
  std::size_t size() const { return rows_.size(); }
  bool has(const MessageView& row) const { return &row < rows_.data() + rows_.size(); }

  void fill(MessageView& row, const Message& message, Reader::Payload payload) {
    if (!has(row)) return;
    copy_metadata(message, row);
    id_bytes_ += json_escaped_bytes(row.transaction_id);
    while (id_bytes_ > id_bytes_max_ && rows_.size() > 1) drop_last();
    if (!has(row)) return;

    const auto text = payload();
    row.payload_available = text && text->size() <= payload_bytes_left_;
    if (row.payload_available) row.payload = *text;
    payload_bytes_left_ -= row.payload.size();
  }

 private:
  void drop_last() {
    MessageView& last = rows_.back();
    id_bytes_ -= json_escaped_bytes(last.transaction_id);
    payload_bytes_left_ += last.payload.size();
    std::string().swap(last.transaction_id);
    std::string().swap(last.payload);
    rows_ = rows_.first(rows_.size() - 1);
  }

  std::span<MessageView> rows_;
  std::uint64_t payload_bytes_left_, id_bytes_max_;
  std::uint64_t id_bytes_ = 0;
};

void MessageReads::Readers::add(std::string group) {
  if (group == machine::kQueueMode)
    queue_mode = true;
  else
    named.insert(std::move(group));
}

MessageReads::Queues MessageReads::queues_of(const std::string& tenant, const MessageQuery& query) const {
  Queues out;
  const auto take = [&](const std::string& name, store::QueueRow row) {
    if (query.namespace_name && row.namespace_name != query.namespace_name) return;
    if (query.task && row.task != query.task) return;
    if (!query.visible({.queue = name, .any_partition = true})) return;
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

Task<RequestResult<MessagesView>> MessageReads::messages(const std::string& tenant, const MessageQuery& query,
                                                         const Resume& resume) {
  Readers readers;
  const Queues queues = queues_of(tenant, query);
  NewestQuery wanted{.tenant = tenant,
                     .queues = {},
                     .partition = query.partition,
                     .times = {.from = query.from_us, .to = query.to_us - 1},
                     .count = query.offset + query.limit};
  for (const auto& queue : queues) {
    add_registered(tenant, queue.first, readers);
    wanted.queues.push_back(queue.first);
  }
  if (query.status || !query.visible.everything())
    wanted.filter = [&](Pid pid, OffsetRange all) {
      const auto partition = partition_of(tenant, pid);
      if (!partition || !query.visible({partition->queue, partition->name})) return OffsetRanges();
      if (!query.status) return OffsetRanges{all};
      return MessageStatuses(store_, clock_, pid, all.first, all.last).with(*query.status, all);
    };

  const auto newest = co_await reader_.newest(wanted, resume);
  if (!newest) co_return newest.error();
  const auto locations = std::span(*newest).subspan(std::min<std::size_t>(query.offset, newest->size()));

  MessagesView out;
  const auto filled = co_await fill_page(tenant, queues, query, locations, resume, readers, out);
  if (!filled) co_return filled.error();
  out.mode = readers.mode();
  co_return out;
}

std::optional<MessageReads::NamedPartition> MessageReads::partition_of(const std::string& tenant,
                                                                       Pid pid) const {
  const auto view = store_.read();
  const store::Queue* queue = queue_of_partition(view, pid);
  if (queue == nullptr || queue->tenant != tenant) return std::nullopt;
  return NamedPartition{.pid = pid,
                        .queue_id = queue->hash,
                        .row = *view->partition(pid),
                        .queue = queue->name,
                        .name = std::string(view->partition_name(pid))};
}

MessageView MessageReads::view_of(const NamedPartition& partition, std::shared_ptr<const QueueInfo> queue,
                                  const MessageLocation& location, const MessageStatuses& statuses) const {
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

// Reads the messages for the page rows in `ascending`, which are all of one partition. The row of a damaged
// message gets no id, and that of a message whose encryption key is missing gets no payload. If a message has
// been removed since it was selected, its row's `queue` is set to null, which tells the caller to drop the
// row.
Task<RequestResult<void>> MessageReads::read_into(Pid pid, std::span<MessageView* const> ascending,
                                                  const Resume& resume, PageFill& fill) {
  for (std::size_t next = 0, end = 0; next < ascending.size();) {
    // Find the page rows from `next` to `end` whose messages have consecutive offsets, so that one read of
    // the log covers them.
    const std::uint64_t from = ascending[next]->offset;
    while (end < ascending.size() && ascending[end]->offset == from + (end - next)) ++end;
    const auto visit = [&](const Message& message, Reader::Payload payload) {
      fill.fill(*ascending[next + (message.offset - from)], message, payload);
      return true;
    };

    const Reader::ScanRange range{.from = from, .end = from + (end - next)};
    auto scanned = co_await in_loop(reader_.scan(pid, range, resume, visit));
    if (!scanned && scanned.error().code != ErrorCode::internal) co_return scanned.error();
    if (!scanned) scanned = Reader::Scanned{.next = from + 1, .unreadable = 1};

    for (; next < end && ascending[next]->offset < scanned->next; ++next)
      if (!ascending[next]->id && scanned->unreadable == 0) ascending[next]->queue = nullptr;
  }
  co_return RequestResult<void>();
}

Task<RequestResult<void>> MessageReads::fill_page(const std::string& tenant, const Queues& queues,
                                                  const MessageQuery& query,
                                                  std::span<const MessageLocation> locations,
                                                  const Resume& resume, Readers& readers, MessagesView& out) {
  std::vector<MessageView>& page = out.messages;
  page.resize(locations.size());
  // For each partition id: the indexes of its messages in the page, newest first.
  std::map<std::uint64_t, std::vector<std::size_t>> by_partition;
  for (std::size_t i = 0; i < locations.size(); ++i) by_partition[locations[i].pid.value].push_back(i);

  PageFill fill(page, query.payload_bytes_max, query.id_bytes_max);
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
      // A message's status may have changed since the query's filter selected it. Report the status that the
      // filter asked for, so that the page does not contradict the query.
      if (query.status) page[*at].status = *query.status;
      if (page[*at].status == MessageStatus::processing)
        page[*at].lease_expires_at = statuses.leased_until(locations[*at].offset);
      if (fill.has(page[*at])) ascending.push_back(&page[*at]);
    }

    const auto read = co_await in_loop(read_into(partition->pid, ascending, resume, fill));
    if (!read) co_return read;
  }

  out.ended_early = fill.size() < page.size();
  page.resize(fill.size());
  std::erase_if(page, [](const MessageView& view) { return view.queue == nullptr; });
  co_return RequestResult<void>();
}

Task<RequestResult<SearchPage>> MessageReads::search(const SearchQuery& query, const Resume& resume) {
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

    const auto append =
        reader_.locate_append(pid, partition->queue_id, message.offset).value_or(std::nullopt);
    const auto number = static_cast<std::uint32_t>(append ? message.offset - append->base_offset : 0);
    const MessageLocation location{
        .timestamp = message.ts_us, .offset = offset, .pid = pid, .in_append = number};
    MessageView view = view_of(*partition, queues.begin()->second, location, *statuses);
    copy_metadata(message, view);
    view.payload = message.payload;
    view.payload_available = true;
    if (view.status == MessageStatus::processing) view.lease_expires_at = statuses->leased_until(offset);
    return view;
  };

  // Searches can keep a core busy for minutes, so they share a dedicated thread of reduced priority. Lowering
  // the priority of an admin thread instead cannot be undone, and its other requests would then hold the
  // store's lock for longer and delay writes.
  co_await resume_on(searcher_.executor);
  run_in_background();
  Resume here;
  if (resume.post)
    here.post = [this](UniqueFunction<void()> work) { searcher_.executor.post(std::move(work)); };
  MessageSearch step(reader_, searcher_, here, query, describe);
  co_return co_await step.run();
}

// Sets the last error and the retry count of the message in `out`. They come from the groups' cursors or, for
// a dead-lettered message, from its latest dead letter.
void MessageReads::add_failures(const std::string& tenant, const NamedPartition& partition,
                                const MessageStatuses& statuses, MessageDetail& out) const {
  const auto offset = static_cast<std::int64_t>(out.message.offset);
  if (statuses.of(offset) != MessageStatus::dead_letter) {
    const auto view = store_.read();
    const std::int64_t now_us = log_time_us(view, clock_);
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

Task<RequestResult<std::optional<MessageDetail>>> MessageReads::message(const std::string& tenant,
                                                                        std::string_view partition_text,
                                                                        std::string_view transaction_id,
                                                                        std::int64_t deadline_mono_us,
                                                                        const Resume& resume) {
  std::optional<MessageDetail> none;
  const auto pid = find_partition(store_, tenant, partition_text);
  const auto partition = pid ? partition_of(tenant, *pid) : std::nullopt;
  if (!partition) co_return none;

  const auto is_late = [&] { return clock_.mono_us() >= deadline_mono_us; };
  const auto located = co_await reader_.find(*pid, transaction_id, is_late, resume);
  if (!located) co_return located.error();
  if (!*located) co_return none;
  const MessageLocation& location = **located;

  MessageQuery query;
  query.queue = partition->queue;
  const Queues queues = queues_of(tenant, query);
  if (queues.empty()) co_return none;

  const MessageStatuses statuses(store_, clock_, partition->pid, location.offset, location.offset);
  MessageDetail out;
  out.message = view_of(*partition, queues.begin()->second, location, statuses);
  PageFill fill(std::span(&out.message, 1), UINT64_MAX, UINT64_MAX);
  const std::array views{&out.message};
  const auto read = co_await read_into(*pid, views, resume, fill);
  if (!read) co_return read.error();
  if (out.message.queue == nullptr) co_return none;
  if (!out.message.id)
    co_return RequestError{ErrorCode::internal, "the message cannot be read: its record is damaged"};

  Readers readers;
  add_registered(tenant, partition->queue, readers);
  for (const CursorState& cursor : statuses.cursors()) {
    readers.add(cursor.group.str());
    out.groups.push_back({.name = cursor.group.str(),
                          .committed = cursor.committed,
                          .consumed = statuses.consumed(cursor, location.offset),
                          .lease_expires_at = cursor.lease_expires});
  }
  out.mode = readers.mode();
  add_failures(tenant, *partition, statuses, out);
  co_return std::optional(std::move(out));
}

MessageStatuses::MessageStatuses(const store::SharedStore& store, Clock& clock, Pid pid, std::int64_t from,
                                 std::int64_t to) {
  {
    const auto view = store.read();
    if (const auto row = view->partition(pid))
      cursors_ = CursorReader(view, *view->queue(row->queue)).read(view, pid, *row, log_time_us(view, clock));
  }
  completed_to_ = consumed_to(cursors_);
  leased_ = leased_ranges(cursors_);

  // Returns the offsets in `from`..`to` that have a row in `table`, which is that of dead letters by position
  // (kDlqByPos) or of redriven messages (kRedriven).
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

OffsetRanges MessageStatuses::with(MessageStatus status, OffsetRange all) const {
  const OffsetRanges live = ranges_without({all}, dead_);
  if (status == MessageStatus::dead_letter) return ranges_without({all}, live);
  const OffsetRanges idle = ranges_without(live, leased_);
  if (status == MessageStatus::processing) return ranges_without(live, idle);
  OffsetRanges completed =
      ranges_without(ranges_without(idle, redriven_), {OffsetRange{completed_to_ + 1, all.last}});
  return status == MessageStatus::completed ? completed : ranges_without(idle, completed);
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

}  // namespace queen::query
