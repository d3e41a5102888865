// Serves reads beyond retention from the files of the tenants' tables (docs/internals/history.md).
#pragma once

#include "broker/history/lake_reader.h"
#include "broker/quota/held_memory.h"
#include "sink/sink.h"

namespace queen::sink {

using AccountOf = std::function<std::shared_ptr<broker::HeldAccount>(const std::string& tenant)>;

// It decodes on `executor`, where tenants take turns, and caches at most `cache_bytes`, within their
// accounts. Stop the executor before destroying the reader or a HeldMemory, and destroy it only after
// `sinks`, whose clients post to it.
std::unique_ptr<broker::LakeReader> make_lake_reader(const SinkManager& sinks, Executor& executor,
                                                     std::uint64_t cache_bytes, AccountOf accounts);

}  // namespace queen::sink
