// Tracks what Kafka producers were told, and checks which records must, may and must not be in the logs.
#pragma once

#include <deque>

#include "sim/models/message_model.h"

namespace queen::sim {

struct KafkaModel {
  enum class Fate : std::uint8_t { unknown, stored, aborted };
  // A transaction, or a batch outside of one.
  struct Unit {
    Fate fate = Fate::unknown;
    std::string group = {};  // for which it commits its own index as the offset of kOffsetsOf
  };
  struct Record {
    PartitionName where;
    std::size_t unit = 0;
    std::uint32_t producer = 0;
    std::size_t number = 0;  // ascends in the order of sending
    std::int64_t time_ms = 0;
    std::int64_t offset = -1;      // if the producer was told
    std::int64_t offset_min = -1;  // what it was told in a transaction
  };
  // Bounds on the start of a partition, from the deletions that were acknowledged and that were sent.
  struct Start {
    std::int64_t min = 0, max = 0;
  };
  // A ListOffsets by time, and its response.
  struct Lookup {
    static constexpr std::int64_t kMaxTimestamp = -3;
    PartitionName where;
    std::int64_t wanted_ms = 0;
    std::int64_t end_min = 0;  // the records below it had been acknowledged
    Start start = {};          // `min` from before the request, and `max` from after it
    std::int64_t offset = -1, time_ms = -1;
  };
  inline static const PartitionName kOffsetsOf{"numbered", "0"};

  void check(SimNode& node, MessageModel& reader, Trace& trace) const;

  std::deque<Unit> units;
  std::vector<Lookup> lookups;
  std::map<Bytes, Record> records;            // by payload
  std::map<PartitionName, Start> partitions;  // all that records were sent to
};

}  // namespace queen::sim
