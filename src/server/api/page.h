// Ends a page at the last row that fits the memory for responses.
#pragma once

#include "api/request.h"

namespace queen::api {

// Removes the rows that do not fit, by their size as JSON, and returns whether there were any. The first row
// always stays, so that a client makes progress. `copies` says how often the response has each row.
template <class Row>
[[nodiscard]] bool fit_page(const Request& request, std::vector<Row>& rows, std::size_t copies = 1) {
  const std::uint64_t bytes_max = request.settings().responses->page_allowance();
  std::uint64_t bytes = 0;
  std::size_t count = 0;
  for (const Row& row : rows) {
    bytes += copies * wire::json_size(row);
    if (count > 0 && bytes > bytes_max) break;
    ++count;
  }

  const bool ends_early = count < rows.size();
  while (rows.size() > count) rows.pop_back();  // views cannot be assigned, as erase() requires
  return ends_early;
}

}  // namespace queen::api
