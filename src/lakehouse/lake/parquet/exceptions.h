// libparquet reports errors by throwing. Every call into it is made under catch_parquet().
#pragma once

#include <fmt/format.h>

#include <exception>
#include <new>

#include "base/result.h"
#include "base/text.h"

namespace queen::lake {

// Returns the Result of `body`. An exception becomes an error with `code`, or `unavailable` if out of memory.
template <class Body>
auto catch_parquet(Errc code, const Body& body) -> decltype(body()) {
  constexpr std::size_t kMessageBytesMax = 200;  // the message may quote untrusted bytes
  try {
    return body();
  } catch (const std::bad_alloc&) {
    return Error{Errc::unavailable, "Parquet: out of memory"};
  } catch (const std::exception& exception) {
    const std::string_view message = exception.what();
    return Error{code, fmt::format("Parquet: {}", trim(to_valid_utf8(message.substr(0, kMessageBytesMax))))};
  }
}

}  // namespace queen::lake
