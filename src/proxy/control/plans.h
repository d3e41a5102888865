// The plans that are written to the directory at the first start.
#pragma once

#include <string>
#include <vector>

#include "proxy/directory/model.h"

namespace queen::proxy {

std::vector<Plan> initial_plans();
std::string initial_plan_codes();  // separated by commas

}  // namespace queen::proxy
