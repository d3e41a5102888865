#include "query/browse/message_search.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>

#include "base/message_content.h"
#include "json/pointer.h"
#include "store/typed/lookups.h"

namespace queen::query {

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

  // The parsed search cursor is formatted again and compared with the input. That rejects any malformed text
  // that the parsing loop accepts, such as missing or trailing fields.
  const SearchCursor cursor{.pid = Pid{static_cast<std::uint64_t>(parts[0])},
                            .offset = parts[1],
                            .until_us = parts[2],
                            .bytes_done = parts[3]};
  return cursor.text() == text ? std::optional(cursor) : std::nullopt;
}

MessageSearch::MessageSearch(const Reader& reader, SearchThread& thread, const Resume& resume,
                             const SearchQuery& query, Describe describe)
    : reader_(reader),
      thread_(thread),
      resume_(resume),
      clock_(thread.executor.clock()),
      query_(query),
      describe_(describe),
      deadline_mono_us_(clock_.mono_us() + query.step_us),
      message_id_(query.id ? Uuid::parse(*query.id) : std::nullopt),
      number_(query.value ? machine::Decimal::parse(*query.value) : std::nullopt) {}

Task<RequestResult<SearchPage>> MessageSearch::run() {
  if (const auto begun = begin(); !begun) co_return begun.error();

  std::optional<store::Partition> row = next_partition();
  while (row) {
    const auto searched = co_await in_loop(search_partition(*row));
    if (!searched) co_return searched.error();
    if (at_.offset > row->last_offset) {
      at_ = {.pid = Pid{at_.pid.value + 1},
             .offset = 0,
             .until_us = at_.until_us,
             .bytes_done = at_.bytes_done + row->retained_bytes};
      row = next_partition();
    }
    if (must_stop()) break;
  }
  if (!row) co_return std::move(page_);

  // The search has stopped before the end of the queue. Estimate the fraction that is done from the sizes of
  // the partitions.
  const auto share = [](std::int64_t part, std::int64_t whole) {
    return static_cast<double>(part) / static_cast<double>(std::max<std::int64_t>({whole, part, 1}));
  };
  const double in_partition =
      share(std::max<std::int64_t>(at_.offset - row->log_start, 0), row->last_offset + 1 - row->log_start);
  page_.progress = std::min(
      1.0, share(at_.bytes_done, scope_.bytes) + in_partition * share(row->retained_bytes, scope_.bytes));
  page_.next = at_;
  co_return std::move(page_);
}

RequestResult<void> MessageSearch::begin() {
  const auto view = reader_.store().read();
  const store::Queue* queue = view->find_queue(query_.tenant, query_.queue);
  if (queue == nullptr) return RequestError{ErrorCode::not_found, "there is no queue of this name"};

  const store::QueueCounters counters = view->counters(queue->id);
  scope_ = {.queue = queue->id, .only = std::nullopt, .bytes = counters.retained_bytes};
  at_.until_us = std::max(log_time_us(view, clock_), counters.last_push_us) + 1;
  if (query_.cursor) at_ = *query_.cursor;

  if (!query_.partition) return {};
  scope_.only = view->find_partition(queue->id, *query_.partition);
  if (!scope_.only) return RequestError{ErrorCode::not_found, "the queue has no partition of this name"};
  scope_.bytes = view->partition(*scope_.only)->retained_bytes;
  return {};
}

// Moves the search's position past deleted partitions and removed messages. Returns the partition to search
// next, or nullopt at the end of the queue.
std::optional<store::Partition> MessageSearch::next_partition() {
  const auto view = reader_.store().read();
  const auto pid = scope_.only ? scope_.only : view->next_partition(scope_.queue, at_.pid);
  const auto row = pid && *pid >= at_.pid ? view->partition(*pid) : std::nullopt;
  if (!row) return std::nullopt;
  static_assert(!form_allows(RecordForm::compacted, RecordUse::search),
                "the search would have to begin in the base");
  at_.offset = std::max(*pid == at_.pid ? at_.offset : 0, store::first_readable(view, *row));
  at_.pid = *pid;
  place_matches_ = !query_.filter || query_.filter->matches_place(query_.queue, view->partition_name(*pid));
  return row;
}

// Returns the first offset, from the search's current position on, whose message is not older than `time_us`.
Task<RequestResult<std::int64_t>> MessageSearch::offset_at(const store::Partition& row,
                                                           std::int64_t time_us) const {
  if (time_us > row.last_created_at || at_.offset > row.last_offset) co_return row.last_offset + 1;
  if (time_us <= row.created_at) co_return at_.offset;
  const auto found =
      co_await reader_.first_at_or_after(at_.pid, static_cast<std::uint64_t>(at_.offset), time_us, resume_);
  if (!found) co_return found.error();
  co_return static_cast<std::int64_t>(found->offset);
}

