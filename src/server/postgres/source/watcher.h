// Notices that rows have changed without events, and begins their repair.
//
// The problem. After a TRUNCATE, an ALTER TABLE or a detached partition, every copy that was built from
// events is wrong. The source cannot send a delete for each row that has vanished, because it does not know
// which keys it has sent.
//
// The rule. A check compares each table's fingerprint with the stored one (fingerprint.h). If rows are in
// doubt, the table's events get a new generation, those rows are copied again, and a marker tells appliers to
// remove what is left of lower generations (copier.h).
//
//   catalog   ──ALTER──────check─────────────────────────────▶
//                            │ mark
//   stream    ───old rows────┼──old rows──▶ the mark arrives ─── new generation: changes, copy, marker ─▶
//
// Why it is safe. Every row that is live at the marker has had an event since the generation began, either a
// change or its copy. And each event of the generation is true, or else a later check has a doubt of its own:
//
//   - A check takes effect only when the stream has passed its mark. The catalog is ahead of the stream, and
//   a
//     row from before the ALTER that got the new generation would survive the marker.
//   - Events may show what no fingerprint has, such as a column that is added and dropped between two checks.
//     So the columns, leaves and labels of events are noted, and the next check must find them. Notes commit
//     no later than their events. Those of transactions that a check has not seen wait for the next.
//   - A new file is harmless only if it has a row from before the previous check. VACUUM FULL keeps the
//     transaction id of each row. TRUNCATE and ALTER TABLE leave none that is so old.
//   - The fingerprint, the generation and the pending copy commit together, so a crash repeats the check.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "postgres/source/check_records.h"
#include "postgres/source/committer.h"
#include "postgres/source/session_table.h"

namespace queen::postgres {

class Watcher {
 public:
  struct Parts {
    Context& context;
    const SourceSettings& settings;
    SourceDatabase& database;
    std::span<SessionTable> tables;
    Visibility& visibility;
    Committer& committer;
  };
  // `watch` is that of the pointer. If the pointer has none, because an upgrade is in progress, it is kept in
  // memory, and repairs wait.
  Watcher(Parts parts, Watch watch);

  // Sets the transaction from which the following notes are.
  void begin(std::uint32_t xid) { xid_ = xid; }
  void note_columns(std::size_t table, std::span<const Column> columns);
  void note_leaf(std::size_t table, Oid leaf);
  void note_row(std::size_t table, const RowFormat& format, Row row);
  void note_truncate(std::size_t table) { note(table, {.is_truncated = true}, is_unseen()); }
  void note_incomplete(std::size_t table) { note(table, {.is_incomplete = true}, is_unseen()); }
  void note_read_ahead(std::size_t table, Lsn position);
  // For rows that have just been read from the table, while no check waits.
  void note_chunk(std::size_t table, const ChunkRows& chunk);
  // Returns a fingerprint that has seen the transaction. It is valid until the next call.
  Task<ConnectorResult<const Fingerprint*>> look_ahead(std::size_t table);

  // Returns the monotonic time at which check() should be called, or nullopt while a check waits for its
  // mark.
  std::optional<std::int64_t> due_us() const;
  void check_soon();
  Task<Done> check();

  // Returns whether a check waits for no more than this position of the stream.
  bool has_mark_before(Lsn position) const { return waiting_ && waiting_->mark <= position; }
  // Lets that check take effect. Call it between two transactions. The pointer's copies may differ
  // afterwards.
  Task<Done> take_effect();

  // Returns whether what the session has learnt at its start is out of date, so that it must end.
  bool needs_new_session() const { return needs_new_session_; }

 private:
  // A check that has found a difference.
  struct Check {
    CatalogReading reading;
    std::int64_t wall_us = 0;
    std::vector<std::set<Oid>> harmless = {};  // for each table; see find_doubts()
    std::vector<Notes> later_notes = {};       // for each table; from what `reading` has not seen
    Lsn mark = 0;
  };

  bool is_unseen() const { return waiting_ && !waiting_->reading.snapshot.sees(xid_); }
  bool is_watched(std::size_t table) const { return !parts_.tables[table].settings.outbox; }
  const Fingerprint& next_fingerprint(std::size_t table, bool is_later) const;
  void note(std::size_t table, const Notes& notes, bool is_later);
  void note_label(std::size_t table, Oid type, std::string_view label, bool is_later);
  Watch watch_with(std::uint64_t horizon, std::span<const Notes> notes) const;
  void remember();
  void postpone(const Check& check, std::span<const Doubts> doubts);

  Task<Done> store_after_upgrade();
  ConnectorResult<std::vector<bool>> find_unchanged(CatalogReading& reading);
  Task<ConnectorResult<bool>> probe_leaves(Check& check);
  Task<Done> store(const Check& check, std::span<const Doubts> doubts);
  void adopt(Check& check, std::span<const Doubts> doubts);

  const Parts parts_;
  const bool is_stored_;
  std::uint64_t horizon_;
  std::vector<Notes> notes_;     // for each table
  std::vector<Lsn> read_ahead_;  // likewise
  const std::uint32_t timeline_;
  std::uint32_t xid_ = 0;
  std::optional<CatalogReading> ahead_;
  std::uint32_t undecided_checks_ = 0;  // in a row

  CheckRecords records_;
  std::optional<Check> waiting_;
  std::int64_t checked_us_ = 0, due_us_ = 0;  // monotonic
  bool needs_new_session_ = false;
};

}  // namespace queen::postgres
