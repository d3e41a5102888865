// Writes the messages of one pop to the database, and finds those that it refuses. sink.cc has the rules.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "postgres/sink/transactions.h"

namespace queen::postgres {

// The messages that a pop has leased in one partition.
struct LeasedPartition {
  SinkPartition partition;
  Uuid queue;
  std::span<const query::Message> messages;  // not empty; ascending
  std::int64_t log_start = 0;                // the first offset that the partition retains
  std::int64_t committed = -1;               // the last offset that the group has settled
  std::int64_t last_sought =
      -1;  // the group has acked or filtered out the offsets above this, up to `committed`
  bool owed_from_start = false;  // the group subscribed before the partition was created
  bool follows_ack = false;      // the sink has acked the message before these, and no seek has passed it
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
// `partitions`, also after an error. They are in the order of their ids.
Task<Done> write_batch(SinkShared& shared, SinkTransactions& session, std::span<LeasedPartition> partitions);

// Raises the alarm that messages have been passed without being written.
Task<Done> raise_missed(SinkShared& shared);

}  // namespace queen::postgres
