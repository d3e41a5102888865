// A source's session with a real PostgreSQL: one connection for SQL, and one for the stream.
#pragma once

#include "postgres/pq/connection.h"
#include "postgres/source/database.h"

namespace queen::postgres {

// `settings` and `executor`, which is that of the connections, outlive the result.
std::unique_ptr<SourceDatabase> make_source_database(std::string_view connector,
                                                     const SourceSettings& settings, const Connect& connect,
                                                     Executor& executor);

}  // namespace queen::postgres
