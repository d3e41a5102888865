// Reads the state of stream queries.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "query/state/state_reads.h"
#include "store/schema/rows.h"

namespace queen::query {

struct StreamsState {
  std::string key;
  store::StreamsStateRow row;
};
struct StreamsStateFilter {
  std::vector<std::string> keys;  // empty: all
  std::string key_prefix;
  std::uint64_t bytes_max = UINT64_MAX;  // of the matching rows; a single row may have any size
};
enum class StreamsStateError : std::uint8_t { not_found, too_large };
struct StreamsPartitionFilter {
  std::optional<Pid> after;
  std::optional<std::int64_t> untouched_since_us;  // leaves out partitions with a newer state row
  std::size_t limit = 1;
};
struct StreamsPartitionPage {
  struct Partition {
    Pid pid;
    std::string queue, name;
    std::int64_t updated_us = 0;  // of its newest state row
  };
  std::vector<Partition> partitions;  // by id
  bool more = false;
};

// Thread-safe. Do not call it on a connection thread: state() reads any number of rows under one lock, so
// that it never sees only some of the rows that one cycle of a stream query has written.
class StreamsReads {
 public:
  explicit StreamsReads(const StateReads& state) : store_(state.rows()) {}

  // Resolves a partition number or UUID. Returns nullopt unless the tenant owns both it and the query.
  std::optional<Pid> resolve_partition(const std::string& tenant, const Uuid& query,
                                       std::string_view text) const;
  // Returns the rows in key order, or not_found unless the tenant owns both the query and the partition.
  tl::expected<std::vector<StreamsState>, StreamsStateError> state(const std::string& tenant,
                                                                   const Uuid& query, Pid pid,
                                                                   const StreamsStateFilter& filter) const;
  // Lists the partitions in which the query has state; not a snapshot. Returns nullopt for an unknown query.
  std::optional<StreamsPartitionPage> partitions(const std::string& tenant, const Uuid& query,
                                                 const StreamsPartitionFilter& filter) const;

 private:
  bool tenant_owns(const store::View& view, const std::string& tenant, const Uuid& query, Pid pid) const;

  const store::SharedStore& store_;
};

}  // namespace queen::query
