// What a sink needs from PostgreSQL. The rules (sink.cc) know no SQL, so that a model can stand in for the
// database.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/task.h"
#include "base/ids.h"
#include "postgres/model/document.h"
#include "postgres/model/error.h"
#include "postgres/sink/marker.h"
#include "postgres/sink/progress.h"

namespace queen::postgres {

// A partition of the sink's queue. Its UUID, with the connector's name, is the key of its progress row. The
// sink's own rows in that table (transactions.h) are named in the same way, and have no `pid`.
struct SinkPartition {
  enum class Kind : std::uint8_t { partition, counter, generation };

  Uuid uuid;
  std::uint64_t pid = 0;
  std::string name;
  Kind kind = Kind::partition;
};

// The generation of each source table's last repair of all rows; see renewals.h.
using Renewals = std::map<std::string, std::uint64_t>;

struct SinkMessage {
  const SinkPartition* partition = nullptr;
  std::uint64_t offset = 0;
  std::int64_t created_us = 0;
  std::string_view transaction_id;
  // JSON text, which is `null` for a message without a value. If `is_binary`, the bytes of a value that is
  // not JSON.
  std::string_view payload;
  bool is_binary = false;
  const Renewals* renewals = nullptr;
  // If not 0, the key of the event's row is listed with this generation, unless it has a later one.
  std::int64_t listed_as = 0;
  // If set, the message is a marker of this table. It changes no row, but is refused like any event if the
  // sink writes those of another table.
  std::string_view marker_of = {};
};

struct ProgressRow {
  const SinkPartition* partition = nullptr;
  Progress progress;
};

// Why a transaction was rolled back, if fewer messages or another attempt may succeed.
struct Rejection {
  std::string reason;  // has no value of a row
  // One of the messages cannot be written as it is. If false, there were too many at once, or the transaction
  // has conflicted with another.
  bool blames_message = true;
  // The cause is not in the message's values alone, as with a foreign key whose row has yet to arrive.
  bool may_pass_later = true;
};

struct SinkKeyColumn {
  std::string name;
  bool equates_spellings = false;  // different texts can be equal
};

// What is known of the source whose events a sink reads.
struct SinkFeed {
  bool is_ordered = false;                      // all events are in one partition
  std::optional<SourceTable> local_table = {};  // if it is in the sink's own database
};

// Something in a sink's table that can make it differ from its source, or stall the sink.
inline constexpr std::string_view kWritesItsSource =
    "the sink's table is the one that its queue's source reads, so each write would come back as an event; "
    "correct the sink's connection or table";

struct TargetHazard {
  std::string message;    // ends with the SQL that cures it
  bool is_grave = false;  // ordinary changes are enough to meet it
};

// Whether the sink has used its progress table before.
enum class Progressed : bool { no, yes };

struct SweepStep {
  std::uint64_t deleted = 0;
  bool is_last = false;
  // The step is to be repeated in another transaction. With a `refusal`, that fails until its cause is
  // removed.
  bool is_rolled_back = false;
  std::optional<std::string> refusal = {};  // has no value of a row
};

// One session of a sink with its database. It is used on one executor, on which its tasks end, and for one
// task at a time. After an error, the session is not used further, and the server rolls back what it has left
// open. Arguments are borrowed until a task ends.
class SinkDatabase {
 public:
  virtual ~SinkDatabase() = default;

  virtual Task<Done> connect() = 0;
  // Makes the task that is waiting, and every later one, fail. A commit that is in progress may still
  // succeed.
  virtual void close() = 0;

  // Returns what keeps the sink from running: tables, columns, keys and privileges. Changes nothing.
  virtual Task<ConnectorResult<std::vector<ConnectorError>>> check() = 0;
  // Fails with the first problem that check() would return. Otherwise creates the progress table if need be,
  // unless the sink has used it.
  // Call it before begin().
  virtual Task<Done> prepare(Progressed progressed) = 0;
  // Fails if check() would find a problem in the sink's table. Changes nothing.
  virtual Task<ConnectorResult<std::vector<TargetHazard>>> hazards(const SinkFeed& /*feed*/) {
    co_return std::vector<TargetHazard>();
  }
  // Returns the columns by which the sink finds a row, once it is prepared.
  virtual std::vector<SinkKeyColumn> key() const { return {}; }

  // Begins a transaction, and locks the progress row of each of `locked`, in the given order. It waits for a
  // transaction that has locked or inserted such a row, and inserts an empty row if there is none. None
  // occurs twice. Once all are locked, returns their rows in the same order, and then those of `unlocked`.
  virtual Task<ConnectorResult<std::vector<Progress>>> begin(
      std::span<const SinkPartition* const> locked, std::span<const SinkPartition* const> unlocked) = 0;
  // Ends the transaction: writes the messages, with the effect of writing them one by one in this order,
  // stores `progress` in rows that begin() has locked, and commits durably. Either list may be empty. After a
  // Rejection the transaction is rolled back, and the session can begin another. After an error, the
  // transaction may or may not have committed.
  virtual Task<ConnectorResult<std::optional<Rejection>>> commit(std::span<const SinkMessage> messages,
                                                                 std::span<const ProgressRow> progress) = 0;

  // Reads progress rows outside a transaction. As in begin(), a row that is missing is empty.
  virtual Task<ConnectorResult<std::vector<Progress>>> read(std::span<const SinkPartition* const> rows) = 0;
  // In a transaction: returns the highest Progress::newest_us of all partitions that the sink has ever met.
  virtual Task<ConnectorResult<std::int64_t>> newest_met_us() = 0;

  // The rest is for the sweep (sweeper.cc).

  // Outside a transaction: creates the list of keys if need be. Returns what keeps the role from using it,
  // and the remedy.
  virtual Task<ConnectorResult<std::optional<std::string>>> prepare_key_list() = 0;
  // In a transaction: returns whether the list still has every key that was listed with `generation` or a
  // later one, in a form by which the row can be found.
  virtual Task<ConnectorResult<bool>> has_all_keys(std::int64_t generation) = 0;
  // In a transaction: deletes those of the next rows in the marker's range that are not listed with its
  // generation or a later one. The first step begins at the table's start.
  virtual Task<ConnectorResult<SweepStep>> sweep(const Marker& marker, bool is_first) = 0;
  // Outside a transaction: removes some keys of `generation` and earlier ones. Returns whether more may be
  // left.
  virtual Task<ConnectorResult<bool>> forget_keys(std::int64_t generation) = 0;
};

// Makes a session that is not yet connected.
using MakeSinkDatabase = std::function<std::unique_ptr<SinkDatabase>()>;

}  // namespace queen::postgres
