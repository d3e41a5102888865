// Finds the schemas of a window or a rewrite, among the stored rows and in the registry. Used on the sink's
// executor. See "Schemas" in docs/formats/bucket.md.
#pragma once

#include "sink_format/decoding/value_decoder.h"
#include "sink_format/window_plan.h"
#include "sink_runtime/context/sink_context.h"
#include "sink_runtime/registry/schema_check.h"

namespace queen::sink {

// Returns the size limit for the JSON that is decoded from one binary value. It depends on the memory
// settings, because merges and reads from the lake must be able to hold the value.
std::uint64_t json_bytes_max(const NodeSettings& node);

// Returns the schemas with the given ids, from the KV store or else from the schema registry, in which case
// it stores them. It stops asking the registry once `misses_max` ids have yielded nothing usable. Makes one
// attempt; an error with the state `failed` has the cause. `refused_since_us` tracks how long the registry
// has failed for single ids; keep it between calls.
Task<JobResult<StoredSchemas>> look_up_schemas(QueueContext& context, Lease& lease, const SchemaIdCounts& ids,
                                               int misses_max, std::optional<std::int64_t>& refused_since_us);

// What the lookups for a queue's earlier windows have shown. Forgetting it only repeats waits and requests.
struct LookupHistory {
  // Monotonic time before which no window waits for a schema id that the registry does not find.
  std::int64_t next_wait_us = 0;
  SchemaChecks checks;
};

// The decoder for a window's binary values; unset if they are not decoded. choose_decoder() and
// restore_decoder() retry until they are interrupted, and meanwhile the queue is unhealthy.
using WindowDecoder = JobResult<std::optional<ValueDecoder>>;
// Finds and checks the schemas for the first attempt to upload a window with `format.columns`, records the
// choice in `format.decoding`, and returns the decoder. If it has to wait for the registry while memory is
// short, it returns an error with `awaited_schemas`. The caller then frees its records and calls
// await_schemas().
Task<WindowDecoder> choose_decoder(QueueContext& context, Lease& lease, const WindowPlan& plan,
                                   WindowFormat& format, LookupHistory& history);
// Returns the decoder for repeating an interrupted upload, from the stored schemas that `format` names. It
// uses neither the schema registry nor the settings, so that the same bytes are written as in the first
// attempt.
Task<WindowDecoder> restore_decoder(QueueContext& context, Lease& lease, const WindowPlan& plan,
                                    const WindowFormat& format);
// Repeats the schema lookup that failed with `stop` until it succeeds or the task is interrupted. On success
// the result has the state `claiming`, which makes the queue start again at once.
Task<RunStop> await_schemas(QueueContext& context, Lease& lease, const RunStop& stop);

}  // namespace queen::sink
