// What a node logs when it starts, apart from the lines of the recovery and the sink. It is kept to about ten
// lines, so that the addresses are seen; `queen --check-config` prints every setting.
#pragma once

#include "app/settings.h"
#include "base/log.h"

namespace queen::app {

// Logs the version, the warnings of `in`, and the settings that differ from their defaults, without secrets.
void log_settings(config::Reader& in, const NodeSettings& settings, Logger& boot);

// Logs that the node is ready, and how to reach it. `http_port` is the bound one, as is the Kafka port in
// `settings`. `has_catalog` is false if that port belongs to the proxy.
void log_addresses(const NodeSettings& settings, std::uint16_t http_port, bool has_catalog, Logger& boot);

}  // namespace queen::app
