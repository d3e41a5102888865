// Counts the histories that exercised each sink scenario. For a single history, each is 0 or 1.
#pragma once

#include <cstdint>

namespace queen::sim {

struct SinkScenarioCounts {
  std::uint64_t queue_deleted = 0;  // a mirrored queue with records
  std::uint64_t settings_changed = 0, prefix_changed = 0;
  std::uint64_t backup_restored = 0, bucket_ahead = 0;
  std::uint64_t records_lost = 0, redo_waited = 0;
  std::uint64_t with_table = 0, table_adopted = 0;
  std::uint64_t before_baseline = 0;  // see LakeCheckResult
  std::uint64_t compacted = 0, expired = 0, erased = 0, swept = 0, read_from_lake = 0;
  std::uint64_t waited_for_schemas = 0, redo_decoded = 0, decoded_late = 0, erased_decoded = 0;

  void operator+=(const SinkScenarioCounts& other) {
    queue_deleted += other.queue_deleted;
    settings_changed += other.settings_changed;
    prefix_changed += other.prefix_changed;
    backup_restored += other.backup_restored;
    bucket_ahead += other.bucket_ahead;
    records_lost += other.records_lost;
    redo_waited += other.redo_waited;
    with_table += other.with_table;
    table_adopted += other.table_adopted;
    before_baseline += other.before_baseline;
    compacted += other.compacted;
    expired += other.expired;
    erased += other.erased;
    swept += other.swept;
    read_from_lake += other.read_from_lake;
    waited_for_schemas += other.waited_for_schemas;
    redo_decoded += other.redo_decoded;
    decoded_late += other.decoded_late;
    erased_decoded += other.erased_decoded;
  }
};

}  // namespace queen::sim
