// Selects one mutation at run time, so that one build serves all the patches in this directory. The
// `mutations` preset includes this header in every source file.
#pragma once

#include <string>
#include <string_view>

namespace queen {

// Empty for none. Set before any node starts.
inline std::string active_mutation;

inline bool mutated(std::string_view name) {
  return active_mutation == name;
}

}  // namespace queen
