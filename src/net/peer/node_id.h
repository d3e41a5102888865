// The id of a node in its cluster.
#pragma once

#include "base/ids.h"

namespace queen {

using NodeId = Id<struct NodeIdTag>;  // from 1; 0 = none

}  // namespace queen
