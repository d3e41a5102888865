// The parts of requests and responses that the management routes share.
//
// A view is a response whose const members are results of the broker and are not described. Its other
// members are initialized from them and may borrow from them.
#pragma once

#include "api/page.h"
#include "api/route.h"
#include "api/routes/queue_options.h"
#include "api/visibility.h"
#include "broker/metrics/time_buckets.h"
#include "query/page_range.h"

namespace queen::api {

using wire::Decimal;
using wire::InstantMs;
using wire::InstantSeconds;
using wire::Null;

// Returns View{source, shared...} for each of `sources`.
template <class View>
std::vector<View> views_of(const auto& sources, const auto&... shared) {
  std::vector<View> views;
  views.reserve(sources.size());
  for (const auto& source : sources) views.push_back(View{source, shared...});
  return views;
}

template <class T>
std::optional<T> only_if(bool condition, T value) {
  return condition ? std::optional<T>(std::move(value)) : std::nullopt;
}

// Returns 0 if `count` is 0.
inline double average(std::uint64_t sum, std::uint64_t count) {
  return count == 0 ? 0 : static_cast<double>(sum) / static_cast<double>(count);
}

struct Failure {
  bool success = false;
  Omitted<std::string_view> result{};
  std::string_view error;
  Omitted<ErrorCode> code{};
  Omitted<std::string_view> message{};
};
BOOST_DESCRIBE_STRUCT(Failure, (), (success, result, error, code, message))

// How the operator's routes report bad_body. The errors of their fields are bad_request.
inline constexpr std::string_view kNotAnObject = "the body must be a JSON object";

struct Pagination {
  std::size_t limit = 0, offset = 0;
  Omitted<std::size_t> next_offset{};
  static constexpr std::array kFields{field(
      "next_offset", "Present if the page has ended early because of its size: the `offset` to go on with.")};
};
BOOST_DESCRIBE_STRUCT(Pagination, (), (limit, offset, next_offset))

template <std::size_t LimitDefault>
struct PageQuery {
  std::size_t limit = LimitDefault, offset = 0;
  static constexpr std::array kFields{field("limit", "The size of the page.").clamp(1, 1000),
                                      field("offset", "Rows to skip.").range(0, INT64_MAX / 2)};
  BOOST_DESCRIBE_CLASS(PageQuery, (), (limit, offset), (), ())

  // The page gets only visible rows, and no more bytes than the response budget allows.
  query::PageRange range(const Request& request) const {
    query::PageRange out{.limit = limit, .offset = offset, .visible = visible_to(request)};
    out.bytes_max = std::min<std::size_t>(out.bytes_max, request.settings().responses->allowance());
    return out;
  }

  // Applies fit_page() to `rows`, and says how to continue. `read_ended_early`: the broker has left out rows.
  template <class Row>
  Pagination paginate(const Request& request, std::vector<Row>& rows, bool read_ended_early,
                      std::size_t copies = 1) const {
    const bool ends_early = fit_page(request, rows, copies) || read_ended_early;
    return {.limit = limit, .offset = offset, .next_offset = only_if(ends_early, offset + rows.size())};
  }
};

struct RangeQuery {
  std::optional<InstantMs> from, to;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::string_view kInvalid = "from and to must be timestamps";
  static constexpr std::array kFields{
      field("from", "Start of the range, inclusive. Defaults to one hour ago.").error(kInvalid),
      field("to", "End of the range, inclusive. Defaults to now.").error(kInvalid)};

  broker::TimeBuckets range(const Request& request) const {
    const std::int64_t now_us = request.context->clock.wall_us();
    return broker::TimeBuckets::between(from ? from->us : now_us - kHourUs, to ? to->us : now_us);
  }
};
BOOST_DESCRIBE_STRUCT(RangeQuery, (), (from, to))
struct QueueRangeQuery : RangeQuery {
  std::optional<std::string> queue;
  static constexpr std::array kFields{field("queue", "Only this queue.")};
};
BOOST_DESCRIBE_STRUCT(QueueRangeQuery, (RangeQuery), (queue))

struct TimeRange {
  InstantMs from, to;
};
BOOST_DESCRIBE_STRUCT(TimeRange, (), (from, to))
// The first fields of a response with buckets.
struct History {
  const broker::TimeBuckets& range;
  TimeRange time_range{range.from_us, range.to_us};
  std::int64_t bucket_minutes = range.minutes;
};
BOOST_DESCRIBE_STRUCT(History, (), (time_range, bucket_minutes))

// Both return nullopt without samples.
inline std::optional<double> average_ms(const broker::LagSum& lag) {
  return only_if(lag.count > 0, average(lag.sum_us, lag.count) / 1000);
}
inline std::optional<double> maximum_ms(const broker::LagSum& lag) {
  return only_if(lag.count > 0, static_cast<double>(lag.max_us) / 1000);
}

struct DeliveryLag {
  std::string_view queue_name;
  std::uint64_t pop_count;
  std::optional<Decimal> avg_lag_ms, max_lag_ms;
  static constexpr std::array kFields{field("avg_lag_ms", "From the push of a message to its delivery.")};
};
BOOST_DESCRIBE_STRUCT(DeliveryLag, (), (queue_name, pop_count, avg_lag_ms, max_lag_ms))

inline DeliveryLag delivery_lag(std::string_view queue, const broker::LagSum& lag) {
  return {queue, lag.count, average_ms(lag), maximum_ms(lag)};
}

}  // namespace queen::api
