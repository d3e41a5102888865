#include "postgres/pq/queries.h"

#include <fmt/format.h>

namespace queen::postgres {

Task<ConnectorResult<SqlRow>> query_row(Connection& connection, Statement statement, std::size_t columns) {
  auto rows = co_await connection.query(std::move(statement), columns);
  if (!rows) co_return rows.error();
  if (rows->size() != 1)
    co_return ConnectorError{Code::protocol,
                             fmt::format("the server has sent {} rows instead of one", rows->size())};
  co_return std::move(rows->front());
}

Task<Done> run_all(Connection& connection, std::vector<Statement> statements) {
  const auto results = co_await connection.execute_all(std::move(statements));
  for (const auto& result : results)
    if (!result) co_return result.error();
  co_return {};
}

}  // namespace queen::postgres
