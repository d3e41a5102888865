// Pagination of dead letters and traces.
#pragma once

#include <cstddef>

#include "query/visibility.h"

namespace queen::query {

struct PageRange {
  std::size_t limit = 100;
  std::size_t offset = 0;
  // Bounds the memory of a response: a page ends with the row that takes it above this size.
  std::size_t bytes_max = 64ULL << 20;
  Visibility visible{};  // the caller's access filter; rows that it hides are neither returned nor counted
};

}  // namespace queen::query
