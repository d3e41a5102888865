// Waiting until queries see what the stream has sent.
//
// The problem. PostgreSQL streams a transaction once its commit record is on disk, and shows it to queries
// only afterwards. With synchronous replication, the time between can be as long as a standby is away. A
// chunk that is read then has a row from before an update whose event has been pushed, and overwrites it.
//
// The rule. Before a source reads a table, and before it commits, it waits until a snapshot sees every
// transaction that has arrived. The wait before a commit is for the source's next session, which skips those
// transactions and does not know their ids.
#pragma once

#include <vector>

#include "postgres/model/context.h"
#include "postgres/source/database.h"

namespace queen::postgres {

class Visibility {
 public:
  // The arguments outlive it.
  Visibility(Context& context, SourceDatabase& database) : context_(context), database_(database) {}

  // Records a transaction that has arrived.
  void expect(std::uint32_t xid);
  // Returns whether so many are recorded that wait() should be called.
  bool is_full() const;
  // Ends when queries see all recorded transactions. Without any, it does not ask the database.
  Task<Done> wait();

 private:
  Context& context_;
  SourceDatabase& database_;
  std::vector<std::uint32_t> unseen_;
  std::optional<Snapshot> snapshot_;  // the newest; a source that is behind needs no other
};

}  // namespace queen::postgres
