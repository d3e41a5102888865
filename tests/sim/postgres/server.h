// A model of the PostgreSQL server that a source reads: its tables, transactions, WAL, publication and slot.
//
// A transaction commits in two steps. commit() writes it to the WAL, from where it is streamed. end() lets
// queries see it, and releases its locks. A real server waits between them for its synchronous standbys.
#pragma once

#include <array>

#include "postgres/source/database.h"
#include "sim/postgres/link.h"

namespace queen::sim::pg {

using postgres::Lsn;
using postgres::Oid;
using postgres::TextRow;

// Each has an integer key in its first column. The source follows `extras` only from some time on.
enum class TableId : std::uint8_t { items, extras, outbox };
inline constexpr std::array<std::string_view, 3> kTableNames{"items", "extras", "outbox"};
TableId table_named(std::string_view name);
// Leaves `membership` at 0.
postgres::Table describe(TableId table);

// The columns of `items` and `extras`. A row's birth is unique, and stays when its key changes. Every update
// adds 1 to its count, so no two versions of a row are equal.
enum ItemColumn : std::uint8_t { kKey, kBirth, kCount, kDocument };
// Those of `outbox`, after its key.
enum OutboxColumn : std::uint8_t { kPartition = 1, kPayload, kTransactionId };

using Key = std::int64_t;
using Rows = std::map<Key, TextRow>;
Key key_of(const TextRow& row);

struct Change {
  TableId table = TableId::items;
  std::optional<Key> old_key = {};  // unset for an insert
  std::optional<TextRow> row = {};  // unset for a delete
  bool lacks_document = false;      // the WAL leaves out that column: it is large, and has not changed
  bool is_published = false;        // the table was in the publication when the change was made
};

// From pg_logical_emit_message().
struct Emitted {
  std::string prefix, content = {};
};

struct Transaction {
  std::uint64_t xid = 0;
  std::vector<Change> changes = {};
  std::vector<Emitted> messages = {};  // they follow the changes
  Lsn commit = 0, end = 0;             // of its commit record; 0 until that is written
  std::int64_t committed_us = 0;
  bool has_ended = false;
  bool copies_outbox = false;  // its messages are the rows that the outbox had
};
using TransactionPtr = std::shared_ptr<Transaction>;
// The committed transactions, in the order of their commits.
using Wal = std::vector<TransactionPtr>;

struct Slot {
  Lsn created = 0;
  Lsn confirmed = 0;
  Lsn saved = 0;  // a crash sets `confirmed` back to this
  bool invalidated = false;
};

// What a backup of the server has.
struct Data {
  Wal wal;
  Lsn wal_end = 0x1000;
  std::array<Rows, kTableNames.size()> tables;  // as queries see them
  std::map<TableId, Oid> publication;           // with the id of each membership
  std::optional<Slot> slot;
  std::uint64_t next_xid = 0;
  std::uint64_t ended_xid_end = 0;  // one above the highest id of a transaction that has ended
  Oid next_oid = 20'000;
};

class Server {
 public:
  static constexpr std::uint64_t kSystemId = 7'400'000'000'000'000'001;

  Server(Scheduler& scheduler, std::uint64_t seed);

  const Data& data() const { return data_; }
  const Rows& rows(TableId table) const { return data_.tables.at(static_cast<std::size_t>(table)); }
  postgres::Snapshot snapshot() const;
  const std::vector<TransactionPtr>& running() const { return running_; }
  // The WALs that restores have ended, oldest first.
  const std::vector<Wal>& abandoned() const { return abandoned_; }

  // Transactions. A crash ends them, and nothing may be done with one that has ended.
  TransactionPtr begin();
  bool is_locked(TableId table, Key key, const Transaction& except) const;
  // Returns the row with the transaction's own changes.
  std::optional<TextRow> read(const Transaction& transaction, TableId table, Key key) const;
  void write(Transaction& transaction, Change change);
  void commit(const TransactionPtr& transaction);
  // Rolls back a transaction that has not committed.
  void end(const TransactionPtr& transaction);
  // Commits a transaction that has only these. Returns it.
  TransactionPtr emit(std::vector<Emitted> messages);
  // Writes WAL for a table that is not published.
  void write_elsewhere();

  void publish(const std::set<TableId>& tables);

  // The slot.
  void create_slot();
  void drop_slot();
  void confirm(Lsn position);
  void advance_slot();
  void invalidate_slot();
  // Returns null if no connection reads the slot.
  std::shared_ptr<Link> reader() const;
  void set_reader(const std::shared_ptr<Link>& link) { reader_ = link; }

  // Returns what the server would start from if it crashed now.
  Data backup() const;
  // Both leave the host down.
  void crash();
  // A failover to a standby that lags is the same to a source. New transactions reuse positions and ids.
  void restore(Data backup);

  Host host;
  std::int64_t stream_stalled_until_us = 0;
  std::int64_t delays_next_start_us = 0;  // of a stream; only in a cluster
  // For the checks: from where each epoch owes the changes of `items`. It copies the earlier ones.
  std::map<std::uint32_t, Lsn> epoch_starts;

 private:
  void append_record();
  void cut_reader();

  Scheduler& scheduler_;
  Data data_;
  std::vector<TransactionPtr> running_;  // by id
  std::vector<Wal> abandoned_;
  std::weak_ptr<Link> reader_;
};

}  // namespace queen::sim::pg
