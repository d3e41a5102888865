// Pagination: the `limit` and `offset` parameters, and the `pagination` object of the response.
#pragma once

#include <algorithm>
#include <cstdint>
#include <limits>

#include "api/common/query.h"
#include "base/response_budget.h"
#include "broker/query/page_range.h"
#include "json/writer.h"

namespace queen::api {

// Clamps `limit` to 1..1000 and `offset` to at least 0. Parse errors are recorded in query.error().
// The page gets no more bytes than `budget` allows.
inline broker::PageRange page_of(Query& query, std::int64_t limit_default, const ResponseBudget& budget) {
  constexpr std::int64_t kLimitMax = 1000;
  constexpr std::int64_t kOffsetMax = std::numeric_limits<std::int64_t>::max() / 2;
  broker::PageRange range;
  range.limit = static_cast<std::size_t>(
      std::clamp<std::int64_t>(query.integer("limit").value_or(limit_default), 1, kLimitMax));
  range.offset =
      static_cast<std::size_t>(std::clamp<std::int64_t>(query.integer("offset").value_or(0), 0, kOffsetMax));
  range.bytes_max = std::min<std::size_t>(range.bytes_max, budget.allowance());
  return range;
}

inline void write_total(JsonWriter& out, std::uint64_t total, const broker::PageRange& range) {
  out.name("total").number(total).name("pagination").open('{');
  out.name("limit").number(range.limit).name("offset").number(range.offset).close('}');
}

inline Query query_of(const http::Request& request) {
  return Query([&request](std::string_view name) { return request.query_value(name); });
}

}  // namespace queen::api
