#include "broker/query/browse/message_search.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <thread>

#include "base/message_content.h"
#include "broker/query/stats/partition_stats.h"
#include "json/pointer.h"
#include "machine/apply/apply.h"
#include "store/typed/lookups.h"

namespace queen::broker {

std::string SearchCursor::text() const {
  return fmt::format("{:x}.{:x}.{:x}.{:x}", pid.value, offset, until_us, bytes_done);
}

std::optional<SearchCursor> SearchCursor::parse(std::string_view text) {
  std::array<std::int64_t, 4> parts{};
  std::string_view rest = text;
  for (std::int64_t& part : parts) {
    const char* end = std::from_chars(rest.data(), rest.data() + rest.size(), part, 16).ptr;
    if (part < 0 || part > INT64_MAX / 2) return std::nullopt;
    rest.remove_prefix(std::min(static_cast<std::size_t>(end - rest.data()) + 1, rest.size()));
  }
  const SearchCursor cursor{Pid{static_cast<std::uint64_t>(parts[0])}, parts[1], parts[2], parts[3]};
  return cursor.text() == text ? std::optional(cursor) : std::nullopt;
}

MessageSearch::MessageSearch(const Reads& reads, qlog::QueueLogs& logs, Clock& clock,
                             const SearchQuery& query, Describe describe)
    : reads_(reads),
      logs_(logs),
      clock_(clock),
      query_(query),
      describe_(describe),
      deadline_mono_us_(clock.mono_us() + query.step_us),
      message_id_(query.id ? Uuid::parse(*query.id) : std::nullopt),
      number_(query.value ? machine::Decimal::parse(*query.value) : std::nullopt) {}

RequestResult<SearchPage> MessageSearch::run() {
  if (const auto begun = begin(); !begun) return begun.error();
  std::optional<store::Partition> row = next_partition();
  while (row) {
    if (const auto searched = search_partition(*row); !searched) return searched.error();
    if (at_.offset > row->last_offset) {
      at_ = {Pid{at_.pid.value + 1}, 0, at_.until_us, at_.bytes_done + row->retained_bytes};
      row = next_partition();
    }
    pace();
    if (must_stop()) break;
  }
  if (!row) return std::move(page_);

  const auto share = [](std::int64_t part, std::int64_t whole) {
    return static_cast<double>(part) / static_cast<double>(std::max<std::int64_t>({whole, part, 1}));
  };
  const double in_partition =
      share(std::max<std::int64_t>(at_.offset - row->log_start, 0), row->last_offset + 1 - row->log_start);
  page_.progress = std::min(
      1.0, share(at_.bytes_done, scope_.bytes) + in_partition * share(row->retained_bytes, scope_.bytes));
  page_.next = at_;
  return std::move(page_);
}

RequestResult<void> MessageSearch::begin() {
  const auto view = reads_.store().read();
  const store::Queue* queue = view->find_queue(query_.tenant, query_.queue);
  if (queue == nullptr) return RequestError{ErrorCode::not_found, "there is no queue of this name"};
  const store::QueueCounters counters = view->counters(queue->id);
  scope_ = {queue->id, queue->hash, std::nullopt, counters.retained_bytes};
  at_.until_us = std::max(lease_now_us(view, clock_), counters.last_push_us) + 1;
  first_applied_ = machine::applied_index(view);
  if (query_.cursor) at_ = *query_.cursor;
  if (!query_.partition) return {};
  scope_.only = view->find_partition(queue->id, *query_.partition);
  if (!scope_.only) return RequestError{ErrorCode::not_found, "the queue has no partition of this name"};
  scope_.bytes = view->partition(*scope_.only)->retained_bytes;
  return {};
}

// Moves the cursor past deleted partitions and messages, and returns the partition that it is then in.
std::optional<store::Partition> MessageSearch::next_partition() {
  const auto view = reads_.store().read();
  const auto pid = scope_.only ? scope_.only : view->next_partition(scope_.queue, at_.pid);
  const auto row = pid && *pid >= at_.pid ? view->partition(*pid) : std::nullopt;
  if (!row) return std::nullopt;
  at_.offset = std::max(*pid == at_.pid ? at_.offset : 0, store::first_readable(view, *row));
  at_.pid = *pid;
  return row;
}

// Leaves the cursor in the log, unless the step must stop first.
RequestResult<void> MessageSearch::search_history(const store::Partition& row) {
  auto partition = reads_.history_of(at_.pid);
  if (!partition) {
    at_.offset = row.log_start;
    return {};
  }
  const auto first = wait_for_lake(reads_.history()->find(*partition, query_.from_us));
  const auto end =
      first ? wait_for_lake(reads_.history()->find(*partition, std::min(query_.to_us, at_.until_us))) : first;
  if (!end) return end.error();
  for (auto next = std::max(static_cast<std::uint64_t>(at_.offset), first->offset); next < end->offset;) {
    partition->range.bytes_max = 4 * kReadBytes;
    const auto found = wait_for_lake(reads_.history()->read(partition->only(next, end->offset - 1)));
    if (!found) return found.error();
    next = found->start;
    for (const Message& message : found->read.messages) {
      ++next;
      ++page_.scanned;
      if (!query_.id || message.transaction_id == *query_.id || message.id == message_id_)
        add_if_match(message);
      if (is_full()) break;
    }
    at_.offset = static_cast<std::int64_t>(next);
    if (must_stop()) return {};
  }
  at_.offset = partition->row.log_start;
  return {};
}

// Leaves the cursor after the last offset, unless the step must stop first.
RequestResult<void> MessageSearch::search_partition(const store::Partition& row) {
  if (at_.offset < row.log_start)
    if (auto searched = search_history(row); !searched || must_stop()) return searched;
  const auto offset_at = [&](std::int64_t time_us) -> Result<std::int64_t> {
    if (time_us > row.last_created_at || at_.offset > row.last_offset) return row.last_offset + 1;
    if (time_us <= row.oldest_live_at.value_or(0)) return at_.offset;
    return AppendIndex(reads_.store(), logs_)
        .first_at_or_after(at_.pid, scope_.queue_hash, at_.offset, row.last_offset + 1, time_us);
  };
  const auto first = offset_at(query_.from_us), end = offset_at(std::min(query_.to_us, at_.until_us));
  if (!first || !end) return RequestError{ErrorCode::internal, (first ? end : first).error().what};
  for (at_.offset = *first; at_.offset < *end;) {
    if (auto read = read_next(*end); !read) return read;
    pace();
    if (at_.offset < *end && must_stop()) return {};
  }
  at_.offset = row.last_offset + 1;
  return {};
}

RequestResult<void> MessageSearch::read_next(std::int64_t end) {
  const LogId log = logs_.layout().of_partition(LogId{scope_.queue_hash}, at_.pid);
  const auto from = static_cast<std::uint64_t>(at_.offset);
  const auto batch =
      logs_.read(log, at_.pid, from, {static_cast<std::uint64_t>(end), kFetchRecordsMax, kReadBytes, true});
  if (!batch && batch.error().code != Errc::corrupt)
    return RequestError{ErrorCode::internal, batch.error().what};
  if (!batch || batch->messages.empty()) {
    const auto damaged = logs_.locate(log, at_.pid, from, 1);
    const bool located = damaged && !damaged->empty();
    skip_unreadable(located ? std::min(end, static_cast<std::int64_t>(damaged->front().end)) : end);
    return {};
  }
  Messages one;  // payloads that are compressed singly are not all expanded at once
  for (const qlog::ReadMessage& read : batch->messages) {
    skip_unreadable(static_cast<std::int64_t>(read.offset));
    ++at_.offset;
    ++page_.scanned;
    if (query_.id && read.frame.transaction_id != *query_.id && read.frame.message_id != message_id_)
      continue;
    one.messages.clear();
    one.buffers.clear();
    append_message(one, read);
    if (auto examined = examine(one.messages.front()); !examined) return examined;
    if (is_full() || (read.frame.payload_zstd && must_stop())) break;
  }
  return {};
}

// Messages that have been deleted during the step are not counted.
void MessageSearch::skip_unreadable(std::int64_t end) {
  if (end == at_.offset) return;
  const auto view = reads_.store().read();
  if (const auto row = view->partition(at_.pid); row && row->log_start < end)
    page_.unreadable += static_cast<std::uint64_t>(end - std::max(at_.offset, row->log_start));
  at_.offset = end;
}

RequestResult<void> MessageSearch::examine(Message message) {
  RequestResult<Bytes> decrypted;
  if (message.encrypted && !message.null_payload) {
    decrypted = reads_.decryptor().decrypt(query_.tenant, message.payload);
    if (!decrypted) return decrypted.error();
    message.payload = *decrypted;
  }
  add_if_match(message);
  return {};
}

void MessageSearch::add_if_match(const Message& decrypted) {
  if (!matches_content(decrypted.payload)) return;
  if (auto view = describe_(at_.pid, decrypted)) page_.messages.push_back(*std::move(view));
  payload_bytes_ += decrypted.payload.size();
}

bool MessageSearch::matches_content(BytesView payload) const {
  const MessageContent content = MessageContent::of(payload);
  const auto is_wanted = [this](const MessageHeader& header) {
    return header.name == query_.header && (!query_.header_value || header.value == query_.header_value);
  };
  if (query_.key && content.key != query_.key) return false;
  if (query_.header && std::ranges::none_of(content.headers, is_wanted)) return false;
  if (!query_.pointer) return true;
  const auto found = content.binary ? std::nullopt : value_at_pointer(content.json(), *query_.pointer);
  return found && (!query_.value || matches_value(*found));
}

bool MessageSearch::matches_value(const JsonValue& found) const {
  if (found.kind == JsonKind::string) return string_equals(found, *query_.value);
  if (found.kind != JsonKind::number || !number_) return found.text == *query_.value;
  const auto number = machine::Decimal::parse(found.text);
  return number && machine::Decimal::compare(*number, *number_) == 0;
}

// Uses a third of a core once the node has written during the step. A low priority is not enough: a write
// passes through several threads, and each wakes sooner on an idle core.
void MessageSearch::pace() {
  constexpr std::int64_t kTurnUs = 250, kSleepMaxUs = 5 * kMsUs;
  const std::int64_t worked_us = clock_.mono_us() - turn_mono_us_;
  if (worked_us < kTurnUs) return;
  if (machine::applied_index(reads_.store().read()) != first_applied_)
    std::this_thread::sleep_for(std::chrono::microseconds(std::min(2 * worked_us, kSleepMaxUs)));
  turn_mono_us_ = clock_.mono_us();
}

bool MessageSearch::is_full() const {
  return page_.messages.size() >= query_.limit || payload_bytes_ > query_.payload_bytes_max;
}

}  // namespace queen::broker
