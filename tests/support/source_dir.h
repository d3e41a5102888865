// Locates the source tree, for tests that read golden files or documentation.
#pragma once

#include <string>

namespace queen {

std::string source_dir();  // absolute, without a trailing slash

}  // namespace queen
