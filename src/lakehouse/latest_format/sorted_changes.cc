#include "latest_format/sorted_changes.h"

#include <zstd.h>

#include <algorithm>
#include <array>
#include <functional>
#include <tuple>

#include "base/hash.h"
#include "base/invariant.h"

namespace queen::latest {
namespace {

Change change_in(BytesView encoded) {
  ByteReader in(encoded);
  return read_change(in);
}

}  // namespace

void ChangeBuffer::add(const Change& change) {
  constexpr std::size_t kChunkBytesMax = 1 << 20;
  INVARIANT(!drained_, "a change would be missing from the run that is being written");
  scratch_.clear();
  append_change(scratch_, change);

  if (chunks_.empty() || chunks_.back().size() + scratch_.size() > chunks_.back().capacity())
    chunks_.emplace_back().reserve(std::max(scratch_.size(), std::min<std::size_t>(bytes_, kChunkBytesMax)));
  Bytes& chunk = chunks_.back().append(scratch_);
  bytes_ += scratch_.size();

  std::array<char, 2 * sizeof(std::uint64_t)> start{};
  change.key.copy(start.data(), start.size());
  entries_.push_back({.head = load_be<std::uint64_t>(start.data()),
                      .neck = load_be<std::uint64_t>(start.data() + sizeof(std::uint64_t)),
                      .encoded = BytesView(chunk).substr(chunk.size() - scratch_.size())});
}

Result<bool> ChangeBuffer::drain_into(SortedRun& run, std::uint64_t bytes) {
  if (!drained_) {
    std::ranges::sort(entries_, [](const Entry& one, const Entry& other) {
      if (one.head != other.head || one.neck != other.neck)
        return std::tie(one.head, one.neck) < std::tie(other.head, other.neck);
      const int order = key_of_change(one.encoded).compare(key_of_change(other.encoded));
      return order != 0 ? order < 0 : change_in(one.encoded).position < change_in(other.encoded).position;
    });
    drained_ = 0;
  }

  for (std::uint64_t done = 0; *drained_ < entries_.size(); ++*drained_) {
    if (done >= bytes) return false;
    const BytesView encoded = entries_[*drained_].encoded;
    const BytesView next = *drained_ + 1 < entries_.size() ? entries_[*drained_ + 1].encoded : "";
    done += encoded.size();

    // A change that leaves values unchanged needs those before it, which may also be in other runs.
    const bool is_replaced =
        key_of_change(next) == key_of_change(encoded) && change_in(next).unchanged.empty();
    if (!is_replaced) block_ += encoded;
    if (block_.size() < block_bytes_ && !next.empty()) continue;
    if (const Status ended = end_block(run); !ended) return ended.error();
  }

  chunks_.clear();
  entries_.clear();
  bytes_ = 0;
  drained_.reset();
  return true;
}

Status ChangeBuffer::end_block(SortedRun& run) {
  constexpr int kFastLevel = -1;
  if (block_.empty()) return {};

  scratch_.resize(ZSTD_compressBound(block_.size()));
  const std::size_t size =
      ZSTD_compress(scratch_.data(), scratch_.size(), block_.data(), block_.size(), kFastLevel);
  if (ZSTD_isError(size) != 0) return Error{Errc::unavailable, ZSTD_getErrorName(size)};

  const BytesView stored = BytesView(scratch_).substr(0, size);
  run.blocks.push_back({.position = run.content.size(),
                        .bytes = size,
                        .decoded_bytes = block_.size(),
                        .hash = xxh3_64(stored, hash_seed_)});
  run.content += stored;
  block_.clear();
  return {};
}

RunMerge::RunMerge(std::vector<std::vector<RunBlock>> runs, std::uint64_t read_bytes, std::uint64_t hash_seed)
    : read_bytes_(read_bytes), hash_seed_(hash_seed) {
  for (std::vector<RunBlock>& blocks : runs) {
    to_move_.push_back(cursors_.size());
    cursors_.push_back({.blocks = std::move(blocks)});
  }
}

Result<const Change*> RunMerge::peek() {
  while (!is_ready_) {
    for (; !to_move_.empty(); to_move_.pop_back()) {
      if (const Status moved = advance(to_move_.back()); !moved) return moved.error();
      if (wanted_) return nullptr;
    }

    if (heap_.empty() && !has_current_) return nullptr;
    is_ready_ = heap_.empty() || (has_current_ && cursors_[heap_.front()].change.key != current_.key);
    if (is_ready_) break;

    std::ranges::pop_heap(heap_, std::bind_front(&RunMerge::comes_later, this));
    take(cursors_[heap_.back()]);
    to_move_.push_back(heap_.back());
    heap_.pop_back();
  }
  return &current_;
}

void RunMerge::supply(Bytes bytes) {
  Cursor& cursor = cursors_[wanted_->run];
  cursor.stored = std::move(bytes);
  cursor.stored_from = std::exchange(wanted_, std::nullopt)->range.position;
}

// Puts the cursor on the heap with its next change, unless it has ended or its next block is wanted.
Status RunMerge::advance(std::size_t run) {
  Cursor& cursor = cursors_[run];
  if (cursor.rest.empty()) {
    if (cursor.next_block == cursor.blocks.size()) return {};
    const RunBlock& block = cursor.blocks[cursor.next_block];

    if (block.position >= cursor.stored_from + cursor.stored.size()) {
      wanted_ = {.run = run, .range = {.position = block.position, .bytes = block.bytes}};
      for (std::size_t i = cursor.next_block + 1;
           i < cursor.blocks.size() && wanted_->range.bytes < read_bytes_; ++i)
        wanted_->range.bytes += cursor.blocks[i].bytes;
      return {};
    }

    const BytesView stored =
        BytesView(cursor.stored).substr(block.position - cursor.stored_from, block.bytes);
    cursor.block.resize(block.decoded_bytes);
    if (xxh3_64(stored, hash_seed_) != block.hash ||
        ZSTD_decompress(cursor.block.data(), cursor.block.size(), stored.data(), stored.size()) !=
            block.decoded_bytes)
      return Error{Errc::corrupt, "a run of changes is not as it was written"};
    cursor.rest = cursor.block;
    ++cursor.next_block;
  }

  ByteReader in(cursor.rest);
  cursor.change = read_change(in);
  if (!in.ok()) return Error{Errc::corrupt, "a run of changes ends inside one"};
  cursor.encoded = cursor.rest.substr(0, cursor.rest.size() - in.left());
  cursor.rest = in.rest();

  heap_.push_back(run);
  std::ranges::push_heap(heap_, std::bind_front(&RunMerge::comes_later, this));
  return {};
}

// The change is copied, because its cursor must advance to show whether a later one has its key.
void RunMerge::take(const Cursor& cursor) {
  if (has_current_ && !cursor.change.unchanged.empty()) {
    Bytes storage, encoded;
    append_change(encoded, completed(cursor.change, current_, storage));
    current_encoded_ = std::move(encoded);
  } else {
    current_encoded_ = cursor.encoded;
  }
  current_ = change_in(current_encoded_);
  has_current_ = true;
}

bool RunMerge::comes_later(std::size_t one, std::size_t other) const {
  const Change &first = cursors_[one].change, &second = cursors_[other].change;
  return std::tie(first.key, first.position, one) > std::tie(second.key, second.position, other);
}

}  // namespace queen::latest
