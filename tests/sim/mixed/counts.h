// Counts how often mixed histories reached the situations in which features meet.
#pragma once

#include <array>
#include <cstdint>

namespace queen::sim {

enum class MixedEvent : std::uint8_t {
  stored,
  stored_encrypted,
  delivered,
  delivered_from_lake,
  kafka_fetched,
  share_delivered,
  share_last_delivery,
  transaction,
  kafka_transaction,
  dead_letter,
  lake_dead_letter,
  redriven,
  redriven_from_lake,
  redriven_after_expiry,
  seek,
  seek_past_loss,
  expired,
  over_count,
  over_count_inside_append,
  over_size,
  limit_after_sink,
  superseded,
  tombstone_dropped,
  base_fetched,
  base_removed_in_part,
  base_erased,
  base_of_mirror,
  base_restored,
  pass_abandoned,
  base_refused,
  table_expired,
  lost,
  rows_evicted,
  trim,
  trim_inside_append,
  purge,
  forced_purge,
  purge_refused,
  history_toggled,
  erasure,
  erased_timer,
  erased_trace,
  erased_while_staged,
  backup_restored,
  volume_restored,
  lake_continued,
  erasure_repeated,
};
// In the order of MixedEvent.
inline constexpr std::array kMixedEventNames = {"messages stored",
                                                "of them encrypted",
                                                "messages popped",
                                                "of them from the lake",
                                                "records fetched by a Kafka group",
                                                "records acquired by share consumers",
                                                "of them for the last time",
                                                "transactions committed",
                                                "Kafka transactions committed",
                                                "dead letters",
                                                "of them of messages that only the lake had",
                                                "dead letters redriven",
                                                "of them of messages that only the lake had",
                                                "redrives asked for after the table had lost such a message",
                                                "seeks",
                                                "seeks past a range that never reached the lake",
                                                "messages removed by retention",
                                                "removals by retentionMessages",
                                                "of them inside an append",
                                                "removals by retentionBytes",
                                                "removals by either in a mirrored queue",
                                                "records removed by compaction",
                                                "tombstones dropped",
                                                "fetches from a base",
                                                "records removed from a base that kept others",
                                                "bases erased",
                                                "passes over a mirrored queue",
                                                "bases restored",
                                                "passes abandoned",
                                                "pops refused because of a base",
                                                "expiries of a table",
                                                "messages removed before they were mirrored",
                                                "evictions of append rows of retained messages",
                                                "DeleteRecords that removed something",
                                                "of them inside an append",
                                                "purges",
                                                "purges with force",
                                                "purges refused for the sink's sake",
                                                "changes of readBeyondRetention",
                                                "erasures completed",
                                                "timers erased",
                                                "traces erased",
                                                "erasures of a key with staged records",
                                                "backups restored",
                                                "copies of a volume restored",
                                                "lakes continued after a restore",
                                                "erasures repeated after a restore"};
static_assert(kMixedEventNames.size() == static_cast<std::size_t>(MixedEvent::erasure_repeated) + 1);

struct MixedCounts {
  std::array<std::uint64_t, kMixedEventNames.size()> of{};

  void add(MixedEvent event, std::uint64_t count = 1) { of[static_cast<std::size_t>(event)] += count; }
  void operator+=(const MixedCounts& other) {
    for (std::size_t i = 0; i < of.size(); ++i) of[i] += other.of[i];
  }
};

}  // namespace queen::sim
