#include "store/typed/append_chain.h"

#include <algorithm>
#include <span>

#include "base/prefetch.h"

namespace queen::store::detail {

// One allocation with the metadata of consecutive appends (pushes to one partition). Their fixed-size heads
// follow this struct, and the hashes of their messages' deduplication ids fill the block from its end, so
// that offsets alone locate them. Kafka batches that are stored whole have ids of one fixed size, and get
// blocks of their own.
struct AppendChain::Block {
  static constexpr std::size_t kFullBytes = 4096;
  static constexpr std::uint32_t kUnknownBytes = UINT32_MAX;
  struct Head {
    std::int64_t end, created_at;
    std::uint32_t retained_bytes, checksum;
  };

  std::int64_t base;
  std::uint32_t capacity;  // bytes allocated for the block's data, which follows this struct
  std::uint16_t count;
  bool batches;

  const char* data() const { return reinterpret_cast<const char*>(this + 1); }
  std::span<const Head> heads() const { return {reinterpret_cast<const Head*>(data()), count}; }
  std::int64_t base_of(std::size_t index) const { return index == 0 ? base : heads()[index - 1].end + 1; }
  std::int64_t end() const { return base_of(count) - 1; }
  // Returns the total size of the deduplication hashes of the block's first `appends` appends.
  std::size_t hash_bytes(std::size_t appends) const {
    return batches ? appends * AppendIds::kBatchBytes
                   : static_cast<std::size_t>(base_of(appends) - base) * sizeof(Hash128);
  }
  std::size_t bytes_from(std::size_t index) const {
    return (count - index) * sizeof(Head) + hash_bytes(count) - hash_bytes(index);
  }
  // Returns the index of the first append that ends at or after `offset`. Every append has at least one
  // message, so the distance of `offset` from either end of the block narrows the search. That saves cache
  // misses for consumers, which read near the end.
  std::size_t index_of(std::int64_t offset) const {
    if (offset <= base) return 0;
    if (offset > end()) return count;
    const auto first = heads().end() - std::min<std::int64_t>(end() - offset + 1, count);
    const auto last = heads().begin() + std::min<std::int64_t>(offset - base, count);
    return static_cast<std::size_t>(std::ranges::lower_bound(first, last, offset, {}, &Head::end) -
                                    heads().begin());
  }

  StoredAppend at(std::size_t index) const {
    const Head& head = heads()[index];
    const std::int64_t first = base_of(index);
    const std::size_t through = hash_bytes(index + 1);
    const BytesView hashes(data() + capacity - through, through - hash_bytes(index));
    StoredAppend out{{first, head.end, head.created_at, head.retained_bytes, hashes}, head.checksum};
    if (head.retained_bytes == kUnknownBytes) out.view.retained_bytes.reset();
    return out;
  }
  void add(const StoredAppend& append) {
    const AppendView& view = append.view;
    char* const bytes = reinterpret_cast<char*>(this + 1);
    batches = AppendIds{view.hashes}.is_batch();
    new (bytes + count++ * sizeof(Head))
        Head{view.end, view.created_at, view.retained_bytes.value_or(kUnknownBytes), append.checksum};
    view.hashes.copy(bytes + capacity - hash_bytes(count), view.hashes.size());
  }
};

void AppendChain::FreeBlock::operator()(Block* block) const {
  ::operator delete(block);
}

AppendChain::BlockPtr AppendChain::make_block(std::int64_t base, std::size_t bytes) {
  return BlockPtr(new (::operator new(sizeof(Block) + bytes))
                      Block{base, static_cast<std::uint32_t>(bytes), 0, false});
}

AppendChain::BlockPtr AppendChain::copy_block(const Block& block, std::size_t first, std::size_t free_bytes) {
  BlockPtr copy = make_block(block.base_of(first), block.bytes_from(first) + free_bytes);
  for (std::size_t index = first; index < block.count; ++index) copy->add(block.at(index));
  return copy;
}

std::optional<StoredAppend> AppendChain::next(std::int64_t offset) const {
  if (!last_ || offset > last_->end()) return std::nullopt;
  const Block* block = last_.get();
  if (earlier_ && offset < block->base) {
    // The offset is before the last block. Try the block before the last one first: most readers are near the
    // end, and each step of a binary search is a cache miss.
    const auto from = offset >= earlier_->back()->base ? earlier_->end() - 1 : earlier_->begin();
    const auto found = std::ranges::lower_bound(from, earlier_->end(), offset, {}, &Block::end);
    if (found != earlier_->end()) block = found->get();
  }
  return block->at(block->index_of(offset));
}

// Prefetches the metadata of the partition's last three appends. The address of their deduplication hashes is
// guessed for one message per append; larger appends gain little from prefetching anyway.
void AppendChain::prefetch_last_appends() const {
  if (!last_) return;
  const std::size_t count = last_->count, recent = std::min<std::size_t>(count, 3);
  prefetch_bytes(&last_->heads()[count - recent], recent * sizeof(Block::Head) + 1);
  prefetch_bytes(last_->data() + last_->capacity - (count + 1) * sizeof(Hash128),
                 (recent + 1) * sizeof(Hash128));
}

void AppendChain::add(const StoredAppend& append) {
  const std::size_t bytes = sizeof(Block::Head) + append.view.hashes.size();
  const std::size_t used = last_ ? last_->bytes_from(0) : 0;
  if (!last_) {
    last_ = make_block(append.view.base, bytes);
  } else if (used + bytes > Block::kFullBytes || append.view.base != last_->end() + 1 ||
             AppendIds{append.view.hashes}.is_batch() != last_->batches) {
    if (!earlier_) earlier_ = std::make_unique<std::vector<BlockPtr>>();
    earlier_->push_back(used < std::size_t{last_->capacity} / 8 * 7 ? copy_block(*last_, 0, 0)
                                                                    : std::move(last_));
    // Make the new block's size a multiple of this append's entry size, so that no space is wasted if the
    // following appends are equally large.
    last_ = make_block(append.view.base, std::max<std::size_t>(Block::kFullBytes / bytes, 1) * bytes);
  } else if (used + bytes > last_->capacity) {
    last_ = copy_block(*last_, 0, std::clamp(used / 2 / bytes * bytes, bytes, Block::kFullBytes - used));
  }
  last_->add(append);
}

void AppendChain::drop(std::int64_t offset) {
  if (earlier_) {
    earlier_->erase(earlier_->begin(), std::ranges::lower_bound(*earlier_, offset, {}, &Block::end));
    if (earlier_->empty()) earlier_.reset();
  }
  BlockPtr& first = earlier_ ? earlier_->front() : last_;
  if (!first) return;
  if (const std::size_t kept = first->index_of(offset); kept > 0)
    first = kept < first->count ? copy_block(*first, kept, 0) : nullptr;
}

}  // namespace queen::store::detail
