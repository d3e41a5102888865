// A sink's session with a real PostgreSQL.
#pragma once

#include "postgres/pq/connection.h"
#include "postgres/sink/database.h"

namespace queen::postgres {

// `settings` outlives the result.
std::unique_ptr<SinkDatabase> make_sink_database(std::string_view connector, const SinkSettings& settings,
                                                 const Connect& connect);

}  // namespace queen::postgres
