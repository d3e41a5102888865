#include "replica/histories/histories.h"

#include <fmt/format.h>

#include <map>

namespace queen::replica {
namespace {

// Returns the forks that lead to `history`, the latest first.
std::vector<const Fork*> forks_of(const Histories& histories, HistoryId history) {
  std::vector<const Fork*> forks;
  const History* child = histories.find(history);
  // The bound ends a cycle, which only a faulty peer could send.
  while (child != nullptr && child->fork.parent != HistoryId{} && forks.size() < histories.known.size()) {
    forks.push_back(&child->fork);
    child = histories.find(child->fork.parent);
  }
  return forks;
}

// The entries that a copy has of one history.
struct Inherited {
  LogPosition end;
  EntryIndex committed;
};

// Returns what `copy` has of its own history, and of each one that it descends from.
std::map<HistoryId, Inherited> lineage_of(const Histories& histories, const Copy& copy) {
  std::map<HistoryId, Inherited> lineage{{copy.history, {.end = copy.last, .committed = copy.last.index}}};
  for (const Fork* fork : forks_of(histories, copy.history))
    lineage.emplace(fork->parent, Inherited{.end = fork->end(), .committed = fork->committed});
  return lineage;
}

// Two logs that end in the same term are prefixes of one leader's. Others may differ in any entry that was
// not committed.
EntryIndex common_prefix(const Inherited& one, const Inherited& other) {
  if (one.end.term == other.end.term) return std::min(one.end.index, other.end.index);
  return std::min(one.committed, other.committed);
}

// Returns 0 for an entry that the fork does not include, or whose term it has not recorded.
std::uint64_t inherited_term_at(const Fork& fork, EntryIndex index) {
  std::uint64_t term = 0;
  for (const LogPosition& first : fork.terms)
    if (first.index <= index && index <= fork.last) term = first.term;
  return term;
}

}  // namespace

std::string name_of(HistoryId id) {
  return fmt::format("{:016x}", id.value);
}

const History* Histories::find(HistoryId id) const {
  const auto found = std::ranges::find(known, id, &History::id);
  return found == known.end() ? nullptr : &*found;
}

bool Histories::is_given_up(HistoryId id) const {
  const History* history = find(id);
  return history != nullptr && history->given_up;
}

bool Histories::is_live(HistoryId id) const {
  const History* history = find(id);
  return history != nullptr && !history->given_up;
}

std::vector<HistoryId> Histories::live() const {
  std::vector<HistoryId> ids;
  for (const History& history : known)
    if (!history.given_up) ids.push_back(history.id);
  return ids;
}

void Histories::merge(const History& other) {
  if (other.id == HistoryId{}) return;
  auto own = std::ranges::lower_bound(known, other.id, {}, &History::id);
  if (own == known.end() || own->id != other.id) own = known.insert(own, {.id = other.id});

  own->given_up = own->given_up || other.given_up;
  if (own->promoted.empty()) own->promoted = other.promoted;
  // Only the recovered node sets a fork, so two that are set are equal. The exception is a recovery that
  // crashed and then found less of its log; the shorter fork is the true one.
  const bool has_fork = own->fork.parent != HistoryId{};
  if (other.fork.parent != HistoryId{} && (!has_fork || other.fork.last < own->fork.last))
    own->fork = other.fork;
}

void Histories::merge(const Histories& other) {
  for (const History& history : other.known) merge(history);
}

// An index alone proves nothing, because a leader may have replaced the entry. Two logs of one history that
// have the same term at an index are equal up to it (Raft's log matching property).
bool Histories::contains(HistoryId history, const Copy& copy) const {
  for (const Fork* fork : forks_of(*this, history))
    if (fork->parent == copy.history)
      return copy.last.term != 0 && inherited_term_at(*fork, copy.last.index) == copy.last.term;
  return false;
}

bool Histories::supersedes(HistoryId history, const Copy& copy) const {
  for (const Fork* fork : forks_of(*this, history))
    if (fork->parent == copy.history) return copy.last.term != 0 && copy.last <= fork->end();
  return false;
}

std::vector<HistoryId> Histories::ancestors(HistoryId history) const {
  std::vector<HistoryId> parents;
  for (const Fork* fork : forks_of(*this, history)) parents.push_back(fork->parent);
  return parents;
}

EntryIndex Histories::last_shared_entry(const Copy& one, const Copy& other) const {
  const auto others_lineage = lineage_of(*this, other);
  EntryIndex shared;
  for (const auto& [history, inherited] : lineage_of(*this, one))
    if (const auto common = others_lineage.find(history); common != others_lineage.end())
      shared = std::max(shared, common_prefix(inherited, common->second));
  return shared;
}

}  // namespace queen::replica
