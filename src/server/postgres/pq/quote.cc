#include "postgres/pq/connection.h"

namespace queen::postgres {

std::string quote_table(const TableName& table) {
  return quote_identifier(table.schema) + '.' + quote_identifier(table.name);
}

}  // namespace queen::postgres
