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

// Identifies a Raft entry by term and index, and so the whole log up to it. Of two ids, the greater belongs
// to the more up-to-date log.
struct EntryId {
  std::uint64_t term = 0, index = 0;
  auto operator<=>(const EntryId&) const = default;
};

// Collects log records from several nodes, and rebuilds entries from them. It notes the terms of all records,
// but to bound memory it keeps the records themselves, each once, only for the lowest indexes (the window).
// Does no I/O. Use it on one thread.
class TailPool {
 public:
  // `next` is the index of the first entry to restore. The pool keeps about `bytes_max` of log records at
  // most, but always keeps the records of that entry.
  TailPool(NodeId self, std::uint64_t next, std::uint64_t bytes_max)
      : self_(self), next_(next), bytes_max_(bytes_max) {}

  // Adds the next page of log records from `node`; safe on untrusted input. The page must have been read with
  // the cluster's secret (Membership::marker), which real records carry and forged ones lack.
  void add(NodeId node, const qlog::TailPage& page);

  // Returns the highest index of any record that this node's recovery has truncated from its logs, or 0.
  std::uint64_t last_cut_index() const { return last_cut_index_; }
  // Returns the highest entry index whose records are kept in memory, or UINT64_MAX if all records fit.
  std::uint64_t window_end() const { return window_end_; }

  // Returns the newest entry that is known to follow the entry `last` in the tail that recovery last
  // truncated from this node's log, or else `last`. The pool may lack some records of that entry. Older tails
  // are ignored, because they may have entries of a higher term that a leader has since overwritten.
  EntryId newest_own(EntryId last) const;
  // Returns the newest entry that is known to follow the entry `last` in any node's Raft log, or else `last`.
  // The pool may lack some records of that entry.
  EntryId newest(EntryId last) const { return newest_of(ends_, last); }

  // Rebuilds the entries after `last` and up to `goal`, stopping before the first that lacks a record.
  // Returns none unless `last` is known to be in the same Raft log as `goal`.
  std::vector<EntryPtr> entries_after(EntryId last, EntryId goal) const;
  // Returns the term that the entry at `index` had in this node's log before recovery truncated it, or 0 if
  // it is unknown.
  std::uint64_t own_term_at(std::uint64_t index) const;
  // Returns the last entry that this node's log had before recovery's truncation `number`, or nullopt if the
  // damage may hide later entries. It cannot if all truncated entries are complete, and the bytes removed
  // from each log end with the last record that those entries wrote there, intact.
  std::optional<EntryId> proven_end(std::uint64_t number) const;

 private:
  // Maps each Raft term to the highest entry index that is known to belong to it, newest term first.
  using Ends = std::map<std::uint64_t, std::uint64_t, std::greater<>>;
  struct Term {
    std::uint64_t first = UINT64_MAX;  // the lowest index that is known to have this term
    // The Raft term that precedes this one in the log; 0 until this term's first entry is found.
    std::uint64_t previous = 0;
  };
  struct Cut {
    EntryId base;
    Ends ends;
    // For each truncated log, the index of the entry at which the removed bytes end; 0 if they end in the
    // middle of an entry. An entry ends with its own record, or with a stub that refers to that record.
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
  // What each truncation by recovery removed from this node's log, keyed by its sequence number, newest
  // first.
  std::map<std::uint64_t, Cut, std::greater<>> cuts_;
  std::map<Key, Copy> copies_;
  std::uint64_t bytes_ = 0, window_end_ = UINT64_MAX;
  std::uint64_t last_cut_index_ = 0;
};

}  // namespace queen::replica
