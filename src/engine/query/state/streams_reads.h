// Reads the state of stream queries.
#pragma once

#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "query/state/state_reads.h"
#include "store/schema/rows.h"

namespace queen::query {

struct StreamsState {
  std::string key;
  store::StreamsStateRow row;
};
struct StreamsStateFilter {
  std::vector<std::string> keys;  // the keys of the stream query's state to read; empty = all
  std::string key_prefix;
  std::uint64_t bytes_max = UINT64_MAX;  // limits the total size of the result, unless it is a single row
  std::optional<std::int64_t> ripe_at_ms = {};  // selects the windows that end at or before this time
};
enum class StreamsStateError : std::uint8_t { not_found, too_large };
struct StreamsPartitionFilter {
  std::optional<Pid> after;
  // If set, leaves out the partitions in which the stream query's state was updated after this time.
  std::optional<std::int64_t> untouched_since_us;
  std::size_t limit = 1;
};
struct StreamsPartitionPage {
  struct Partition {
    Pid pid;
    std::string queue, name;
    std::int64_t updated_us = 0;  // when the stream query's state in this partition was last updated
  };
  std::vector<Partition> partitions;  // sorted by partition id
  bool more = false;
};

// Reads the state of stream-processing queries. Thread-safe. Do not call it on a thread that serves
// connections: state() reads any number of rows under one lock, so that it never sees only a part of a
// query's atomic update.
class StreamsReads {
 public:
  explicit StreamsReads(const StateReads& state) : store_(state.rows()) {}

  // Returns the partition whose numeric id or UUID is `text`, or nullopt unless the tenant owns both it and
  // the stream query.
  std::optional<Pid> resolve_partition(const std::string& tenant, const Uuid& query,
                                       std::string_view text) const;
  // Returns the stream query's state in one partition, in key order. Fails with not_found unless the tenant
  // owns both the query and the partition.
  std::expected<std::vector<StreamsState>, StreamsStateError> state(const std::string& tenant,
                                                                    const Uuid& query, Pid pid,
                                                                    const StreamsStateFilter& filter) const;
  // Lists the partitions in which the stream query has state. The list is not a snapshot. Returns nullopt for
  // an unknown query.
  std::optional<StreamsPartitionPage> partitions(const std::string& tenant, const Uuid& query,
                                                 const StreamsPartitionFilter& filter) const;

 private:
  bool tenant_owns(const store::View& view, const std::string& tenant, const Uuid& query, Pid pid) const;

  const store::SharedStore& store_;
};

}  // namespace queen::query
