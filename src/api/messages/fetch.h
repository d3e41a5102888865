// POST /api/v1/fetch: reads by offset, with a long poll.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "json/reader.h"

namespace queen::api {

struct FetchRequest {
  std::vector<broker::FetchEntry> entries;
  std::int64_t wait_ms = 0;                // 0..30,000
  std::int64_t bytes_min = 1;              // 0 = never wait
  std::optional<std::uint64_t> bytes_max;  // request total; entries past it return no records
  // Likewise, but for the size of the response. A request's policy may lower it.
  std::uint64_t response_bytes_max = 128ULL << 20;
};
// Errors: bad_body.
broker::RequestResult<FetchRequest> parse_fetch(std::string_view body);

// Reads `partition`, a string or a number, which defaults to `Default`. Returns nullopt for other types.
std::optional<std::string> partition_of(const JsonFields& fields);

// Returns true if the long poll can end: an entry has an error, or `bytes_min` bytes were read.
bool fetch_satisfied(const FetchRequest& request, const std::vector<broker::FetchEntryResponse>& results);
std::string render_fetch(const FetchRequest& request, const std::vector<broker::FetchEntryResponse>& results);
// Reads all entries. Payloads total about `bytes_max` at most, not counting the first record of each entry.
broker::RequestResult<std::vector<broker::FetchEntryResponse>> read_entries(broker::Broker& broker,
                                                                            const std::string& tenant,
                                                                            const FetchRequest& request,
                                                                            std::uint64_t bytes_max);

void handle_fetch(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
