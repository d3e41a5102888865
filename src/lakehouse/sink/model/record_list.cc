#include "sink/model/record_list.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "base/invariant.h"

namespace queen::sink {
namespace {

// The size of a block of buffered records. It is small enough to stay below malloc's mmap threshold, and to
// make splitting a block cheap.
constexpr std::size_t kBlockBytes = 64 << 10;

// Precedes the strings of each record in a block of buffered records. This format is never persisted.
struct RecordHeader {
  std::uint64_t offset;
  std::int64_t ts;
  std::uint32_t id_bytes, payload_bytes;
  std::uint16_t message_id_bytes, trace_id_bytes, producer_bytes, incarnation_bytes;
};
static_assert(sizeof(RecordHeader) == 32);

std::array<std::string_view, 6> texts_of(const RecordView& record) {
  const auto& [message_id, trace_id, producer, incarnation] = record.identity;
  return {record.transaction_id, record.payload, message_id, trace_id, producer, incarnation};
}

std::size_t packed_bytes(const RecordView& record) {
  std::size_t bytes = sizeof(RecordHeader);
  for (const std::string_view text : texts_of(record)) bytes += text.size();
  return bytes;
}

}  // namespace

std::uint64_t weight_of(std::string_view partition, const RecordView& record) {
  constexpr std::uint64_t kPerRecord = 64;
  constexpr std::uint64_t kNull = 4;
  const std::uint64_t payload = record.payload.empty() ? kNull : record.payload.size();
  return kPerRecord + record.transaction_id.size() + partition.size() + payload +
         record.identity.trace_id.size() + record.identity.producer.size();
}

RecordView RecordList::Iterator::operator*() const {
  RecordHeader head;
  std::memcpy(&head, block_->bytes.data() + at_, sizeof head);
  const char* next = block_->bytes.data() + at_ + sizeof head;
  const auto take = [&next](std::size_t bytes) {
    return std::string_view(std::exchange(next, next + bytes), bytes);
  };
  return {head.offset,
          head.ts,
          take(head.id_bytes),
          take(head.payload_bytes),
          {take(head.message_id_bytes), take(head.trace_id_bytes), take(head.producer_bytes),
           take(head.incarnation_bytes)}};
}

RecordList::Iterator& RecordList::Iterator::operator++() {
  at_ += packed_bytes(**this);
  if (at_ == block_->bytes.size()) *this = Iterator(block_ + 1);
  return *this;
}

RecordList::RecordList(std::span<const RecordView> records) {
  while (!records.empty()) {
    std::size_t count = 0, bytes = 0;
    while (count < records.size() && bytes < kBlockBytes) bytes += packed_bytes(records[count++]);
    add_block(records.first(count), bytes);
    records = records.subspan(count);
  }
}

void RecordList::add_block(std::span<const RecordView> records, std::size_t bytes) {
  INVARIANT(!records.empty(), "an empty block");
  Block& block = blocks_.emplace_back();
  block.bytes.reserve(bytes);
  block.records = records.size();
  for (const RecordView& record : records) {
    const auto size = [](std::string_view text) { return static_cast<std::uint16_t>(text.size()); };
    const lake::Identity& ids = record.identity;
    const RecordHeader head{.offset = record.offset,
                            .ts = record.ts,
                            .id_bytes = static_cast<std::uint32_t>(record.transaction_id.size()),
                            .payload_bytes = static_cast<std::uint32_t>(record.payload.size()),
                            .message_id_bytes = size(ids.message_id),
                            .trace_id_bytes = size(ids.trace_id),
                            .producer_bytes = size(ids.producer),
                            .incarnation_bytes = size(ids.incarnation)};
    block.bytes.append(reinterpret_cast<const char*>(&head), sizeof head);
    for (const std::string_view text : texts_of(record)) block.bytes.append(text);
    block.weight += weight_of("", record);
  }
  INVARIANT(block.bytes.size() == bytes, "a block of {} bytes was sized for {}", block.bytes.size(), bytes);
}

void RecordList::append(RecordList more) {
  blocks_.insert(blocks_.end(), std::make_move_iterator(more.blocks_.begin()),
                 std::make_move_iterator(more.blocks_.end()));
}

RecordList RecordList::split_off(Iterator from) {
  RecordList kept, tail;
  if (from == begin()) {
    std::swap(blocks_, tail.blocks_);
    return tail;
  }

  const auto first = blocks_.begin() + (from.block_ - blocks_.data());
  const bool inside = from.at_ > 0;
  if (inside) {
    kept = RecordList(std::vector<RecordView>(Iterator(from.block_), from));
    tail = RecordList(std::vector<RecordView>(from, Iterator(from.block_ + 1)));
  }
  std::move(inside ? first + 1 : first, blocks_.end(), std::back_inserter(tail.blocks_));
  blocks_.erase(first, blocks_.end());
  append(std::move(kept));
  return tail;
}

RecordList::Iterator RecordList::lower_bound(std::int64_t ts) const {
  const auto above = std::partition_point(blocks_.begin(), blocks_.end(),
                                          [ts](const Block& block) { return (*Iterator(&block)).ts < ts; });
  if (above == blocks_.begin()) return begin();
  return std::find_if(Iterator(&*std::prev(above)), end(),
                      [ts](const RecordView& record) { return record.ts >= ts; });
}

RecordView RecordList::back() const {
  INVARIANT(!empty(), "the last record of an empty list");
  RecordView last;
  for (Iterator at(&blocks_.back()); at != end(); ++at) last = *at;
  return last;
}

std::uint64_t RecordList::size() const {
  std::uint64_t records = 0;
  for (const Block& block : blocks_) records += block.records;
  return records;
}

std::uint64_t RecordList::weight(std::string_view partition) const {
  std::uint64_t sum = 0;
  for (const Block& block : blocks_) sum += block.weight + block.records * partition.size();
  return sum;
}

}  // namespace queen::sink
