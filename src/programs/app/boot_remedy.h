// Says what to do about a damaged data directory. The modules that find damage only name it, because the
// remedy depends on whether other nodes have the data: restoring one member of a cluster can lose writes.
#pragma once

#include "base/result.h"
#include "broker/settings.h"

namespace queen::app {

bool reports_damage(const Error& error);

// Whether other nodes are known to serve all that the directory holds; see replica::is_replaceable().
enum class Replaceable : bool { no, yes };

// Adds the remedy to an error that has stopped the boot, if it reports damage.
Error with_boot_remedy(Error error, const broker::Settings& settings, Replaceable replaceable);

}  // namespace queen::app
