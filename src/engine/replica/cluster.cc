#include "replica/cluster.h"

#include <boost/describe/enum_to_string.hpp>

namespace queen::replica {

std::string_view name_of(Role role) {
  return boost::describe::enum_to_string(role, "");
}

std::string_view name_of(Problem problem) {
  return boost::describe::enum_to_string(problem, "");
}

}  // namespace queen::replica
