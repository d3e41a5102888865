// A push from request to response. Deduplication is decided by the planner (machine/plan/commands/push.cc).
#pragma once

#include "broker/pipeline/submitter.h"
#include "broker/write_service.h"
#include "query/read/reader.h"

namespace queen::broker {

inline constexpr machine::PushWidth kPushWidthMax{.partitions = 100'000, .queues = 4'096};

// A push to many partitions or queues is committed in slices, one after the other, so that other clients'
// commands are planned in between. If a slice other than the first fails, the error is `outcome_unknown`.
// Thread-safe. The arguments are borrowed until the task ends, and `command` is consumed.
Task<RequestResult<PushResponse>> push_in_slices(const Submitter& submitter, const query::Reader& reader,
                                                 machine::Command& command);
// Like that, for WriteService::push_merged(). It takes one log entry or none.
Task<RequestResult<MergedResponse>> push_at_once(const Submitter& submitter, const query::Reader& reader,
                                                 machine::Command& command);

}  // namespace queen::broker
