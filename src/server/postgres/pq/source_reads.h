// The SQL with which a source reads the rows of its tables. Only PostgreSQL compares keys, with the operators
// of the key's own index.
#pragma once

#include "postgres/pq/source_catalog.h"
#include "postgres/source/database.h"

namespace queen::postgres {

// Selects the table's columns of the request's rows.
Statement chunk_statement(const ChunkRequest& request, const CatalogTable& table);
// Selects `columns` of the row with the given values of the table's key.
Statement row_statement(const TableName& name, const CatalogTable& table, std::span<const std::string> key,
                        std::span<const std::string> columns);

// Emits an empty transactional message.
Statement mark_statement(const std::string& mark);
// Emits the rows of an outbox, as SourceDatabase::emit_outbox() describes them.
Statement outbox_statement(const TableName& name, const CatalogTable& table, const std::string& mark);

}  // namespace queen::postgres
