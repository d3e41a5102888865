// Serves reads beyond retention from the files of the tenants' tables (docs/internals/history.md).
#pragma once

#include "broker/quota/held_memory.h"
#include "query/history/lake_reader.h"
#include "sink/sink.h"

namespace queen::sink {

// Where the reads of a tenant are charged. Both are null if the node does not serve the tenant.
struct ReadAccount {
  std::shared_ptr<broker::HeldAccount> account{};
  // Keeps the account's HeldMemory alive, if that can end before the reader. It is held during a read, whose
  // caller continues in the same task of the executor.
  std::shared_ptr<void> replica = account;
};
// Thread-safe.
using AccountOf = std::function<ReadAccount(const std::string& tenant)>;

// It decodes on `executor`, where tenants take turns, and caches at most `cache_bytes`, within their
// accounts. Stop the executor before destroying the reader, and destroy it only after
// `sinks`, whose clients post to it.
std::unique_ptr<query::LakeReader> make_lake_reader(const SinkManager& sinks, Executor& executor,
                                                    std::uint64_t cache_bytes, AccountOf accounts);

}  // namespace queen::sink
