// Reads the messages that an ack may dead-letter, while the cluster is below kDeadLetterInLogVersion. This
// precedes planning, because the planner does no I/O.
#pragma once

#include <cstdint>
#include <span>

#include "broker/query/reads.h"
#include "machine/model/commands.h"

namespace queen::broker {

// Sets message_id and payload of each item that may be dead-lettered, and adds evicted append rows to `cold`.
// Blocks on the disk. `bytes_max` limits the total size of the dead letters, if there are several.
// Errors: full (a size limit was exceeded), unavailable (a message cannot be read from the log).
Status fill_payloads(Reads& reads, const std::string& tenant, std::span<machine::AckCommand> acks,
                     std::uint64_t bytes_max);

}  // namespace queen::broker
