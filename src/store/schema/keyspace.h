// The store's tables. Their names are part of the on-disk format and must not change.
#pragma once

#include <array>
#include <boost/describe/enum.hpp>
#include <boost/describe/enumerators.hpp>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace queen::store {

BOOST_DEFINE_FIXED_ENUM_CLASS(Keyspace, std::uint8_t, meta, queues, groups, partitions, partitions_by_key,
                              queue_partitions, cursors, leases_by_worker, pending, txns, dedup, dlq,
                              dlq_by_pos, kv, kv_expiry, timers, timers_due, request_ids, request_expiry,
                              counters, streams_queries, streams_state, flags, quotas, eph_config, traces,
                              trace_names, trace_expiry, garbage, partition_files, seg_loc, files, redrives,
                              redriven, topics, sequences, transactors, staged, producer_expiry, erasures)

template <template <class...> class List, class... Enumerator>
constexpr auto enumerator_names(List<Enumerator...>) {
  return std::array{std::string_view(Enumerator::name)...};
}
inline constexpr auto kKeyspaceNames = enumerator_names(boost::describe::describe_enumerators<Keyspace>());
inline constexpr std::size_t kKeyspaceCount = kKeyspaceNames.size();

constexpr std::string_view name_of(Keyspace keyspace) {
  return kKeyspaceNames[static_cast<std::size_t>(keyspace)];
}

enum class TableKind : std::uint8_t {
  ordered,  // has the same keys and values in memory as in a checkpoint
  typed,    // has keys and values only in a checkpoint; see store/typed/
  derived,  // an index that is built at boot; only store format 1 has its rows
};
constexpr TableKind kind_of(Keyspace keyspace) {
  using enum Keyspace;
  switch (keyspace) {
    case partitions:
    case cursors:
    case txns:
    case counters:
      return TableKind::typed;
    case partitions_by_key:
    case queue_partitions:
    case leases_by_worker:
    case pending:
      return TableKind::derived;
    default:
      return TableKind::ordered;
  }
}

inline constexpr std::size_t kKeyBytesMax = 511;

}  // namespace queen::store
