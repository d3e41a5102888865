#include "sink/window/record_list.h"

#include <algorithm>
#include <cstring>

namespace queen::sink {
namespace {

// Small enough to stay below malloc's mmap threshold and to make splits cheap.
constexpr std::size_t kBlockBytes = 64 << 10;

// Precedes each record's transaction id and payload. This format is never persisted.
struct RecordHeader {
  std::uint64_t offset;
  std::int64_t ts;
  std::uint32_t id_bytes, payload_bytes;
};
static_assert(sizeof(RecordHeader) == 24);

std::size_t packed_bytes(const RecordView& record) {
  return sizeof(RecordHeader) + record.transaction_id.size() + record.payload.size();
}

}  // namespace

std::uint64_t weight_of(std::string_view partition, const RecordView& record) {
  constexpr std::uint64_t kPerRecord = 64;
  constexpr std::uint64_t kNull = 4;
  const std::uint64_t payload = record.payload.empty() ? kNull : record.payload.size();
  return kPerRecord + record.transaction_id.size() + partition.size() + payload;
}

RecordView RecordList::Iterator::operator*() const {
  RecordHeader head;
  std::memcpy(&head, block_->bytes.data() + at_, sizeof head);
  const char* const texts = block_->bytes.data() + at_ + sizeof head;
  return {head.offset, head.ts, {texts, head.id_bytes}, {texts + head.id_bytes, head.payload_bytes}};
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
  Block& block = blocks_.emplace_back();
  block.bytes.reserve(bytes);
  block.records = records.size();
  for (const RecordView& record : records) {
    const RecordHeader head{record.offset, record.ts,
                            static_cast<std::uint32_t>(record.transaction_id.size()),
                            static_cast<std::uint32_t>(record.payload.size())};
    block.bytes.append(reinterpret_cast<const char*>(&head), sizeof head);
    block.bytes.append(record.transaction_id).append(record.payload);
    block.weight += weight_of("", record);
  }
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
