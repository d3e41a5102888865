// What the KV rows of the sinks say about a queue (docs/formats/bucket.md).
#pragma once

#include <optional>
#include <set>
#include <string>

#include "store/view.h"

namespace queen::machine {

// Returns the names of the sinks that have registered for the queue, at most 16.
std::set<std::string> sinks_mirroring(const store::View& view, std::string_view tenant,
                                      std::string_view queue);

// Returns a row of the sinks' namespace, which may have expired.
std::optional<store::KvRow> sink_row(const store::View& view, std::string_view tenant, std::string_view key);

// Returns the row of the sink's commit pointer for the queue, which may have expired.
std::optional<store::KvRow> commit_pointer(const store::View& view, std::string_view tenant,
                                           std::string_view queue, std::string_view sink);

// Returns the time, in µs, before which the sink has committed all messages of the queue. Returns nullopt if
// its commit pointer is absent, expired or invalid.
std::optional<std::int64_t> mirrored_before_us(const store::View& view, std::string_view tenant,
                                               std::string_view queue, std::string_view sink,
                                               std::int64_t now_us);

// Returns the time, in µs, at which the sink began the queue with `latest`, or nullopt if it did not.
std::optional<std::int64_t> mirrored_from_us(const store::View& view, std::string_view tenant,
                                             std::string_view queue, std::string_view sink);

// Returns whether the lake may have rows with keys from an earlier queue of the same name, which has been
// deleted.
bool lake_has_earlier_keys(const store::View& view, std::string_view tenant, std::string_view queue);

// Returns the sinks that mirror the queue or have a commit pointer for it. The latter include retired sinks.
std::set<std::string> sinks_with_lake(const store::View& view, std::string_view tenant,
                                      std::string_view queue);

}  // namespace queen::machine
