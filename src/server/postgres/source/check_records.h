// Tells the lake the result of each check, so that it publishes only states that a table has had
// (machine/model/checked_tables.h).
//
// A check is *clean* for a table if it finds the fingerprint and all notes as they were. No event is pushed
// during a check, and the check sees every transaction that has been. So after a clean one, every event so
// far is true. A period begins at a clean check with no copy pending, and goes on as long as checks are clean
// and no repair has begun in between.
#pragma once

#include <span>
#include <vector>

#include "machine/model/checked_tables.h"
#include "postgres/source/committer.h"
#include "postgres/source/session_table.h"

namespace queen::postgres {

// Returns a log time that is above those of all messages so far, and not above that of any later one.
std::int64_t next_log_time(const Context& context);

// Returns the row after a check at the log time `now`. `found` has the table's present state without periods,
// and whether the check has left it in doubt. `last` is the source's check before.
machine::CheckedTable after_check(const machine::CheckedTable& stored, machine::CheckedTable found,
                                  const machine::LastCheck& last, std::int64_t now);

machine::KvOp forget_checks(std::string_view connector, std::string_view queue, std::string_view table);

// For one session. The arguments outlive it.
class CheckRecords {
 public:
  CheckRecords(Context& context, SourceDatabase& database, std::span<const SessionTable> tables,
               Committer& committer);

  // Call it before the fingerprints are read. They lack the digits of a numeric, which this reads if they may
  // have changed.
  Task<void> read_columns();
  // `is_clean` has an element for each table.
  Task<Done> record(const std::vector<bool>& is_clean);

 private:
  struct Known {
    std::vector<Column> published;
    std::vector<Column> announced = {};  // as they were when `published` was read
    std::optional<machine::CheckedTable> stored = {};
  };

  bool has_lake() const;
  std::optional<std::vector<machine::CheckedColumn>> columns_of(std::size_t table) const;
  std::string key_of(std::size_t table) const;

  Context& context_;
  SourceDatabase& database_;
  const std::span<const SessionTable> tables_;
  Committer& committer_;
  std::vector<Known> known_;  // for each table
  machine::LastCheck last_;
};

}  // namespace queen::postgres
