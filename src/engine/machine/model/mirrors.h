// What the KV rows of the sinks say about a queue (docs/formats/bucket.md).
#pragma once

#include <optional>
#include <set>
#include <string>

#include "store/schema/view.h"

namespace queen::machine {

// Returns the names of the S3 sinks that have registered to copy the queue to a lake, at most 16.
std::set<std::string> sinks_mirroring(const store::View& view, std::string_view tenant,
                                      std::string_view queue);

// Returns whether the sink has asked that no message leave the log before it is in the lake, as the sink of
// `--lake` does.
bool asks_for_hold(const store::View& view, std::string_view tenant, std::string_view sink);

// The sink that is furthest behind, among those for which the log keeps a queue's messages.
struct AwaitedSink {
  std::string name = {};                   // empty if the log keeps them for none
  std::int64_t needs_from_us = INT64_MAX;  // it needs no older message
};
// `sink_hold` is the queue's option retentionSinkHold. The queue need not exist.
AwaitedSink awaited_sink(const store::View& view, std::string_view tenant, std::string_view queue,
                         std::string_view sink_hold, std::int64_t now_us);

// Returns the KV row `key` from the namespace in which S3 sinks keep their state. The row may have expired.
std::optional<store::KvRow> sink_row(const store::View& view, std::string_view tenant, std::string_view key);

// Returns the sink's commit pointer for the queue: the KV row that says how far the queue has been committed
// to the lake. The row may have expired.
std::optional<store::KvRow> commit_pointer(const store::View& view, std::string_view tenant,
                                           std::string_view queue, std::string_view sink);

// Returns the time, in µs, before which the sink has committed all messages of the queue to the lake. Returns
// nullopt if the KV row with that time (the commit pointer) is absent, expired or invalid.
std::optional<std::int64_t> mirrored_before_us(const store::View& view, std::string_view tenant,
                                               std::string_view queue, std::string_view sink,
                                               std::int64_t now_us);

// Returns the time, in µs, from which the sink copies the queue's messages if it was started at `latest`,
// skipping older ones. Otherwise returns nullopt.
std::optional<std::int64_t> mirrored_from_us(const store::View& view, std::string_view tenant,
                                             std::string_view queue, std::string_view sink);

// The key of a row that says that a numbered Kafka topic of this name was deleted while a sink mirrored it.
std::string deleted_topic_key(std::string_view queue);
// Returns whether the queue's lake may have rows with Kafka record keys that came from a deleted queue of the
// same name.
bool lake_has_earlier_keys(const store::View& view, std::string_view tenant, std::string_view queue);

// Returns the sinks that may have written the queue to a lake: those registered for it, and those that have
// committed any of it, even if they are retired.
std::set<std::string> sinks_with_lake(const store::View& view, std::string_view tenant,
                                      std::string_view queue);

}  // namespace queen::machine
