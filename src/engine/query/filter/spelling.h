// Reads the two spellings of a filter into one list of conditions. filter.cc checks what they mean.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>
#include <vector>

#include "base/request_error.h"

namespace queen::query {

struct SpelledCondition {
  std::string field, op;
  std::string value = {};  // JSON, or empty if there is none
};

template <class... Args>
RequestError bad_where(fmt::format_string<Args...> text, Args&&... args) {
  return {ErrorCode::bad_where, "where: " + fmt::format(text, std::forward<Args>(args)...)};
}

// `text` must be UTF-8. Errors: bad_where.
RequestResult<std::vector<SpelledCondition>> read_conditions(std::string_view text);

}  // namespace queen::query
