// The application that writes to the source's database.
#pragma once

#include "sim/postgres/plan.h"
#include "sim/postgres/server.h"

namespace queen::sim::pg {

// The payload of a row of the outbox has its number in this field. A row that repeats another has its number.
inline constexpr const char* kOrderField = "order";

class Application {
 public:
  // Fills the tables.
  Application(Harness& harness, Server& server, const PostgresPlan& plan);

  // Runs transactions until the history is quiet.
  Task<void> write();
  // Commits a few changes at once.
  void write_now();

 private:
  Task<void> run_transaction();
  void change_item(Transaction& transaction, TableId table);
  void insert_item(Transaction& transaction, TableId table, Key key);
  void insert_order(Transaction& transaction);
  std::string new_document();
  Key draw_key();
  Task<void> pause(std::int64_t us_max);

  Harness& harness_;
  Server& server_;
  const PostgresPlan& plan_;
  Rng rng_;
  std::int64_t last_number_ = 0;  // a restore does not take it back
};

}  // namespace queen::sim::pg
