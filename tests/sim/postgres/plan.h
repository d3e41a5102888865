// The PostgreSQL connectors of a history, their databases, and what happens to them
// (docs/internals/simulation.md).
#pragma once

#include "postgres/model/document.h"
#include "sim/postgres/link.h"
#include "sim/postgres/migration.h"
#include "sim/workloads/workload.h"

namespace queen::sim {

struct PostgresPlan {
  struct Incident {
    enum class Kind : std::uint8_t {
      // None of these may stop the source with a gap.
      crash_source,      // its database is down for `us`
      crash_target,      // likewise
      stall_stream,      // for `us`, while queries are answered
      stall_connectors,  // the thread that runs them is suspended for `us`
      late_start,        // the stream ends, and its next start takes `us`, in which its node is deposed
      fill_queues,       // they have a small maxSize for `us`
      seek_back,         // the sinks' groups
      disable,           // all connectors, for `us`
      add_table,
      migrate,
      restore_target,  // after `us`, from a backup of now
      resync_table,    // `items`
      resync,
      recreate,  // the source is deleted, and put again when it has gone
      // These may.
      drop_slot,
      advance_slot,
      invalidate_slot,
      restore_source,  // its database, after `us`, from a backup of now
      restore_broker,  // likewise; only a single node
    };
    Kind kind = Kind::crash_source;
    std::int64_t at_us = 0, us = 0;
    pg::Migration migration = {};
  };
  bool has(Incident::Kind kind) const { return std::ranges::count(incidents, kind, &Incident::kind) > 0; }

  // The application.
  std::int64_t rows = 10;  // that each table has at first, at most
  std::int64_t writers = 2;
  std::int64_t pause_us_max = 100 * kMsUs;  // between two transactions of a writer
  std::uint64_t invisible_pct = 0;          // of the commits wait for a standby
  std::int64_t invisible_us_max = 300 * kMsUs;
  bool has_partitions = false;  // `items`, by ranges of its key
  bool has_poison = false;      // see pg::kPoison

  // The connectors.
  postgres::SourceSettings source;  // its tables and names are filled in
  postgres::PartitionBy layout;
  bool has_outbox = false;
  bool deduplicates = false;  // some rows of the outbox have transaction ids, and repeat earlier rows
  std::vector<postgres::SinkSettings> sinks;  // one in the mode `cdc` reads the changes, any other the outbox

  // The bucket of a sink with the defaults of `--lake`, which gives `items` a latest table; or empty.
  std::string lake_bucket;
  // Returns whether a bundle may have a part of a transaction.
  bool splits_transactions() const {
    return source.max_bundle_messages < 100 || has(Incident::Kind::fill_queues);
  }

  // What happens when a sweep is about to delete its first row.
  enum class SweepRace : std::uint8_t { none, session_ends, row_returns };
  SweepRace sweep_race = SweepRace::none;

  pg::LinkFaults source_links, target_links;
  std::vector<Incident> incidents;
};
// Returns several lines.
std::string to_string(const PostgresPlan& plan);
std::string_view name_of(PostgresPlan::Incident::Kind kind);

// Call it before the nodes first boot.
std::unique_ptr<Workload> make_postgres(Harness& harness, PostgresPlan plan);

}  // namespace queen::sim
