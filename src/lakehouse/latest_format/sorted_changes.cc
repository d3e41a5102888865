#include "latest_format/sorted_changes.h"

#include <zstd.h>

#include <algorithm>
#include <array>
#include <functional>
#include <tuple>

#include "base/async/give_way.h"
#include "base/hash.h"
#include "base/invariant.h"

namespace queen::latest {
namespace {

Change change_in(BytesView encoded) {
  ByteReader in(encoded);
  return read_change(in);
}

// Sorted changes lie all over their chunks, so this also asks the processor for one that is soon needed.
BytesView fetch_change(const HeldRun& run, std::size_t index) {
  constexpr std::size_t kChangesAhead = 4, kCacheLineBytes = 64, kFetchedBytesMax = 512;
  if (index + kChangesAhead < run.changes.size()) {
    const BytesView soon = run.changes[index + kChangesAhead].substr(0, kFetchedBytesMax);
    for (std::size_t at = 0; at < soon.size(); at += kCacheLineBytes) __builtin_prefetch(&soon[at]);
  }
  return run.changes[index];
}

}  // namespace

void ChangeBuffer::add(const Change& change) {
  constexpr std::size_t kChunkBytesMax = 1 << 20;
  INVARIANT(sorted_.changes.empty(), "a change would be missing from the run that is being written");
  const std::size_t bytes = encoded_bytes(change);
  if (chunks_.empty() || chunks_.back().size() + bytes > chunks_.back().capacity())
    chunks_.emplace_back().reserve(std::max(bytes, std::min<std::size_t>(bytes_, kChunkBytesMax)));
  Bytes& chunk = chunks_.back();
  append_change(chunk, change);
  bytes_ += bytes;

  std::array<char, 2 * sizeof(std::uint64_t)> start{};
  change.key.copy(start.data(), start.size());
  entries_.push_back({.head = load_be<std::uint64_t>(start.data()),
                      .neck = load_be<std::uint64_t>(start.data() + sizeof(std::uint64_t)),
                      .encoded = BytesView(chunk).substr(chunk.size() - bytes)});
}

HeldRun ChangeBuffer::take_sorted() {
  const auto start_of = [](const Entry& entry) { return std::tie(entry.head, entry.neck); };
  constexpr std::size_t kComparisonsPerTurn = 4096;
  std::size_t comparisons = 0;
  std::ranges::sort(entries_, [&](const Entry& one, const Entry& other) {
    if (++comparisons % kComparisonsPerTurn == 0) give_way();
    if (start_of(one) != start_of(other)) return start_of(one) < start_of(other);
    const Change first = change_in(one.encoded), second = change_in(other.encoded);
    return std::tie(first.key, first.position) < std::tie(second.key, second.position);
  });

  // A change that leaves values unchanged needs those before it, which may also be in other runs.
  const auto replaces = [&start_of](const Entry& later, const Entry& earlier) {
    if (start_of(later) != start_of(earlier)) return false;
    const Change change = change_in(later.encoded);
    return change.unchanged.empty() && change.key == change_in(earlier.encoded).key;
  };
  HeldRun run{.chunks = std::exchange(chunks_, {})};
  run.changes.reserve(entries_.size());
  for (std::size_t i = 0; i < entries_.size(); ++i)
    if (i + 1 == entries_.size() || !replaces(entries_[i + 1], entries_[i]))
      run.changes.push_back(entries_[i].encoded);

  entries_ = std::vector<Entry>();
  bytes_ = 0;
  return run;
}

Result<bool> ChangeBuffer::drain_into(SortedRun& run, std::uint64_t bytes) {
  if (sorted_.changes.empty()) sorted_ = take_sorted();

  for (std::uint64_t done = 0; drained_ < sorted_.changes.size();) {
    if (done >= bytes) return false;
    const BytesView encoded = fetch_change(sorted_, drained_++);
    done += encoded.size();
    block_ += encoded;

    if (block_.size() < block_bytes_ && drained_ < sorted_.changes.size()) continue;
    if (const Status ended = end_block(run); !ended) return ended.error();
  }

  sorted_ = {};
  drained_ = 0;
  return true;
}

Status ChangeBuffer::end_block(SortedRun& run) {
  constexpr int kFastLevel = -1;
  compressed_.resize(ZSTD_compressBound(block_.size()));
  const std::size_t size =
      ZSTD_compress(compressed_.data(), compressed_.size(), block_.data(), block_.size(), kFastLevel);
  if (ZSTD_isError(size) != 0) return Error{Errc::unavailable, ZSTD_getErrorName(size)};

  const BytesView stored = BytesView(compressed_).substr(0, size);
  run.blocks.push_back({.position = run.content.size(),
                        .bytes = size,
                        .decoded_bytes = block_.size(),
                        .hash = xxh3_64(stored, hash_seed_)});
  run.content += stored;
  block_.clear();
  return {};
}

RunMerge::RunMerge(std::vector<std::vector<RunBlock>> stored, HeldRun held, std::uint64_t read_bytes,
                   std::uint64_t hash_seed)
    : read_bytes_(read_bytes), hash_seed_(hash_seed), held_(std::move(held)) {
  stored.emplace_back();
  for (std::vector<RunBlock>& blocks : stored) {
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

    if (!first_ && !heap_.empty()) {
      std::ranges::pop_heap(heap_, std::bind_front(&RunMerge::comes_later, this));
      first_ = heap_.back();
      heap_.pop_back();
    }
    if (!first_ && !has_current_) return nullptr;
    is_ready_ = !first_ || (has_current_ && cursors_[*first_].change.key != current_.key);
    if (is_ready_) break;

    take(cursors_[*first_]);
    to_move_.push_back(*std::exchange(first_, std::nullopt));
  }
  return &current_;
}

void RunMerge::supply(Bytes bytes) {
  Cursor& cursor = cursors_[wanted_->run];
  cursor.stored = std::move(bytes);
  cursor.stored_from = std::exchange(wanted_, std::nullopt)->range.position;
}

// Ranks the cursor by its next change, unless it has ended or its next block is wanted.
Status RunMerge::advance(std::size_t run) {
  Cursor& cursor = cursors_[run];
  if (run + 1 == cursors_.size() && next_held_ < held_.changes.size())
    cursor.rest = fetch_change(held_, next_held_++);
  if (cursor.rest.empty() && cursor.next_block < cursor.blocks.size())
    if (const Status read = read_block(run); !read) return read;
  if (cursor.rest.empty()) return {};

  ByteReader in(cursor.rest);
  cursor.change = read_change(in);
  if (!in.ok()) return Error{Errc::corrupt, "a run of changes ends inside one"};
  cursor.encoded = cursor.rest.substr(0, cursor.rest.size() - in.left());
  cursor.rest = in.rest();

  // Runs of ascending keys hardly overlap, so the cursor that was first mostly stays so.
  if (to_move_.size() == 1 && (heap_.empty() || !comes_later(run, heap_.front()))) {
    first_ = run;
    return {};
  }
  heap_.push_back(run);
  std::ranges::push_heap(heap_, std::bind_front(&RunMerge::comes_later, this));
  return {};
}

// Decompresses the next block of a stored run, or sets `wanted_`.
Status RunMerge::read_block(std::size_t run) {
  Cursor& cursor = cursors_[run];
  const RunBlock& block = cursor.blocks[cursor.next_block];
  if (block.position >= cursor.stored_from + cursor.stored.size()) {
    wanted_ = {.run = run, .range = {.position = block.position, .bytes = block.bytes}};
    for (std::size_t i = cursor.next_block + 1;
         i < cursor.blocks.size() && wanted_->range.bytes < read_bytes_; ++i)
      wanted_->range.bytes += cursor.blocks[i].bytes;
    return {};
  }

  const BytesView stored = BytesView(cursor.stored).substr(block.position - cursor.stored_from, block.bytes);
  cursor.block.resize(block.decoded_bytes);
  if (xxh3_64(stored, hash_seed_) != block.hash ||
      ZSTD_decompress(cursor.block.data(), cursor.block.size(), stored.data(), stored.size()) !=
          block.decoded_bytes)
    return Error{Errc::corrupt, "a run of changes is not as it was written"};
  cursor.rest = cursor.block;
  ++cursor.next_block;
  return {};
}

// The cursor must advance to show whether a later change has the key. That replaces its block only after the
// last change there, which is therefore copied.
void RunMerge::take(const Cursor& cursor) {
  if (has_current_ && !cursor.change.unchanged.empty()) {
    Bytes storage, encoded;
    append_change(encoded, completed(cursor.change, current_, storage));
    current_encoded_ = std::move(encoded);
    current_ = change_in(current_encoded_);
  } else if (cursor.rest.empty() && !cursor.blocks.empty()) {
    current_encoded_ = cursor.encoded;
    current_ = change_in(current_encoded_);
  } else {
    current_ = cursor.change;
  }
  has_current_ = true;
}

bool RunMerge::comes_later(std::size_t one, std::size_t other) const {
  const Change &first = cursors_[one].change, &second = cursors_[other].change;
  return std::tie(first.key, first.position, one) > std::tie(second.key, second.position, other);
}

}  // namespace queen::latest
