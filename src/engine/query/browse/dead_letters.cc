#include "query/browse/dead_letters.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "machine/apply/apply.h"
#include "machine/model/leased_range.h"
#include "query/browse/dead_letter_selection.h"
#include "query/dead_letter_payload.h"
#include "query/partition_lookup.h"
#include "query/read/reader.h"
#include "query/store_scan.h"
#include "store/schema/tables.h"

namespace queen::query {
namespace {

using StoredDeadLetter = store::Stored<store::DlqKey, store::DeadLetterRow>;

store::DeadLetterHead head_of(BytesView value) {
  return store::kDlq.row_of<store::DeadLetterHead>(value);
}

// Offsets that retention has removed, but whose records stay in the log for a dead letter, a redriven message
// or a lease.
struct PinnedOffsets {
  Pid pid;
  std::int64_t first = 0, last = 0;  // both inclusive
  std::uint64_t queue_id = 0;
  auto operator<=>(const PinnedOffsets&) const = default;
};

void add_pins_of_dead_letters(const store::SharedStore& rows, const std::string& tenant,
                              std::vector<PinnedOffsets>& pins) {
  const auto visit = [&](const store::View& view, const StoredDeadLetter& stored) {
    const auto head = head_of(stored.value);
    const auto partition = head.in_log ? view.partition(head.pid) : std::nullopt;
    if (!partition || head.offset >= partition->log_start) return;
    const std::uint64_t queue_id = view.queue(partition->queue)->hash;
    pins.push_back({.pid = head.pid, .first = head.offset, .last = head.offset, .queue_id = queue_id});
  };
  each_row(rows, store::kDlq, store::kDlq.prefix(tenant), visit);
}

// Adds to `pins` the tenant's redriven messages whose offsets retention has removed, since their records stay
// on disk. Rows are keyed by partition, group and offset, so all tenants are scanned. After a row of another
// tenant or with a retained offset, no later row of that partition and group can qualify, so those are
// skipped.
void add_pins_of_redriven(const store::SharedStore& rows, const std::string& tenant,
                          std::vector<PinnedOffsets>& pins) {
  for (std::optional<Bytes> next = Bytes(); next;) {
    RowScan scan(rows, store::kRedriven, {});
    scan.start_at(*std::exchange(next, std::nullopt));
    const auto visit = [&](const store::View& view, const store::DlqByPosKey& at) {
      const store::Queue* queue = queue_of_partition(view, at.pid);
      if (queue != nullptr && queue->tenant == tenant && at.offset < view.partition(at.pid)->log_start)
        pins.push_back({.pid = at.pid, .first = at.offset, .last = at.offset, .queue_id = queue->hash});
      else
        next = after_name(store::kRedriven.prefix(at.pid, at.group));
      return !next;
    };
    scan.run(visit);
  }
}

void add_pins_of_leases(const store::SharedStore& rows, const std::string& tenant,
                        std::vector<PinnedOffsets>& pins) {
  const auto visit = [&pins](const store::View& view, Pid pid, const store::Partition& partition) {
    if (partition.log_start == 0) return;
    view.each_cursor(pid, [&](const store::Group&, const store::CursorRow& cursor) {
      const auto range =
          cursor.worker ? machine::pinned_range(cursor, machine::safe_time_us(view)) : std::nullopt;
      if (range && range->first < partition.log_start)
        pins.push_back({.pid = pid,
                        .first = range->first,
                        .last = std::min(range->last, partition.log_start - 1),
                        .queue_id = view.queue(partition.queue)->hash});
      return true;
    });
  };

  std::vector<std::string> queues;
  each_queue(rows, tenant, [&queues](const store::QueueKey& name) { queues.push_back(name.queue); });
  for (const std::string& queue : queues) each_partition(rows, tenant, queue, visit);
}

}  // namespace

// For a dead letter whose message is in the log, copies the message's id and payload into `row`. Returns
// false if the message cannot be read.
bool DeadLetters::read_message(const store::DlqKey& name, store::DeadLetterRow& row, LastAppend& last) const {
  const auto offset = static_cast<std::uint64_t>(row.offset);
  const auto& messages = last.messages.messages;
  const auto has_message = [&] {
    return last.pid == row.pid && !messages.empty() && offset - messages.front().offset < messages.size();
  };

  if (!has_message() && reader_ != nullptr) {
    last = {row.pid, {}};  // frees the cached append before the next one is read
    last.messages =
        reader_->whole_append(row.pid, qlog::Layout::queue_id(name.tenant, name.queue).value, offset);
  }
  if (!has_message()) return false;

  const Message& message = messages[offset - messages.front().offset];
  row.message_id = message.id;
  row.payload =
      DeadLetterPayload{message.null_payload ? "null" : message.payload, message.encrypted}.encode();
  return true;
}

// Returns the dead letter with its payload read and decrypted, or nullopt if it has been deleted.
std::optional<DeadLetter> DeadLetters::read(BytesView key, LastAppend& last) const {
  const auto name = store::kDlq.fields_of(key);
  DeadLetter dead_letter{.id = name.dlq_id, .queue = name.queue, .partition = std::nullopt, .row = {}};
  {
    const auto view = store_.read();
    auto row = store::kDlq.get(view, store::Encoded{key});
    if (!row) return std::nullopt;
    dead_letter.row = *std::move(row);
    if (const Pid pid = dead_letter.row.pid; view->partition(pid))
      dead_letter.partition = view->partition_name(pid);
  }

  if (dead_letter.row.in_log && !read_message(name, dead_letter.row, last)) {
    // The message is unreadable because its dead letter was deleted meanwhile, which is not damage.
    if (!store::kDlq.contains(store_.read(), name)) return std::nullopt;
    dead_letter.key_error = RequestError{
        ErrorCode::internal,
        fmt::format(
            "the message of dead letter {} cannot be read from the log: offset {} of partition {} is damaged",
            name.dlq_id.str(), dead_letter.row.offset, dead_letter.row.pid.value)};
    return dead_letter;
  }

  const auto [stored, encrypted] = DeadLetterPayload::decode(dead_letter.row.payload);
  if (!encrypted) return dead_letter;
  auto text = decryptor_.decrypt(name.tenant, stored);
  dead_letter.stored_encrypted = true;
  if (!text) dead_letter.key_error = text.error();
  dead_letter.row.payload = std::move(text).value_or(Bytes());
  return dead_letter;
}

bool DeadLetterFilter::matches(const store::View& view, const store::DeadLetterHead& head,
                               BytesView row) const {
  if (group && head.group != *group) return false;
  if ((from_us && head.failed_at < *from_us) || (to_us && head.failed_at > *to_us)) return false;
  if (partition && (!view.partition(head.pid) || view.partition_name(head.pid) != *partition)) return false;
  return !error || error(store::kDlq.row_of(row).error);
}

DeadLetterPage DeadLetters::page(const std::string& tenant, const DeadLetterFilter& filter,
                                 const PageRange& range) const {
  const DeadLetterSelection selection = select_dead_letters(store_, tenant, filter, range);
  DeadLetterPage out{.dead_letters = {}, .total = selection.total};

  // Read the selected dead letters, which may need the disk, without holding the store's lock.
  std::size_t bytes = 0;
  LastAppend last;
  for (const Bytes& key : selection.keys) {
    out.ended_early = bytes > range.bytes_max;
    if (out.ended_early) break;

    auto dead_letter = read(key, last);
    if (!dead_letter) continue;  // the dead letter was deleted after it was selected
    bytes += dead_letter->row.payload.size() + dead_letter->row.error.size() +
             dead_letter->row.transaction_id.size();
    out.dead_letters.push_back(std::move(*dead_letter));
  }
  return out;
}

// The id of a dead letter does not identify its queue, so this tries every queue that has dead letters.
std::optional<DeadLetter> DeadLetters::by_id(const std::string& tenant, const Uuid& id) const {
  std::optional<Bytes> key;
  const auto visit = [&](const store::View& view, const std::string& queue) {
    if (store::kDlq.contains(view, {tenant, queue, id})) key = store::kDlq.key(tenant, queue, id);
    return !key;
  };
  each_name(store_, store::kDlq, tenant, &store::DlqKey::queue, visit);
  LastAppend last;
  return key ? read(*key, last) : std::nullopt;
}

// Returns the bytes of the tenant's log records that are past retention but stay on disk, because a dead
// letter, its redelivery or a lease needs them. Leases count because they can be extended indefinitely.
std::uint64_t DeadLetters::pinned_bytes(const std::string& tenant) const {
  if (reader_ == nullptr) return 0;
  std::vector<PinnedOffsets> pins;
  add_pins_of_dead_letters(store_, tenant, pins);
  add_pins_of_redriven(store_, tenant, pins);
  add_pins_of_leases(store_, tenant, pins);
  std::ranges::sort(pins);

  std::uint64_t bytes = 0;
  Pid pid;
  // The lowest offset of partition `pid` that is not counted yet, so that overlapping ranges count once.
  std::int64_t next = 0;
  for (const PinnedOffsets& pin : pins) {
    if (std::exchange(pid, pin.pid) != pin.pid) next = 0;
    for (next = std::max(next, pin.first); next <= pin.last;) {
      const auto append =
          reader_->locate_append(pid, pin.queue_id, static_cast<std::uint64_t>(next)).value_or(std::nullopt);
      if (!append) break;
      bytes += append->stored_bytes;
      next = static_cast<std::int64_t>(append->end);
    }
  }
  return bytes;
}

std::vector<Uuid> DeadLetters::of_queue(const std::string& tenant, const std::string& queue,
                                        const std::optional<std::string>& group) const {
  std::vector<Uuid> ids;
  each_row(store_, store::kDlq, store::kDlq.prefix(tenant, queue), [&](const StoredDeadLetter& stored) {
    if (!group || head_of(stored.value).group == *group) ids.push_back(stored.key().dlq_id);
  });
  return ids;
}

std::optional<DeadLetters::OfMessage> DeadLetters::of_message(const std::string& tenant,
                                                              std::string_view partition,
                                                              std::string_view transaction_id) const {
  const auto pid = find_partition(store_, tenant, partition);
  if (!pid) return std::nullopt;

  OfMessage out;
  {
    const auto view = store_.read();
    const store::Queue* queue = queue_of_partition(view, *pid);
    if (queue == nullptr) return std::nullopt;
    out.queue = queue->name;
  }

  const auto visit = [&](const store::View& view, const std::vector<Uuid>& ids) {
    for (const Uuid& id : ids) {
      const auto row = store::kDlq.find(view, {tenant, out.queue, id});
      if (row && head_of(*row).transaction_id == transaction_id) out.ids.push_back(id);
    }
  };
  each_row(store_, store::kDlqByPos, store::kDlqByPos.prefix(*pid), visit);
  std::sort(out.ids.begin(), out.ids.end());
  return out;
}

}  // namespace queen::query