// Searches the current partition, and leaves the search's position after its last offset, unless the page
// fills up or its time runs out first.
Task<RequestResult<void>> MessageSearch::search_partition(const store::Partition& row) {
  const auto first = co_await offset_at(row, query_.from_us);
  if (!first) co_return first.error();
  const std::int64_t to_us = std::min(query_.to_us, at_.until_us);
  const auto end = co_await offset_at(row, to_us);
  if (!end) co_return end.error();

  for (at_.offset = *first; place_matches_ && at_.offset < *end;) {
    const auto read = co_await in_loop(read_next(*end));
    if (!read || (at_.offset < *end && must_stop())) co_return read;
  }

  at_.offset = row.last_offset + 1;
  co_await pace();
  co_return RequestResult<void>();
}

Task<RequestResult<void>> MessageSearch::read_next(std::int64_t end) {
  std::optional<RequestError> key_error;
  const auto examine = [&](Message message, Reader::Payload payload) {
    ++page_.scanned;
    if (query_.id && message.transaction_id != *query_.id && message.id != message_id_) return true;

    const auto text = payload();
    if (!text) {
      key_error = text.error();
      return false;
    }

    // A read is limited in stored bytes, which does not bound the time spent decompressing or decoding
    // payloads. So the search's deadline is also checked after each message that needed such work.
    const bool expanded = text->size() > message.payload.size();
    message.payload = *text;
    const bool decoded = add_if_match(message);
    return !is_full() && !((expanded || decoded) && must_stop());
  };

  const Reader::ScanRange range{.from = static_cast<std::uint64_t>(at_.offset),
                                .end = static_cast<std::uint64_t>(end),
                                .bytes_max = reader_.bounds().search_read_bytes};
  const auto scanned = co_await reader_.scan(at_.pid, range, resume_, examine);
  if (!scanned) co_return scanned.error();
  if (key_error) co_return *std::move(key_error);

  at_.offset = static_cast<std::int64_t>(scanned->next);
  page_.unreadable += scanned->unreadable;
  co_await pace();
  co_return RequestResult<void>();
}

bool MessageSearch::add_if_match(const Message& decrypted) {
  std::optional<std::string> decoded;
  const bool passes_filter =
      !query_.filter ||
      query_.filter->matches_message(decrypted.transaction_id, MessageContent::of(decrypted.payload));
  if (passes_filter && matches_content(decrypted.payload, decoded)) {
    if (auto view = describe_(at_.pid, decrypted)) page_.messages.push_back(*std::move(view));
    payload_bytes_ += decrypted.rendered_bytes() + (decoded ? decoded->size() : 0);
  }
  return decoded.has_value();
}

bool MessageSearch::matches_content(BytesView payload, std::optional<std::string>& decoded) const {
  const MessageContent content = MessageContent::of(payload);
  const auto is_wanted = [this](const MessageHeader& header) {
    return header.name == query_.header && (!query_.header_value || header.value == query_.header_value);
  };
  if (query_.key && content.key != query_.key) return false;
  if (query_.header && std::ranges::none_of(content.headers, is_wanted)) return false;

  if (!query_.pointer) return true;
  if (content.binary && !query_.decode) return false;
  if (content.binary) decoded = query_.decode(content.value);
  const auto found = value_at_pointer(decoded ? std::string_view(*decoded) : content.json(), *query_.pointer);
  return found && (!query_.value || matches_value(*found));
}

bool MessageSearch::matches_value(const JsonValue& found) const {
  if (found.kind == JsonKind::string) return string_equals(found, *query_.value);
  if (found.kind != JsonKind::number || !number_) return found.text == *query_.value;
  const auto number = machine::Decimal::parse(found.text);
  return number && machine::Decimal::compare(*number, *number_) == 0;
}

// Once the search has worked for kTurnUs, suspends it so that other searches get the thread. The pacer, which
// limits the processor time of background work, decides for how long.
Task<void> MessageSearch::pace() {
  constexpr std::int64_t kTurnUs = 250;
  const std::int64_t worked_us = clock_.mono_us() - turn_mono_us_;
  if (worked_us < kTurnUs) co_return;
  co_await sleep_for(thread_.executor, thread_.pacer.charge(Pace::search, worked_us));
  turn_mono_us_ = clock_.mono_us();
}

bool MessageSearch::is_full() const {
  return page_.messages.size() >= query_.limit || payload_bytes_ > query_.payload_bytes_max;
}

}  // namespace queen::query
