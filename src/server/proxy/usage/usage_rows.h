// The rows in which usage is stored: docs/formats/proxy.md.
#pragma once

#include <boost/describe.hpp>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "auth/access.h"
#include "machine/commands/kv.h"

namespace queen::proxy {

using auth::Operation;

struct Counts {
  static constexpr bool kSnakeCase = true;
  std::int64_t reqs = 0, msgs = 0, bytes_in = 0, bytes_out = 0;
};
BOOST_DESCRIBE_STRUCT(Counts, (), (reqs, msgs, bytes_in, bytes_out))

using KeyUses = std::map<std::string, std::int64_t, std::less<>>;  // the time of the last use, by key id

enum class Period : bool { minute, month };
std::int64_t start_of(Period period, std::int64_t us);  // in UTC

// What one process has counted for one workspace in one period. The counts are totals, never increments, so
// storing a row twice does no harm.
struct UsageRow {
  std::int64_t start_us = 0;
  std::map<Operation, Counts> counts;
  // Only the row of a month has the rest.
  std::optional<std::int64_t> first_push_us, last_request_us;
  KeyUses key_used_us;

  std::int64_t messages() const;
};
void add_counts(Counts& sum, const Counts& more);

// Keys are `<cluster id>/<period>/<start>/<writer>`. These return prefixes of them, which sort by time.
std::string usage_prefix(std::string_view workspace_id);
std::string usage_prefix(std::string_view workspace_id, Period period);
std::string usage_prefix(std::string_view workspace_id, Period period, std::int64_t start_us);
std::string_view workspace_of_usage_key(std::string_view key);

std::string encode_usage_row(const UsageRow& row);
std::optional<UsageRow> decode_usage_row(std::string_view text);

// A spool file holds puts that could not be stored.
std::string encode_usage_spool(std::span<const machine::KvOp> puts);
std::optional<std::vector<machine::KvOp>> decode_usage_spool(std::string_view text);

}  // namespace queen::proxy
