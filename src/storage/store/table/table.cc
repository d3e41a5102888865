#include "store/table/table.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "store/schema/key_order.h"

namespace queen::store::detail {
namespace {

// A block of rows below this size is merged with the next block if the result fits in kJoinedBytesMax.
constexpr std::size_t kSparseBytes = kBlockBytes / 4;
constexpr std::size_t kJoinedBytesMax = kBlockBytes * 3 / 4;

}  // namespace

// Returns the eight bytes of `key` after the common prefix, as an integer. If two keys give the same integer,
// find() compares them in full.
std::uint64_t BlockIndex::Heads::head_of(BytesView key) const {
  std::uint64_t out = 0;
  const BytesView rest = key.substr(std::min(key.size(), prefix.size()), sizeof out);
  for (std::size_t i = 0; i < sizeof out; ++i)
    out = out << 8 | (i < rest.size() ? static_cast<std::uint8_t>(rest[i]) : 0U);
  return out;
}

template <class KeyAt>
std::size_t BlockIndex::Heads::find(BytesView key, std::size_t count, const KeyAt& key_at) const {
  if (count == 1) return 0;
  const int side = compare(key.substr(0, prefix.size()), prefix);
  if (side != 0) return side < 0 ? 0 : count - 1;

  const std::uint64_t head = head_of(key);
  const auto begin = heads.begin() + 1;
  auto from = std::lower_bound(begin, heads.end(), head);
  const auto to = from != heads.end() && *from == head ? std::upper_bound(from, heads.end(), head) : from;

  auto low = static_cast<std::size_t>(from - heads.begin());
  auto high = static_cast<std::size_t>(to - heads.begin());
  while (low < high) {
    const std::size_t middle = (low + high) / 2;
    if (compare(key_at(middle), key) <= 0)
      low = middle + 1;
    else
      high = middle;
  }
  return low - 1;
}

template <class KeyAt>
void BlockIndex::Heads::rebuild(std::size_t count, const KeyAt& key_at) {
  prefix.clear();
  // The keys are sorted, so the common prefix of the outermost keys is common to all keys between them.
  if (count > 1) prefix = key_at(1).substr(0, common_prefix(key_at(1), key_at(count - 1)));
  heads.assign(count, 0);
  for (std::size_t i = 1; i < count; ++i) heads[i] = head_of(key_at(i));
}

BlockIndex::BlockIndex() {
  auto run = std::make_unique<Run>();
  run->bounds.emplace_back();
  run->blocks.emplace_back();
  rebuild(*run);
  runs_.push_back(std::move(run));
  rebuild_top();
}

BlockIndex::Location BlockIndex::find(BytesView key) const {
  const std::size_t run =
      top_.find(key, runs_.size(), [&](std::size_t i) { return BytesView(runs_[i]->bounds.front()); });
  const Run& found = *runs_[run];
  return {run, found.order.find(key, found.bounds.size(),
                                [&](std::size_t i) { return BytesView(found.bounds[i]); })};
}

bool BlockIndex::next(Location& location) const {
  if (location.at + 1 < runs_[location.run]->blocks.size()) {
    ++location.at;
    return true;
  }
  if (location.run + 1 == runs_.size()) return false;
  location = {location.run + 1, 0};
  return true;
}

bool BlockIndex::previous(Location& location) const {
  if (location.at > 0) {
    --location.at;
    return true;
  }
  if (location.run == 0) return false;
  location = {location.run - 1, runs_[location.run - 1]->blocks.size() - 1};
  return true;
}

BlockIndex::Location BlockIndex::insert_after(Location location, Bytes bound, Block block) {
  if (runs_[location.run]->blocks.size() == kRunMax) {
    split_run(location.run);
    const std::size_t left = runs_[location.run]->blocks.size();
    if (location.at >= left) location = {location.run + 1, location.at - left};
  }
  Run& run = *runs_[location.run];
  ++location.at;
  run.blocks.insert(run.blocks.begin() + static_cast<std::ptrdiff_t>(location.at), std::move(block));
  insert_bound(run, location.at, std::move(bound));
  ++size_;
  return location;
}

void BlockIndex::insert_bound(Run& run, std::size_t at, Bytes bound) {
  INVARIANT(at > 0 && bound > run.bounds[at - 1], "a block's bound is out of order");
  const bool fits = run.bounds.size() > 1 && bound.starts_with(run.order.prefix);
  const std::uint64_t head = run.order.head_of(bound);
  run.bounds.insert(run.bounds.begin() + static_cast<std::ptrdiff_t>(at), std::move(bound));
  if (!fits) return rebuild(run);
  run.order.heads.insert(run.order.heads.begin() + static_cast<std::ptrdiff_t>(at), head);
}

void BlockIndex::split_run(std::size_t at) {
  Run& run = *runs_[at];
  auto right = std::make_unique<Run>();
  const auto middle = static_cast<std::ptrdiff_t>(run.blocks.size() / 2);
  right->bounds.assign(std::make_move_iterator(run.bounds.begin() + middle),
                       std::make_move_iterator(run.bounds.end()));
  right->blocks.assign(std::make_move_iterator(run.blocks.begin() + middle),
                       std::make_move_iterator(run.blocks.end()));
  run.bounds.resize(static_cast<std::size_t>(middle));
  run.blocks.resize(static_cast<std::size_t>(middle));
  rebuild(run);
  rebuild(*right);
  runs_.insert(runs_.begin() + static_cast<std::ptrdiff_t>(at) + 1, std::move(right));
  rebuild_top();
}

void BlockIndex::erase(Location location) {
  INVARIANT(location != first(), "cannot erase the first block of a table");
  Run& run = *runs_[location.run];
  const auto at = static_cast<std::ptrdiff_t>(location.at);
  run.blocks.erase(run.blocks.begin() + at);
  run.bounds.erase(run.bounds.begin() + at);
  --size_;

  if (run.blocks.empty()) {
    runs_.erase(runs_.begin() + static_cast<std::ptrdiff_t>(location.run));
    return rebuild_top();
  }
  if (location.at > 0) {
    run.order.heads.erase(run.order.heads.begin() + at);
    return;
  }

  // Erasing the first block of this array has changed the array's lowest key. The key fragments that speed up
  // searches depend on it, so rebuild them, both for this array and for the list of all arrays.
  rebuild(run);
  rebuild_top();
}

void BlockIndex::rebuild(Run& run) {
  run.order.rebuild(run.bounds.size(), [&](std::size_t i) { return BytesView(run.bounds[i]); });
}

void BlockIndex::rebuild_top() {
  top_.rebuild(runs_.size(), [&](std::size_t i) { return BytesView(runs_[i]->bounds.front()); });
}

void KeyList::add(BytesView key) {
  bytes_.append(key);
  ends_.push_back(bytes_.size());
}

std::vector<BytesView> KeyList::sorted() const {
  std::vector<BytesView> out;
  out.reserve(ends_.size());
  std::size_t begin = 0;
  for (const std::size_t end : ends_) {
    out.emplace_back(bytes_.data() + begin, end - begin);
    begin = end;
  }
  std::sort(out.begin(), out.end());
  out.erase(std::unique(out.begin(), out.end()), out.end());
  return out;
}

std::optional<Table::RowRef> Table::find(BytesView key) const {
  const Block& block = blocks_.block(blocks_.find(key));
  const auto position = block.find(key);
  if (!position.exact) return std::nullopt;
  return RowRef{block.value_at(position.index), block.checksum_at(position.index)};
}

void Table::put(BytesView key, BytesView value, std::uint64_t checksum) {
  Location at = blocks_.find(key);
  Block* block = &blocks_.block(at);
  auto position = block->find(key);
  value_bytes_ += value.size();

  if (position.exact) {
    const std::size_t old_bytes = block->value_at(position.index).size();
    value_bytes_ -= old_bytes;
    const bool counted = block->mark_at(position.index) == generation_;
    dirty_value_bytes_ += value.size() - (counted ? std::min(old_bytes, value.size()) : 0);
    record_change(*block, position.index, key);
    block->replace(position.index, value, checksum);
    if (block->overfull()) split(at, block->count() / 2);
    return;
  }

  if (block->bytes_with(key, value) > kBlockBytes) {
    at = find_space(at, key, value);
    block = &blocks_.block(at);
    position = block->find(key);
  }
  block->insert(position.index, key, value, checksum, generation_);
  ++rows_;
  if (generation_ != Mark::clean) dirty_.add(key);
  dirty_value_bytes_ += value.size();
}

// Returns a block with room for the new row, splitting or adding blocks as needed. For inserts in key order,
// it splits at the insertion point instead of the middle, so that blocks stay full.
Table::Location Table::find_space(Location at, BytesView key, BytesView value) {
  for (;;) {
    const Block& block = blocks_.block(at);
    if (block.count() == 0 || block.bytes_with(key, value) <= kBlockBytes) return at;
    const std::size_t index = block.find(key).index;
    if (index == block.count()) return add_block_after(at, key);
    if (index == 0) return add_block_before(at, key);
    at = split(at, block.ascends_at(index) ? index : block.count() / 2);
    if (key < blocks_.bound(at)) blocks_.previous(at);
  }
}

Table::Location Table::add_block_after(Location at, BytesView key) {
  const Block& block = blocks_.block(at);
  Bytes last;
  block.key_at(block.count() - 1, last);
  return blocks_.insert_after(at, separator(last, key), Block());
}

Table::Location Table::add_block_before(Location at, BytesView key) {
  Block all = std::move(blocks_.block(at));
  blocks_.block(at) = Block();
  Bytes first;
  all.key_at(0, first);
  at = blocks_.insert_after(at, separator(key, first), std::move(all));
  blocks_.previous(at);
  return at;
}

Table::Location Table::split(Location at, std::size_t index) {
  Block& left = blocks_.block(at);
  Block right = left.split(index);
  Bytes last;
  Bytes first;
  left.key_at(left.count() - 1, last);
  right.key_at(0, first);
  return blocks_.insert_after(at, separator(last, first), std::move(right));
}

void Table::append(BytesView key, BytesView value, std::uint64_t checksum) {
  Location at = blocks_.last();
  INVARIANT(blocks_.block(at).ends_below(key), "rows are loaded out of order");
  if (blocks_.block(at).count() != 0 && blocks_.block(at).bytes_with(key, value) > kBlockBytes) {
    blocks_.block(at).shrink_to_fit();
    at = add_block_after(at, key);
  }
  Block& block = blocks_.block(at);
  block.insert(block.count(), key, value, checksum, Mark::clean);
  value_bytes_ += value.size();
  ++rows_;
}

void Table::record_change(Block& block, std::size_t index, BytesView key) {
  const Mark mark = block.mark_at(index);
  if (mark == generation_) return;
  if (mark != Mark::clean)
    saved_.try_emplace(Bytes(key), SavedRow{Bytes(block.value_at(index)), block.checksum_at(index)});
  block.set_mark(index, generation_);
  dirty_.add(key);
}

bool Table::erase(BytesView key) {
  const Location at = blocks_.find(key);
  Block& block = blocks_.block(at);
  const auto position = block.find(key);
  if (!position.exact) return false;
  record_change(block, position.index, key);
  value_bytes_ -= block.value_at(position.index).size();
  block.erase(position.index);
  --rows_;
  shrink(at);
  return true;
}

void Table::shrink(Location at) {
  Block& block = blocks_.block(at);
  if (block.count() == 0 && at != BlockIndex::first()) {
    blocks_.erase(at);
    return;
  }

  if (block.bytes() >= kSparseBytes) return;
  Location successor = at;
  if (!blocks_.next(successor)) return;
  Block& next = blocks_.block(successor);
  const std::size_t shared = block.count() == 0 ? kKeyBytesMax : block.shared_with(next);
  if (block.bytes_with_prefix(shared) + next.bytes_with_prefix(shared) > kJoinedBytesMax) return;
  block.merge(std::move(next));
  blocks_.erase(successor);
}

void Table::scan(BytesView prefix, BytesView from, const VisitRow& visit, std::size_t skipped) const {
  const BytesView start = std::max(prefix, from);
  Location at = blocks_.find(start);
  std::size_t index = blocks_.block(at).find(start).index + std::min(skipped, rows_);
  Bytes key;
  do {
    const Block& block = blocks_.block(at);
    for (; index < block.count(); ++index) {
      block.key_at(index, key);
      if (!key.starts_with(prefix) || !visit(key, {block.value_at(index), block.checksum_at(index)})) return;
    }
    index -= block.count();
  } while (blocks_.next(at));
}

std::size_t Table::count(BytesView from, BytesView end) const {
  if (end <= from) return 0;
  const Location first = blocks_.find(from), last = blocks_.find(end);
  std::size_t rows = blocks_.block(last).find(end).index;
  for (Location at = first; at != last; blocks_.next(at)) rows += blocks_.block(at).count();
  return rows - blocks_.block(first).find(from).index;
}

std::optional<View::Row> Table::last_at_or_below(BytesView prefix, BytesView to) const {
  if (to < prefix) return std::nullopt;
  // If `to` sorts after all keys that start with `prefix`, search backwards from the end of those keys
  // instead.
  const std::optional<Bytes> end = to.starts_with(prefix) ? std::nullopt : prefix_successor(prefix);
  const BytesView bound = end ? BytesView(*end) : to;

  Location at = blocks_.find(bound);
  const auto position = blocks_.block(at).find(bound);
  std::size_t above = position.index + (position.exact && !end ? 1 : 0);
  while (above == 0) {
    if (!blocks_.previous(at)) return std::nullopt;
    above = blocks_.block(at).count();
  }

  const Block& block = blocks_.block(at);
  View::Row row;
  block.key_at(above - 1, row.key);
  if (!row.key.starts_with(prefix)) return std::nullopt;
  row.value = Bytes(block.value_at(above - 1));
  return row;
}

KeyList Table::end_generation() {
  INVARIANT(saved_.empty(), "{} rows of the previous generation were not collected", saved_.size());
  generation_ = generation_ == Mark::odd ? Mark::even : Mark::odd;
  dirty_value_bytes_ = 0;
  return std::exchange(dirty_, {});
}

std::optional<Table::RowRef> Table::take_changed(BytesView key) {
  if (const auto old = saved_.find(key); old != saved_.end()) {
    taken_ = std::move(old->second);
    saved_.erase(old);
    return RowRef{taken_.value, taken_.checksum};
  }

  Block& block = blocks_.block(blocks_.find(key));
  const auto position = block.find(key);
  // The checkpoint needs the row as it was when the checkpoint began. If the row is missing, or is not marked
  // as changed before that moment, it was deleted then, and any present row was inserted afterwards.
  if (!position.exact || block.mark_at(position.index) == Mark::clean ||
      block.mark_at(position.index) == generation_)
    return std::nullopt;
  block.set_mark(position.index, Mark::clean);
  return RowRef{block.value_at(position.index), block.checksum_at(position.index)};
}

std::size_t Table::block_bytes() const {
  std::size_t out = 0;
  Location at = BlockIndex::first();
  do out += blocks_.block(at).allocated_bytes();
  while (blocks_.next(at));
  return out;
}

}  // namespace queen::store::detail
