// Puts entries together from the intact records of several damaged Raft logs.
//
// Two logs may have different entries at an index. But the stamp of each record names the term of the entry
// before its own, so the records of all nodes form one tree of entries, wherever they were found. Each path
// from its root is the log of a leader. See "Tail repair" in docs/internals/cluster.md.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <tuple>
#include <vector>

#include "qlog/repair/tail.h"
#include "replica/log_entry.h"

namespace queen::replica {

// Identifies an entry, and so the whole log up to it. The more up-to-date log compares greater.
struct EntryId {
  std::uint64_t term = 0, index = 0;
  auto operator<=>(const EntryId&) const = default;
};

// Notes the terms of all records that it is given. It keeps the records themselves, each once, only for a
// window of the lowest indexes. Does no I/O. Use it on one thread.
class TailPool {
 public:
  // The window takes about `bytes_max` of memory at most, but always includes the entry `next`.
  TailPool(NodeId self, std::uint64_t next, std::uint64_t bytes_max)
      : self_(self), next_(next), bytes_max_(bytes_max) {}

  // Adds the next page of `node`, which was read with the cluster's marker. Safe on untrusted input.
  void add(NodeId node, const qlog::TailPage& page);

  // Returns the highest index of any record that this node has cut, or 0.
  std::uint64_t last_cut_index() const { return last_cut_index_; }
  // Returns the last index of the window, or UINT64_MAX if all records fit.
  std::uint64_t window_end() const { return window_end_; }

  // The next two functions return the newest entry whose log is known to contain `last`, or else `last`.
  // Records of that entry may be missing. newest_own() considers only this node's last cut, because an
  // earlier cut may hold entries of a higher term that a leader has since overwritten.
  EntryId newest_own(EntryId last) const;
  // Considers the records of all nodes.
  EntryId newest(EntryId last) const { return newest_of(ends_, last); }

  // Returns the entries that follow `last` in the log that ends with `goal`, up to the first that is
  // incomplete. Returns none unless that log is known to contain `last`.
  std::vector<EntryPtr> entries_after(EntryId last, EntryId goal) const;
  // Returns the term at `index` in the log that this node has cut, or 0 if it is unknown.
  std::uint64_t own_term_at(std::uint64_t index) const;
  // Returns the last entry of this node's cut `number`, if the damage cannot hide further entries. That is so
  // if all entries of the cut are complete, and each of its logs ends with an intact record that is the last
  // that these entries wrote to that log.
  std::optional<EntryId> proven_end(std::uint64_t number) const;

 private:
  // For each term, the highest index that is known to have that term.
  using Ends = std::map<std::uint64_t, std::uint64_t, std::greater<>>;
  struct Term {
    std::uint64_t first = UINT64_MAX;  // the lowest index that is known to have this term
    // the term of the entry before `first`; 0 until the term's first entry is found
    std::uint64_t previous = 0;
  };
  struct Cut {
    EntryId base;
    Ends ends;
    // For each log, the index of the entry part with which it ends, or 0 if it ends with anything else.
    std::map<LogId, std::uint64_t> last_parts;
    EntryId end() const { return ends.empty() ? base : EntryId{ends.begin()->first, ends.begin()->second}; }
  };
  struct Copy {
    LogId log;
    qlog::Record record;
    std::shared_ptr<const Bytes> body;  // owns `record.body`
  };
  // Identifies a record: its index, term, kind and log, and for a message its partition and offset.
  using Key = std::tuple<std::uint64_t, std::uint64_t, qlog::RecordKind, LogId, std::uint64_t, std::uint64_t>;

  void add(LogId log, const qlog::Record& record, Cut* own);
  void note(EntryId entry, Cut* own);
  void shrink_window();
  EntryId before_term(std::uint64_t term) const;
  bool contains(EntryId goal, EntryId entry) const;
  std::uint64_t term_at(std::uint64_t index, EntryId goal) const;
  EntryId newest_of(const Ends& ends, EntryId last) const;
  EntryPtr assemble(EntryId id) const;

  const NodeId self_;
  const std::uint64_t next_, bytes_max_;
  Ends ends_;
  std::map<std::uint64_t, Term> terms_;
  std::map<std::uint64_t, Cut, std::greater<>> cuts_;  // of this node, by number
  std::map<Key, Copy> copies_;
  std::uint64_t bytes_ = 0, window_end_ = UINT64_MAX;
  std::uint64_t last_cut_index_ = 0;
};

}  // namespace queen::replica
