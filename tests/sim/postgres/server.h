// A model of the PostgreSQL server that a source reads: its tables, transactions, WAL, publication and slot.
//
// A transaction commits in two steps. commit() writes it to the WAL, from where it is streamed. end() lets
// queries see it, and releases its locks. A real server waits between them for its synchronous standbys.
#pragma once

#include <array>

#include "sim/postgres/link.h"
#include "sim/postgres/migration.h"
#include "sim/postgres/relation.h"

namespace queen::sim::pg {

using postgres::Lsn;

// A change of a row, or a command.
struct Change {
  TableId table = TableId::items;
  std::optional<Key> old_key = {};  // unset for an insert
  std::optional<TextRow> row = {};  // unset for a delete
  bool lacks_document = false;      // the WAL leaves out that column: it is large, and has not changed

  // For a command, which locks the table: what it leaves.
  std::shared_ptr<const Relation> becomes = {};
  Command command = Command::vacuum;

  // The server sets these to what they were when the change was made.
  Oid relation = 0, leaf = 0;
  Attributes attributes = {};
  bool is_published = false;

  bool touches(Key key) const { return old_key == key || (row && key_of(*row) == key); }
  bool is_silent() const { return becomes && !is_harmless(command); }
  // A TRUNCATE of a partition has no message.
  bool is_streamed() const { return is_published && (!becomes || command == Command::truncate); }
};

void apply_change(Relation& relation, const Change& change, std::uint64_t xid);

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
  // For the mark of a chunk: the stream had yet to send the commits from here on when its rows were read.
  Lsn read_at = 0;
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
  std::array<Relation, kTableNames.size()> tables;  // as queries see them
  std::map<Oid, Oid> publication;                   // by table, the id of its membership
  std::optional<Slot> slot;
  std::uint64_t next_xid = 0;
  std::uint64_t ended_xid_end = 0;  // one above the highest id of a transaction that has ended
  Oid next_oid = 20'000;
};

class Server {
 public:
  static constexpr std::uint64_t kSystemId = 7'400'000'000'000'000'001;

  Server(Scheduler& scheduler, std::uint64_t seed, bool has_partitions);

  const Data& data() const { return data_; }
  const Relation& table(TableId id) const { return data_.tables.at(static_cast<std::size_t>(id)); }
  const Rows& rows(TableId id) const { return table(id).rows; }
  postgres::Snapshot snapshot() const;
  const std::vector<TransactionPtr>& running() const { return running_; }
  // The WALs that restores have ended, oldest first.
  const std::vector<Wal>& abandoned() const { return abandoned_; }

  // Transactions. A crash ends them, and nothing may be done with one that has ended.
  TransactionPtr begin();
  bool is_locked(TableId table, Key key, const Transaction& except) const;
  // Whether a command would wait for its lock, and whether a query would.
  bool is_written(TableId table) const;
  bool is_being_altered(TableId table) const;
  // These include the transaction's own changes, except that the rows of definition() may lack them.
  std::optional<TextRow> read(const Transaction& transaction, TableId table, Key key) const;
  const Relation& definition(const Transaction& transaction, TableId id) const;
  Relation seen_by(const Transaction& transaction, TableId id) const;
  void write(Transaction& transaction, Change change);
  void alter(Transaction& transaction, TableId table, Relation becomes, Command command);
  void commit(const TransactionPtr& transaction);
  // Rolls back a transaction that has not committed.
  void end(const TransactionPtr& transaction);
  // Commits a transaction that has only these. Returns it.
  TransactionPtr emit(std::vector<Emitted> messages);
  // Writes WAL for a table that is not published.
  void write_elsewhere();

  Oid new_oid() { return data_.next_oid++; }

  void publish(const std::set<TableId>& tables);
  void add_to_publication(TableId id);
  // Returns whether the table was published.
  bool unpublish(TableId id);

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
  std::multiset<TableId> lock_queue;  // the tables for which commands wait
  // A source's session calls it. `after_read` follows `before_chunk` and `before_fill` at once.
  std::function<void(Moment)> reach = [](Moment) {};
  std::int64_t stream_stalled_until_us = 0;
  std::int64_t delays_next_start_us = 0;  // of a stream; only in a cluster
  // For the checks: from where each epoch owes the changes of `items`. It copies the earlier ones.
  struct EpochStart {
    Oid relation = 0;
    Lsn position = 0;
  };
  std::map<std::uint32_t, EpochStart> epoch_starts;

 private:
  void append(Transaction& transaction, Change change);
  void append_record();
  void cut_reader();

  Scheduler& scheduler_;
  Data data_;
  std::vector<TransactionPtr> running_;  // by id
  std::vector<Wal> abandoned_;
  std::weak_ptr<Link> reader_;
};

}  // namespace queen::sim::pg
