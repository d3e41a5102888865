// The pointer: how far a source has come. It is a KV row, which commits together with the source's messages.
// docs/formats/connectors.md has its JSON.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "postgres/model/lsn.h"
#include "postgres/source/fingerprint.h"
#include "wire/fields.h"
#include "wire/shape.h"

namespace queen::postgres {

// The newest transaction that the source has taken from the stream, wholly or in part.
struct LastTransaction {
  Lsn commit = 0;  // 0 if there has been none
  std::int64_t committed_us = 0;
  std::uint32_t xid = 0;
  std::optional<std::uint64_t> changes_done = {};  // unset if all of them are done

  bool operator==(const LastTransaction&) const = default;
};
BOOST_DESCRIBE_STRUCT(LastTransaction, (), (commit, committed_us, xid, changes_done))

// Makes a copy end with a marker, by which appliers remove the rows that it has not renewed.
struct Repair {
  std::uint64_t gen = 0;
  std::optional<RowRange> range = {};  // unset for all rows
  std::string reason = {};             // as in Doubts
};
BOOST_DESCRIBE_STRUCT(Repair, (), (gen, range, reason))

// What is left of a copy of a table.
struct PendingCopy {
  // The copy waits until all transactions below this id have ended. The stream may lack their changes, so the
  // copy must see them.
  std::uint64_t xid_barrier = 0;
  std::string last_key = {};  // see seal_key(); empty at the start
  std::uint64_t rows = 0;
  std::string mark = {};  // for an outbox, the secret prefix of the messages that carry its rows
  wire::Omitted<Repair> repair = {};
};
BOOST_DESCRIBE_STRUCT(PendingCopy, (), (xid_barrier, last_key, rows, mark, repair))

struct FollowedTable {
  std::string table, queue;
  bool outbox = false;
  std::string key;  // the names and types of its columns
  Oid oid = 0, membership = 0;
  // Its changes in transactions that commit before this are left to the copy. They may be from an earlier
  // time in which it was published, without those that followed them.
  Lsn since = 0;
  std::optional<PendingCopy> copy = {};
  wire::Omitted<std::vector<PendingCopy>> later_copies = {};  // of ranges, in order; never empty
  wire::Omitted<std::uint64_t> gen = {};                      // of its events
  wire::Omitted<std::uint64_t> renewed_gen = {};              // of its last repair of all rows, for sinks
  wire::Omitted<std::uint64_t> resyncs = {};                  // of Document::table_resyncs, when last begun
  // Log times: when the last copy of all rows began, and when rows were last found changed without a repair.
  wire::Omitted<std::int64_t> copied_from = {}, differs_at = {};

  // Gives the events a generation above all that they have had. A counter would repeat after a restore of the
  // broker, so it is the time.
  void begin_generation(std::int64_t wall_us);
  // Begins a generation for each range in doubt, and adds its copy. A copy of all rows replaces the others.
  // `log_time` is that of next_log_time().
  void add_repairs(const Doubts& doubts, std::uint64_t xid_barrier, std::int64_t wall_us,
                   std::int64_t log_time);
  void finish_copy();
};
BOOST_DESCRIBE_STRUCT(FollowedTable, (),
                      (table, queue, outbox, key, oid, membership, since, copy, later_copies, gen,
                       renewed_gen, resyncs, copied_from, differs_at))

// What the next check needs besides the fingerprints (watcher.h).
struct Watch {
  // When the fingerprints were last found true, all transactions below this id had ended.
  std::uint64_t horizon = 0;
  std::map<std::string, Notes> notes = {};  // by table
  // By table: events have values that were read when the WAL ended here, which the stream has not yet passed.
  std::map<std::string, Lsn> read_ahead = {};
  std::uint32_t timeline = 0;  // of the server, for `horizon` and `read_ahead`
};
BOOST_DESCRIBE_STRUCT(Watch, (), (horizon, notes, read_ahead, timeline))

struct Pointer {
  std::uint32_t epoch = 0;    // random; part of each transactionId, since a resync may repeat positions
  std::uint64_t resyncs = 0;  // Document::resyncs when the slot was made
  std::string system_id;
  std::string slot;
  // Every transaction that commits before this position is done. The slot is never confirmed beyond it.
  Lsn position = 0;
  LastTransaction last = {};
  std::vector<FollowedTable> tables = {};
  std::uint64_t truncates_skipped = 0;
  std::uint64_t node = 0;  // the node that has written the pointer
  wire::Omitted<Watch> watch = {};
  wire::Omitted<std::uint64_t> restores = {};  // Document::restores when `watch` last took note of it

  // Until then the pointer only claims the slot, which may not exist yet.
  bool has_started() const { return position != 0; }
};
BOOST_DESCRIBE_STRUCT(Pointer, (),
                      (epoch, resyncs, system_id, slot, position, last, tables, truncates_skipped, node,
                       watch, restores))

std::string encode_pointer(const Pointer& pointer);
// Errors: corrupt.
Result<Pointer> decode_pointer(std::string_view json);

}  // namespace queen::postgres
