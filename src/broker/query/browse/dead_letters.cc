#include "broker/query/browse/dead_letters.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>

#include "broker/query/dead_letter_payload.h"
#include "broker/query/partition_lookup.h"
#include "broker/query/store_scan.h"
#include "broker/read/reader.h"
#include "store/schema/tables.h"

namespace queen::broker {
namespace {

using StoredDeadLetter = store::Stored<store::DlqKey, store::DeadLetterRow>;

store::DeadLetterHead head_of(BytesView value) {
  return store::kDlq.row_of<store::DeadLetterHead>(value);
}

}  // namespace

// Fills in the message's id and payload, as a row of version 1 has them. Returns false if it is unreadable.
bool DeadLetters::read_message(const store::DlqKey& name, store::DeadLetterRow& row, LastAppend& last) const {
  const auto offset = static_cast<std::uint64_t>(row.offset);
  const auto& messages = last.messages.messages;
  const auto has_message = [&] {
    return last.pid == row.pid && !messages.empty() && offset - messages.front().offset < messages.size();
  };
  if (!has_message() && reader_ != nullptr) {
    last = {row.pid, {}};  // frees the previous append first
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

// A dead letter that was created while the node lacked the key still holds the envelope.
std::optional<DeadLetter> DeadLetters::read(BytesView key, LastAppend& last) const {
  const auto name = store::kDlq.fields_of(key);
  DeadLetter dead_letter{name.dlq_id, name.queue, std::nullopt, {}};
  {
    const auto view = store_.read();
    auto row = store::kDlq.get(view, store::Encoded{key});
    if (!row) return std::nullopt;
    dead_letter.row = *std::move(row);
    if (const Pid pid = dead_letter.row.pid; view->partition(pid))
      dead_letter.partition = view->partition_name(pid);
  }
  if (dead_letter.row.in_log && !read_message(name, dead_letter.row, last)) {
    if (!store::kDlq.contains(store_.read(), name)) return std::nullopt;  // deleted and compacted meanwhile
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
  DeadLetterPage out;
  // Dead letters of one entry have the same time. Their offsets order them, so that a client that replays a
  // page from its end keeps the order of each partition.
  std::set<std::tuple<std::int64_t, Pid, std::int64_t, Bytes>, std::greater<>> newest;
  const Bytes prefix = filter.queue ? store::kDlq.prefix(tenant, *filter.queue) : store::kDlq.prefix(tenant);
  each_row(store_, store::kDlq, prefix, [&](const store::View& view, const StoredDeadLetter& stored) {
    const auto head = head_of(stored.value);
    if (!filter.matches(view, head, stored.value)) return;
    if (!range.visible.everything()) {
      const auto partition =
          view.partition(head.pid) ? std::optional(view.partition_name(head.pid)) : std::nullopt;
      if (!range.visible({stored.key().queue, partition, head.group})) return;
    }
    ++out.total;
    newest.emplace(head.failed_at, head.pid, head.offset, stored.encoded_key);
    if (newest.size() > range.offset + range.limit) newest.erase(std::prev(newest.end()));
  });
  std::size_t bytes = 0;
  LastAppend last;
  const auto first =
      std::next(newest.begin(), static_cast<std::ptrdiff_t>(std::min(range.offset, newest.size())));
  for (auto at = first; at != newest.end() && bytes <= range.bytes_max; ++at) {
    auto dead_letter = read(std::get<Bytes>(*at), last);
    if (!dead_letter) continue;  // deleted meanwhile
    bytes += dead_letter->row.payload.size() + dead_letter->row.error.size() +
             dead_letter->row.transaction_id.size();
    out.dead_letters.push_back(std::move(*dead_letter));
  }
  return out;
}

// An id does not identify its queue, so this tries every queue that has dead letters.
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

std::uint64_t DeadLetters::pinned_bytes(const std::string& tenant) const {
  std::vector<std::tuple<Pid, std::uint64_t, std::uint64_t>> pinned;  // with the offset and the queue id
  each_row(store_, store::kDlq, store::kDlq.prefix(tenant),
           [&](const store::View& view, const StoredDeadLetter& stored) {
             const auto head = head_of(stored.value);
             const auto partition = head.in_log ? view.partition(head.pid) : std::nullopt;
             if (partition && head.offset < partition->log_start)
               pinned.emplace_back(head.pid, head.offset, view.queue(partition->queue)->hash);
           });
  // The keys name no tenant, so this seeks past the partitions of others, and past retained offsets.
  for (std::optional<Bytes> next = Bytes(); next;) {
    RowScan scan(store_, store::kRedriven, {});
    scan.start_at(*std::exchange(next, std::nullopt));
    const auto visit = [&](const store::View& view, const store::DlqByPosKey& at) {
      const store::Queue* queue = queue_of_partition(view, at.pid);
      if (queue != nullptr && queue->tenant == tenant && at.offset < view.partition(at.pid)->log_start)
        pinned.emplace_back(at.pid, at.offset, queue->hash);
      else
        next = after_name(store::kRedriven.prefix(at.pid, at.group));
      return !next;
    };
    scan.run(visit);
  }
  std::ranges::sort(pinned);
  std::uint64_t bytes = 0;
  std::pair<Pid, std::uint64_t> counted_to;
  for (const auto& [pid, offset, queue_id] : pinned) {
    if (reader_ == nullptr || std::pair(pid, offset) < counted_to) continue;
    const auto append = reader_->locate_append(pid, queue_id, offset).value_or(std::nullopt);
    if (!append) continue;
    bytes += append->stored_bytes;
    counted_to = {pid, append->end};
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

}  // namespace queen::broker
