#include "replica/raft/repair/tail_pool.h"

#include <algorithm>
#include <ranges>
#include <set>

#include "base/invariant.h"
#include "machine/model/effects.h"
#include "replica/raft/log/entries.h"

namespace queen::replica {
namespace {

// An estimate of the memory that one stored log record takes besides its body.
constexpr std::uint64_t kCopyBytes = 256;

// Returns whether `part` is a copy of the log entry record `whole`, or a stub, the short record that stands
// for it in another log. Index and term do not suffice to tell, because a skipped entry is replaced by a
// placeholder with the same index and term.
bool is_part_of(const qlog::Record& part, const qlog::Record& whole) {
  if (part.kind == qlog::RecordKind::entry) return part.body == whole.body;
  return part.kind == qlog::RecordKind::entry_stub && part.body == qlog::encode_stub_body(whole.body);
}

}  // namespace

void TailPool::add(NodeId node, const qlog::TailPage& page) {
  for (const qlog::TailRun& run : page.runs) {
    Cut* const own = node == self_ && run.file.cut != 0 ? &cuts_[run.file.cut] : nullptr;
    BytesView bytes = run.records;
    for (auto found = qlog::scan_record(bytes); found.outcome == qlog::Scan::record;
         found = qlog::scan_record(bytes)) {
      bytes.remove_prefix(found.bytes);
      if (run.file.id != 0) {
        add(run.file.log, found.record, own);
      } else if (own != nullptr) {
        own->base = {found.record.term(), found.record.seq};
      }
    }
    if (own != nullptr && run.ends_unreadable) own->last_parts[run.file.log] = 0;
  }
  shrink_window();
  // The range of indexes whose records are kept must include the next entry to restore, or the repair could
  // never make progress.
  INVARIANT(window_end_ >= next_, "the window ends at entry {}, before the next entry {}", window_end_,
            next_);
}

// Adds one log record to the pool, under its entry's index and term. A record with messages stores only the
// term of the previous entry. That is also its own term, because a term's first entry never has messages.
void TailPool::add(LogId log, const qlog::Record& record, Cut* own) {
  const std::uint64_t previous = record.stamp.previous_term;
  const EntryId id{record.is_part() ? record.term() : previous, record.seq};
  if (id.term < previous || id.index == 0) return;

  note({previous, id.index - 1}, own);
  note(id, own);
  if (id.term != previous) terms_[id.term].previous = previous;
  if (own != nullptr) {
    own->last_parts[log] = record.is_part() ? id.index : 0;
    last_cut_index_ = std::max(last_cut_index_, id.index);
  }

  if (id.index > window_end_) return;
  const auto [copy, added] =
      copies_.try_emplace({id.index, id.term, record.kind, log, record.pid, record.base_offset});
  if (!added) return;
  copy->second = {log, record, std::make_shared<const Bytes>(record.body)};
  copy->second.record.body = *copy->second.body;
  bytes_ += kCopyBytes + record.body.size();
}

void TailPool::note(EntryId entry, Cut* own) {
  Term& term = terms_[entry.term];
  term.first = std::min(term.first, entry.index);
  ends_[entry.term] = std::max(ends_[entry.term], entry.index);
  if (own != nullptr) own->ends[entry.term] = std::max(own->ends[entry.term], entry.index);
}

void TailPool::shrink_window() {
  while (!copies_.empty()) {
    const auto highest = std::prev(copies_.end());
    const qlog::Record& record = highest->second.record;
    if (bytes_ > bytes_max_ && record.seq > next_) window_end_ = record.seq - 1;
    if (record.seq <= window_end_) return;
    bytes_ -= kCopyBytes + record.body.size();
    copies_.erase(highest);
  }
}

// Returns the id of the last Raft entry before `term` began, or {} if it is unknown. A term has one leader,
// so the result is the same on all nodes that have entries of that term.
EntryId TailPool::before_term(std::uint64_t term) const {
  const auto found = terms_.find(term);
  if (found == terms_.end() || found->second.previous == 0) return {};
  // The preceding term must be lower, or callers that walk back from term to term would loop forever.
  INVARIANT(found->second.previous < term, "term {} continues term {}", term, found->second.previous);
  return {found->second.previous, found->second.first - 1};
}

bool TailPool::contains(EntryId goal, EntryId entry) const {
  while (goal.term > entry.term) goal = before_term(goal.term);
  return goal.term == entry.term && goal.index >= entry.index;
}

std::uint64_t TailPool::term_at(std::uint64_t index, EntryId goal) const {
  for (; goal.term != 0 && index <= goal.index; goal = before_term(goal.term))
    if (const auto term = terms_.find(goal.term); term != terms_.end() && term->second.first <= index)
      return goal.term;
  return 0;
}

EntryId TailPool::newest_of(const Ends& ends, EntryId last) const {
  for (const auto& [term, index] : ends)
    if (contains({term, index}, last)) return {term, index};
  return last;
}

EntryId TailPool::newest_own(EntryId last) const {
  return cuts_.empty() ? last : newest_of(cuts_.begin()->second.ends, last);
}

// Recovery may have truncated this node's log several times, and keeps each removed tail in `cuts_`. Use the
// longest tail that extends the latest one: if the node crashed while it was restoring a tail, the latest
// holds only the part that had been restored.
std::uint64_t TailPool::own_term_at(std::uint64_t index) const {
  EntryId longest;
  for (const auto& [number, cut] : cuts_)
    if (contains(cut.end(), longest)) longest = cut.end();
  return term_at(index, longest);
}

// Rebuilds a Raft entry, which is stored as several records in the logs of its queues. Returns null if one of
// the records is missing, or they contradict each other.
EntryPtr TailPool::assemble(EntryId id) const {
  const qlog::Record* whole = nullptr;
  std::set<LogId> touched;
  std::map<std::pair<std::uint64_t, std::uint64_t>, const Copy*> messages;
  const auto first = copies_.lower_bound({id.index, id.term, qlog::RecordKind::message, LogId{}, 0, 0});
  for (const auto& [key, copy] : std::ranges::subrange(first, copies_.end())) {
    if (std::get<0>(key) != id.index || std::get<1>(key) != id.term) break;
    const qlog::Record& record = copy.record;
    if (record.kind == qlog::RecordKind::message) messages[{record.pid, record.base_offset}] = &copy;
    if (record.kind == qlog::RecordKind::entry && whole == nullptr) whole = &record;
    if (whole != nullptr && is_part_of(record, *whole)) touched.insert(copy.log);
  }
  if (whole == nullptr) return nullptr;

  const qlog::Record& part = *whole;
  const auto appends = machine::appends_of(part.body);
  if (!appends) return nullptr;
  auto entry = std::make_shared<LogEntry>();
  entry->index = EntryIndex{id.index};
  entry->term = id.term;
  entry->now_us = part.created_at;
  entry->entry = part.body;

  for (const machine::AppendRef& append : *appends) {
    const auto found = messages.find({append.pid.value, append.base_offset});
    if (found == messages.end()) return nullptr;
    const auto& [log, record, body] = *found->second;
    entry->messages.push_back({log, append.pid, append.base_offset, record.count, record.created_at,
                               record.hashes(), record.payload(), record.compressed});
    entry->owned.push_back(body);
    touched.insert(log);
  }

  entry->touched.assign(touched.begin(), touched.end());
  if (touched.size() != part.copies() || !is_writable(*entry) || !describe(*entry)) return nullptr;
  return entry;
}

std::vector<EntryPtr> TailPool::entries_after(EntryId last, EntryId goal) const {
  std::vector<EntryPtr> entries;
  if (!contains(goal, last)) return entries;
  for (std::uint64_t index = last.index + 1; EntryPtr entry = assemble({term_at(index, goal), index});
       ++index)
    entries.push_back(std::move(entry));
  return entries;
}

std::optional<EntryId> TailPool::proven_end(std::uint64_t number) const {
  const auto found = cuts_.find(number);
  if (window_end_ != UINT64_MAX || found == cuts_.end()) return std::nullopt;
  const Cut& cut = found->second;
  std::map<LogId, std::uint64_t> last_parts;
  for (const EntryPtr& entry : entries_after(cut.base, cut.end()))
    for (const LogId log : entry->touched) last_parts[log] = entry->index.value;
  if (last_parts.empty() || last_parts != cut.last_parts) return std::nullopt;
  return cut.end();
}

}  // namespace queen::replica
