// Finds the schemas of a window or a rewrite, among the stored rows and in the registry. Used on the sink's
// executor. See "Schemas" in docs/formats/bucket.md.
#pragma once

#include "sink/context/sink_context.h"
#include "sink/decoding/value_decoder.h"

namespace queen::sink {

// The limit on the JSON of one value. Merges and reads beyond retention must be able to hold it.
std::uint64_t json_bytes_max(const NodeSettings& node);

// Returns the schemas of `ids`, after storing those that only the registry had. Ids stay unknown once
// `misses_max` lookups have found nothing usable. Makes one attempt; the state `failed` has the cause.
// `refused_since_us` is the caller's to keep between calls.
Task<tl::expected<StoredSchemas, RunStop>> look_up_schemas(QueueContext& context, Lease& lease,
                                                           const SchemaIdCounts& ids, int misses_max,
                                                           std::optional<std::int64_t>& refused_since_us);

// The decoder is unset if the window is not decoded. choose_decoder() and restore_decoder() retry until they
// are interrupted, and meanwhile the queue is unhealthy.
using WindowDecoder = tl::expected<std::optional<ValueDecoder>, RunStop>;
// For the first attempt at a window. Sets `format.decoding`. If it has to wait while memory is short, it
// returns a stop with `awaited_schemas`. The caller then frees its records and calls await_schemas().
Task<WindowDecoder> choose_decoder(QueueContext& context, Lease& lease, const WindowPlan& plan,
                                   WindowFormat& format);
// Returns the decoder for a redo, from the stored schemas that `format` names. It uses neither the registry
// nor the settings, so that the redo writes the same bytes as the first attempt.
Task<WindowDecoder> restore_decoder(QueueContext& context, Lease& lease, const WindowPlan& plan,
                                    const WindowFormat& format);
// Returns the state `claiming` once the lookup that ended with `stop` succeeds, unless it is interrupted.
Task<RunStop> await_schemas(QueueContext& context, Lease& lease, const RunStop& stop);

}  // namespace queen::sink
