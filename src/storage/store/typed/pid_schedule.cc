#include "store/typed/pid_schedule.h"

#include <algorithm>
#include <bit>

namespace queen::store {
namespace {

// A branch-free std::ranges::partition_point(). With random partition ids, a branch would be mispredicted at
// every other step.
auto first_not(auto& sorted, const auto& is_before) {
  auto at = sorted.begin();
  for (auto count = std::ssize(sorted); count > 0; count /= 2)
    at += is_before(at[count / 2]) * (count - count / 2);
  return at;
}

auto entry_from(auto& entries, Pid pid) {
  return first_not(entries, [pid](const auto& entry) { return entry.pid.value < pid.value; });
}

auto section_from(auto& sections, Pid pid) {
  return first_not(sections,
                   [pid](const auto& one) { return one.first < pid.value / PidSchedule::kSectionPids; });
}

}  // namespace

namespace detail {

// Recomputes the earliest due time of the leaf's partitions. It is known to be at least `at_least_us`, so an
// entry with that time ends the search. In a busy leaf most entries have the same time, so that usually
// happens at once.
void ScheduleSection::Leaf::find_earliest(std::int64_t at_least_us) {
  earliest_us = kNever;
  for (auto entry = entries.rbegin(); entry != entries.rend() && earliest_us > at_least_us; ++entry)
    earliest_us = std::min(earliest_us, entry->due_us);
}

std::size_t ScheduleSection::leaf_of(Pid pid) const {
  const auto after = first_not(leaves_, [pid](const Leaf& leaf) { return leaf.from.value <= pid.value; });
  return static_cast<std::size_t>(after - leaves_.begin()) - 1;
}

std::int64_t ScheduleSection::due_us(Pid pid) const {
  if (size_ == 0) return kNever;
  const auto& entries = leaves_[leaf_of(pid)].entries;
  const auto at = entry_from(entries, pid);
  return at != entries.end() && at->pid == pid ? at->due_us : kNever;
}

std::int64_t ScheduleSection::set(Pid pid, std::int64_t due_us) {
  if (leaves_.empty()) leaves_.emplace_back();
  const std::size_t index = leaf_of(pid);
  Leaf& leaf = leaves_[index];
  const auto at = entry_from(leaf.entries, pid);
  const std::int64_t former_us = at != leaf.entries.end() && at->pid == pid ? at->due_us : kNever;
  if (due_us == former_us) return former_us;

  if (former_us == kNever) {
    leaf.entries.insert(at, {pid, due_us});
    ++size_;
  } else if (due_us == kNever) {
    leaf.entries.erase(at);
    --size_;
  } else {
    at->due_us = due_us;
  }

  const std::int64_t earliest_before = leaf.earliest_us;
  leaf.earliest_us = std::min(leaf.earliest_us, due_us);
  if (former_us == leaf.earliest_us) leaf.find_earliest(former_us);
  if (leaf.earliest_us != earliest_before && !tree_.empty()) update_tree(index, index);

  if (leaf.entries.size() == kLeafMax) split(index, pid);
  if (due_us == kNever) {
    merge(index + 1);
    merge(index);
  }
  return former_us;
}

// Splits a full leaf in the middle, unless `added` is the highest partition id. New partitions arrive in
// ascending order, so moving only that entry keeps the earlier leaves full.
void ScheduleSection::split(std::size_t index, Pid added) {
  Leaf& left = leaves_[index];
  const bool ascending = index + 1 == leaves_.size() && added == left.entries.back().pid;
  const auto middle = left.entries.end() - static_cast<std::ptrdiff_t>(ascending ? 1 : kLeafMax / 2);

  Leaf right{middle->pid, kNever, {}};
  right.entries.reserve(kLeafMax);
  right.entries.assign(middle, left.entries.end());
  left.entries.erase(middle, left.entries.end());
  right.find_earliest(left.earliest_us);
  left.find_earliest(left.earliest_us);
  leaves_.insert(leaves_.begin() + static_cast<std::ptrdiff_t>(index) + 1, std::move(right));

  const bool grows = 2 * leaves_.size() > tree_.size();
  if (grows) tree_.assign(2 * std::bit_ceil(leaves_.size()), kNever);
  update_tree(grows ? 0 : index, leaves_.size() - 1);
}

// Merges leaf `index` into the leaf before it if the result is at most three quarters full.
void ScheduleSection::merge(std::size_t index) {
  if (index == 0 || index >= leaves_.size()) return;
  Leaf &left = leaves_[index - 1], &right = leaves_[index];
  if (left.entries.size() + right.entries.size() > kLeafMax * 3 / 4) return;
  left.entries.insert(left.entries.end(), right.entries.begin(), right.entries.end());
  left.earliest_us = std::min(left.earliest_us, right.earliest_us);
  leaves_.erase(leaves_.begin() + static_cast<std::ptrdiff_t>(index));
  update_tree(index - 1, leaves_.size());
}

void ScheduleSection::update_tree(std::size_t first, std::size_t last) {
  const std::size_t width = tree_.size() / 2;
  for (std::size_t index = first; index <= last; ++index)
    tree_[width + index] = index < leaves_.size() ? leaves_[index].earliest_us : kNever;
  for (first = (width + first) / 2, last = (width + last) / 2; first > 0; first /= 2, last /= 2)
    for (std::size_t node = first; node <= last; ++node)
      tree_[node] = std::min(tree_[2 * node], tree_[2 * node + 1]);
}

std::size_t ScheduleSection::next_due_leaf(std::size_t index, std::int64_t now_us,
                                           std::int64_t& later_us) const {
  const auto waits = [&](std::int64_t earliest_us) {
    if (earliest_us > now_us) later_us = std::min(later_us, earliest_us);
    return earliest_us > now_us;
  };
  if (index >= leaves_.size()) return index;
  if (tree_.empty()) return waits(leaves_[index].earliest_us) ? index + 1 : index;

  const std::size_t width = tree_.size() / 2;
  std::size_t node = width + index;
  // In the binary tree of earliest due times, go up and to the right until a subtree has a leaf that is due,
  // and then down to the first such leaf.
  for (; waits(tree_[node]); ++node) {
    node >>= std::countr_one(node);
    if (node == 0) return leaves_.size();
  }
  while (node < width) node = waits(tree_[2 * node]) ? 2 * node + 1 : 2 * node;
  return node - width;
}

NextDue ScheduleSection::next(Pid from, Pid end, std::int64_t now_us) const {
  NextDue out;
  if (size_ == 0 || from >= end) return out;
  for (std::size_t index = leaf_of(from); index < leaves_.size() && leaves_[index].from < end; ++index) {
    index = next_due_leaf(index, now_us, out.later_us);
    if (index >= leaves_.size()) break;
    const Leaf& leaf = leaves_[index];
    auto at = entry_from(leaf.entries, from);
    for (; at != leaf.entries.end() && at->pid < end; ++at)
      if (out.take(at->pid, at->due_us, now_us)) return out;
  }
  return out;
}

}  // namespace detail

std::int64_t PidSchedule::set(Pid pid, std::int64_t due_us) {
  const std::uint64_t number = pid.value / kSectionPids;
  const auto at = section_from(sections_, pid);
  if (at != sections_.end() && at->first == number) return at->second.set(pid, due_us);
  if (due_us == kNever) return kNever;
  // Free the empty sections (ranges of partition ids) only when a new last section begins. Consumers that
  // keep up empty a section all the time, and it would otherwise be freed and allocated again for each
  // message.
  if (at == sections_.end()) std::erase_if(sections_, [](const auto& one) { return one.second.size() == 0; });
  return sections_.insert(section_from(sections_, pid), {number, {}})->second.set(pid, due_us);
}

std::int64_t PidSchedule::due_us(Pid pid) const {
  const auto at = section_from(sections_, pid);
  return at != sections_.end() ? at->second.due_us(pid) : kNever;
}

NextDue PidSchedule::next(Pid from, Pid end, std::int64_t now_us) const {
  NextDue out;
  for (auto at = section_from(sections_, from);
       !out.pid && at != sections_.end() && at->first * kSectionPids < end.value; ++at) {
    const NextDue found = at->second.next(from, end, now_us);
    out = {found.pid, std::min(out.later_us, found.later_us)};
  }
  return out;
}

std::size_t PidSchedule::size() const {
  std::size_t count = 0;
  for (const auto& [number, section] : sections_) count += section.size();
  return count;
}

bool PidSchedule::drop_section() {
  if (!sections_.empty()) sections_.pop_back();
  return !sections_.empty();
}

}  // namespace queen::store
