#include "postgres/source/bundle.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::postgres {

void Bundle::add(std::string_view queue, std::string_view partition, std::string_view transaction_id,
                 std::string_view payload) {
  text_.append(partition).append(transaction_id).append(payload);
  messages_.push_back({.queue = queue,
                       .partition_bytes = partition.size(),
                       .id_bytes = transaction_id.size(),
                       .payload_bytes = payload.size()});
}

void Bundle::cut(Cut cut) {
  cut.messages = messages_.size();
  cut.bytes = text_.size();

  const bool adds_messages = cut.messages > (cuts_.empty() ? 0 : cuts_.back().messages);
  if (!adds_messages && !cut.is_boundary) return;
  if (!adds_messages && !cuts_.empty()) cuts_.pop_back();
  cuts_.push_back(cut);
}

const Cut* Bundle::last_boundary() const {
  const auto found =
      std::find_if(cuts_.rbegin(), cuts_.rend(), [](const Cut& cut) { return cut.is_boundary; });
  return found == cuts_.rend() ? nullptr : &*found;
}

const Cut& Bundle::choose(const BundleLimits& limits) const {
  INVARIANT(has_cuts(), "a bundle of {} messages has no cut", messages_.size());

  const Cut* boundary = nullptr;
  const Cut* inside = &cuts_.front();
  for (const Cut& cut : cuts_) {
    const bool has_whole_transaction = boundary != nullptr && boundary->messages > 0;
    const std::size_t messages_max = has_whole_transaction ? limits.messages : limits.transaction_messages;
    if (cut.messages > messages_max || cut.bytes > limits.bytes) break;
    (cut.is_boundary ? boundary : inside) = &cut;
  }
  return boundary != nullptr ? *boundary : *inside;
}

bool Bundle::has_cut_before(const Cut& end, bool whole) const {
  return std::ranges::any_of(cuts_, [&](const Cut& cut) {
    return cut.messages > 0 && cut.messages < end.messages && (cut.is_boundary || !whole);
  });
}

std::vector<broker::PushItem> Bundle::items(const Cut& end) const {
  std::vector<broker::PushItem> items;
  items.reserve(end.messages);

  ByteReader text(text_);
  for (const Message& message : std::span(messages_).first(end.messages)) {
    broker::PushItem& item = items.emplace_back();
    item.queue = message.queue;
    item.partition = text.take(message.partition_bytes);
    item.transaction_id = text.take(message.id_bytes);
    item.payload = text.take(message.payload_bytes);
    item.null_payload = item.payload.empty();
  }
  return items;
}

void Bundle::remove_through(const Cut& end) {
  const std::size_t messages = end.messages, bytes = end.bytes;
  cuts_.erase(cuts_.begin(), cuts_.begin() + (&end - cuts_.data()) + 1);
  messages_.erase(messages_.begin(), messages_.begin() + static_cast<std::ptrdiff_t>(messages));
  text_.erase(0, bytes);

  for (Cut& cut : cuts_) {
    cut.messages -= messages;
    cut.bytes -= bytes;
  }

  // Otherwise one large row would keep its memory for as long as the source runs.
  constexpr std::size_t kKeptBytes = 1 << 20;
  if (text_.capacity() > kKeptBytes + 2 * text_.size()) text_.shrink_to_fit();
}

}  // namespace queen::postgres
