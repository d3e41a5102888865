// A log sequence number (LSN): a byte position in PostgreSQL's write-ahead log (WAL).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace queen::postgres {

using Lsn = std::uint64_t;

// PostgreSQL's text form: the two halves in upper-case hex, as in `0/1A2B`.
std::string lsn_text(Lsn lsn);
std::optional<Lsn> parse_lsn(std::string_view text);

}  // namespace queen::postgres
