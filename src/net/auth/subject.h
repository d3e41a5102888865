// The spelling of a subject, which is compared byte by byte in tokens, rules and blocks.
#pragma once

#include <string_view>

namespace queen::auth {

// Returns `subject` without the spaces, control characters and other invisible characters at its ends. No
// credential is accepted with a subject that differs from this, so a rule or a block for one would restrict
// nobody.
std::string_view without_padding(std::string_view subject);

}  // namespace queen::auth
