// What a source needs of its database. Each problem's message ends with the SQL that fixes it, if there is
// any.
#pragma once

#include <span>
#include <vector>

#include "postgres/pq/source_catalog.h"

namespace queen::postgres {

using Problems = std::vector<ConnectorError>;

// The names of the connector's role and database, quoted for SQL.
struct SessionNames {
  std::string role, database;
  bool may_create = false;  // the role may create a publication
};

// Adds the problems of the server and the role.
Task<ConnectorResult<SessionNames>> check_server(Connection& connection, const SourceSettings& settings,
                                                 Problems& problems);
// Fails if `synchronous_standby_names` matches a connection with this name.
Task<Done> check_not_synchronous(Connection& connection, std::string_view application_name);

// Adds the problems that would make a table's events wrong. Some would also make the application's own
// updates fail once the table is published. `unfit_partition` is that of SourceCatalog.
void check_identity(const SourceTable& settings, const CatalogTable& table, std::string_view unfit_partition,
                    int server_version, Problems& problems);
void check_privileges(const SourceSettings& source, const SourceTable& settings, const CatalogTable& table,
                      const SessionNames& names, Problems& problems);

// Adds a problem unless the publication has all that the source needs of the table.
void check_published(const SourceSettings& source, const SourceTable& settings, const CatalogTable& table,
                     const Publication& publication, Problems& problems);

ConnectorError missing_table(const TableName& table);
// `reason` says why the connector cannot make the publication itself.
ConnectorError missing_publication(const SourceSettings& source, Code code, std::string_view reason);
std::string create_publication_sql(const SourceSettings& source);

}  // namespace queen::postgres
