// Writes the messages of one pop to the database, and finds those that it refuses. sink.cc has the rules.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "broker/quota/held_memory.h"
#include "postgres/model/context.h"
#include "postgres/model/document.h"
#include "postgres/sink/database.h"

namespace queen::postgres {

// The messages that a pop has leased in one partition.
struct LeasedPartition {
  SinkPartition partition;
  std::span<const query::Message> messages;  // not empty; ascending
  std::int64_t log_start = 0;                // the first offset that the partition retains
  std::int64_t committed = -1;               // the last offset that the group has settled
  bool owed_from_start = false;              // the group subscribed before the partition was created
  bool redriven = false;
  // The messages may be copies from dead letters, whose time is that of their failure.
  bool undated = false;

  // What has become of the messages. The first `done` are in the database. `fate` is that of the next one.
  enum class Fate : std::uint8_t { open, dead_letter, held };
  std::size_t done = 0;
  Fate fate = Fate::open;
  std::string reason = {};  // why the database has refused that message
};

// Writes each partition's messages up to the first that the database refuses, and records the result in
// `partitions`, also after an error. They are in the order of their ids. `memory` is the tenant's account.
Task<Done> write_batch(Context& context, const SinkSettings& settings, SinkDatabase& database,
                       broker::HeldAccount& memory, std::span<LeasedPartition> partitions);

}  // namespace queen::postgres
