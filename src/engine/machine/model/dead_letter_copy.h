// How the copy of a dead letter that is sent again is told from other messages.
#pragma once

#include <string_view>

namespace queen::machine {

// Its transaction id is this, followed by the id of the dead letter.
inline constexpr std::string_view kDeadLetterCopyPrefix = "dlq:";

}  // namespace queen::machine
