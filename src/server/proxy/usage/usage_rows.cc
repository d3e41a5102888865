#include "proxy/usage/usage_rows.h"

#include <fmt/format.h>

#include <boost/json.hpp>
#include <chrono>
#include <tuple>

#include "base/text.h"
#include "base/time_units.h"
#include "machine/model/system_namespaces.h"
#include "proxy/directory/store.h"

namespace queen::proxy {
namespace {

// Rows are positional, because a node keeps millions of them in memory.
using StoredCounts = std::tuple<int, std::int64_t, std::int64_t, std::int64_t, std::int64_t>;
using StoredUsage = std::tuple<std::int64_t, std::vector<StoredCounts>, std::optional<std::int64_t>,
                               std::optional<std::int64_t>, decltype(UsageRow::key_used_us)>;
using SpooledPut = std::tuple<std::string, std::string, std::optional<std::int64_t>>;

template <class T>
std::optional<T> parse_usage_json(std::string_view text) {
  boost::system::error_code error;
  const boost::json::value value = boost::json::parse(text, error);
  auto parsed = boost::json::try_value_to<T>(value);
  return !error && parsed ? std::optional(*std::move(parsed)) : std::nullopt;
}

}  // namespace

std::int64_t start_of(Period period, std::int64_t us) {
  namespace chrono = std::chrono;
  if (period == Period::minute) return us - us % kMinuteUs;
  const chrono::year_month_day date{chrono::sys_days(chrono::days(us / kDayUs))};
  return chrono::sys_days(date.year() / date.month() / 1).time_since_epoch().count() * kDayUs;
}

std::int64_t UsageRow::messages() const {
  std::int64_t sum = 0;
  for (const auto& [operation, one] : counts) sum += one.msgs;
  return sum;
}

void add_counts(Counts& sum, const Counts& more) {
  sum.reqs += more.reqs;
  sum.msgs += more.msgs;
  sum.bytes_in += more.bytes_in;
  sum.bytes_out += more.bytes_out;
}

std::string usage_prefix(std::string_view workspace_id) {
  return fmt::format("{}/", workspace_id);
}

std::string usage_prefix(std::string_view workspace_id, Period period) {
  return usage_prefix(workspace_id) + (period == Period::minute ? "minute/" : "month/");
}

std::string usage_prefix(std::string_view workspace_id, Period period, std::int64_t start_us) {
  const std::string_view form = period == Period::minute ? "YYYY-MM-DDThh:mm" : "YYYY-MM";
  return usage_prefix(workspace_id, period) + iso_micros(start_us).substr(0, form.size()) + '/';
}

std::string_view workspace_of_usage_key(std::string_view key) {
  return key.substr(0, key.find('/'));
}

std::string encode_usage_row(const UsageRow& row) {
  std::vector<StoredCounts> counts;
  counts.reserve(row.counts.size());
  for (const auto& [operation, one] : row.counts)
    counts.emplace_back(static_cast<int>(operation), one.reqs, one.msgs, one.bytes_in, one.bytes_out);
  return boost::json::serialize(boost::json::value_from(
      StoredUsage{row.start_us, std::move(counts), row.first_push_us, row.last_request_us, row.key_used_us}));
}

std::optional<UsageRow> decode_usage_row(std::string_view text) {
  auto stored = parse_usage_json<StoredUsage>(text);
  if (!stored) return std::nullopt;
  auto& [start_us, counts, first_push_us, last_request_us, key_used_us] = *stored;
  UsageRow row{start_us, {}, first_push_us, last_request_us, std::move(key_used_us)};
  for (const auto& [operation, reqs, msgs, bytes_in, bytes_out] : counts) {
    if (operation < 0 || operation > static_cast<int>(Operation::read)) return std::nullopt;
    row.counts[static_cast<Operation>(operation)] = {reqs, msgs, bytes_in, bytes_out};
  }
  return row;
}

std::string encode_usage_spool(std::span<const machine::KvOp> puts) {
  std::vector<SpooledPut> rows;
  for (const machine::KvOp& put : puts) rows.emplace_back(put.key, put.value, put.ttl_seconds);
  return boost::json::serialize(boost::json::value_from(rows));
}

std::optional<std::vector<machine::KvOp>> decode_usage_spool(std::string_view text) {
  auto rows = parse_usage_json<std::vector<SpooledPut>>(text);
  if (!rows) return std::nullopt;
  std::vector<machine::KvOp> puts;
  for (auto& [key, value, ttl_seconds] : *rows) {
    if (!decode_usage_row(value)) return std::nullopt;
    puts.push_back(
        kv_op(machine::KvKind::put, machine::kProxyUsageNamespace, std::move(key), std::move(value)));
    puts.back().ttl_seconds = ttl_seconds;
  }
  return puts;
}

}  // namespace queen::proxy
