// What a running connector reports. It is kept in the memory of the node that runs the connector.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "postgres/model/error.h"

namespace queen::postgres {

enum class Phase : std::uint8_t {
  connecting,
  waiting_for_slot,
  snapshot,
  streaming,
  running,
  disabled,
  error
};
BOOST_DESCRIBE_ENUM(Phase, connecting, waiting_for_slot, snapshot, streaming, running, disabled, error)

// The first copy of a source's tables.
struct CopyStatus {
  std::uint32_t tables_done = 0, tables = 0;
  std::string table;  // the one that is being copied
  // Over all tables that were not yet copied when the connector started. The total is PostgreSQL's estimate,
  // and is unset if a table has never been analyzed.
  std::uint64_t rows = 0;
  std::optional<std::uint64_t> rows_estimate;
};

// The WAL after the confirmed position of a source's replication slot, which the database must keep.
struct SlotStatus {
  std::uint64_t lag_bytes = 0;
  bool bounded = false;  // max_slot_wal_keep_size is set
};

// Counts are since the connector began to run on this node.
struct Status {
  Phase phase = Phase::connecting;
  std::int64_t since_us = 0;            // the wall time at which the phase began
  std::optional<ConnectorError> error;  // set exactly in Phase::error and Phase::waiting_for_slot
  std::uint64_t errors = 0;
  std::uint64_t messages = 0;  // pushed by a source, or applied by a sink

  // Sources.
  std::optional<SlotStatus> slot;  // unset until it has been read, and while there is no slot
  std::optional<CopyStatus> copy;  // set while a table is left to copy
  std::uint64_t snapshot_rows = 0;
  std::uint64_t rejected = 0;  // rows of an outbox that are no valid messages

  // Sinks.
  std::uint64_t skipped = 0;  // messages that had been applied before
  std::uint64_t dead_letters = 0;
  std::uint64_t held = 0;    // partitions in which the sink is stopped at a message
  std::uint64_t missed = 0;  // messages that a sink has passed without writing or refusing them
};

}  // namespace queen::postgres
