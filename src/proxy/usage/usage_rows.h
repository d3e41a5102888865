// The rows in which usage is stored: docs/formats/proxy.md.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "machine/model/state_commands.h"
#include "proxy/usage/meter.h"

namespace queen::proxy {

inline constexpr std::string_view kUsageNamespace = "px.usage";

enum class Period : bool { minute, month };
std::int64_t start_of(Period period, std::int64_t us);  // in UTC

// What one process has counted for one cluster in one period. The counts are totals, never increments, so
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
std::string usage_prefix(std::string_view cluster_id);
std::string usage_prefix(std::string_view cluster_id, Period period);
std::string usage_prefix(std::string_view cluster_id, Period period, std::int64_t start_us);
std::string_view cluster_of_usage_key(std::string_view key);

std::string encode_usage_row(const UsageRow& row);
std::optional<UsageRow> decode_usage_row(std::string_view text);

machine::KvOp usage_op(machine::KvKind kind, std::string key);
// A spool file holds puts that could not be stored.
std::string encode_usage_spool(std::span<const machine::KvOp> puts);
std::optional<std::vector<machine::KvOp>> decode_usage_spool(std::string_view text);

}  // namespace queen::proxy
