// Encodes commands and outcomes, so that a follower can have the leader plan its commands. Bytes:
// docs/formats/commands.md.
#pragma once

#include "machine/model/commands.h"

namespace queen::machine {

// Appends the tenant, request id and body to `out`. The deadline and the origin are not encoded.
void encode_command(Bytes& out, const Command& command);
// A decoded command is safe to plan. Allocation is proportional to the input size. Errors: invalid.
Result<Command> decode_command(BytesView bytes);

// Appends the code, error and body to `out`.
void encode_outcome(Bytes& out, const Outcome& outcome);
// Allocation is proportional to the input size. Errors: invalid.
Result<Outcome> decode_outcome(BytesView bytes);

}  // namespace queen::machine
