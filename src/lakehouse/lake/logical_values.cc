#include "lake/logical_values.h"

#include <fmt/format.h>

#include <boost/multiprecision/cpp_int.hpp>

#include "base/text.h"

namespace queen::lake {
namespace {

// Conversion to digits takes quadratic time. These limits admit PostgreSQL's NUMERIC(1000).
constexpr std::size_t kDecimalBytesMax = 512;
constexpr std::int64_t kScaleMax = 1000;

// https://debezium.io/documentation/reference/stable/connectors/postgresql.html#postgresql-temporal-types
constexpr std::pair<std::string_view, TimeCount> kConnectTimes[] = {
    {"io.debezium.time.Date", {TimeForm::date, 0}},
    {"io.debezium.time.Time", {TimeForm::time, 3}},
    {"io.debezium.time.MicroTime", {TimeForm::time, 6}},
    {"io.debezium.time.NanoTime", {TimeForm::time, 9}},
    {"io.debezium.time.Timestamp", {TimeForm::local, 3}},
    {"io.debezium.time.MicroTimestamp", {TimeForm::local, 6}},
    {"io.debezium.time.NanoTimestamp", {TimeForm::local, 9}},
    {"org.apache.kafka.connect.data.Date", {TimeForm::date, 0}},
    {"org.apache.kafka.connect.data.Time", {TimeForm::time, 3}},
    {"org.apache.kafka.connect.data.Timestamp", {TimeForm::instant, 3}}};

template <class Unsigned>
Unsigned magnitude_of(std::string_view bytes, bool negative) {
  Unsigned value = 0;
  for (const char byte : bytes) {
    value *= 256U;
    value += static_cast<std::uint8_t>(negative ? ~byte : byte);
  }
  if (negative) ++value;
  return value;
}

}  // namespace

ColumnType column_type_of(TimeForm form) {
  if (form == TimeForm::instant) return ColumnType::timestamp;
  if (form == TimeForm::local) return ColumnType::timestamp_ntz;
  return form == TimeForm::date ? ColumnType::date : ColumnType::string;
}

std::optional<TimeCount> connect_time_count(std::string_view name) {
  for (const auto& [known, unit] : kConnectTimes)
    if (name == known) return unit;
  return std::nullopt;
}

std::optional<Moment> moment_of(TimeCount unit, std::int64_t count) {
  constexpr std::int64_t kDaySeconds = 86'400, kSecondNanos = 1'000'000'000;
  if (unit.form == TimeForm::date) {
    if (count < kSecondsMin / kDaySeconds || count > kSecondsMax / kDaySeconds) return std::nullopt;
    return Moment{.form = unit.form, .seconds = count * kDaySeconds};
  }

  const std::int64_t per_second = unit.digits == 3 ? 1000 : unit.digits == 6 ? 1'000'000 : kSecondNanos;
  const std::int64_t rest = count % per_second, seconds = count / per_second - (rest < 0 ? 1 : 0);
  const bool of_day = unit.form == TimeForm::time;
  if (seconds < (of_day ? 0 : kSecondsMin) || seconds > (of_day ? kDaySeconds - 1 : kSecondsMax))
    return std::nullopt;
  const std::int64_t nanos = (rest < 0 ? rest + per_second : rest) * (kSecondNanos / per_second);
  return Moment{.form = unit.form, .seconds = seconds, .nanos = nanos, .digits = unit.digits};
}

void append_moment(std::string& out, const Moment& moment) {
  constexpr std::size_t kDateTextBytes = 10, kDateTimeBytes = 19;
  const std::size_t begin = out.size();
  append_iso_micros(out, moment.seconds * 1'000'000);
  out.resize(begin + (moment.form == TimeForm::date ? kDateTextBytes : kDateTimeBytes));
  if (moment.form == TimeForm::time) out.erase(begin, kDateTextBytes + 1);

  if (moment.digits > 0) {
    out += '.';
    out.append(fmt::format_int(1'000'000'000 + moment.nanos).data() + 1,
               static_cast<std::size_t>(moment.digits));
  }
  if (moment.form == TimeForm::instant) out += 'Z';
}

std::optional<std::string> decimal_text(BytesView unscaled, std::int64_t scale) {
  if (unscaled.size() > kDecimalBytesMax || scale < -kScaleMax || scale > kScaleMax) return std::nullopt;
  const bool negative = !unscaled.empty() && (unscaled[0] & 0x80) != 0;
  while (unscaled.starts_with(negative ? '\xFF' : '\0')) unscaled.remove_prefix(1);
  std::string figures = unscaled.size() < sizeof(std::uint64_t)
                            ? std::to_string(magnitude_of<std::uint64_t>(unscaled, negative))
                            : magnitude_of<boost::multiprecision::cpp_int>(unscaled, negative).str();

  const auto places = static_cast<std::size_t>(std::abs(scale));
  if (scale > 0) {
    if (figures.size() <= places) figures.insert(0, places + 1 - figures.size(), '0');
    figures.insert(figures.size() - places, 1, '.');
  } else if (figures != "0") {
    figures.append(places, '0');
  }
  if (negative) figures.insert(0, 1, '-');
  return figures;
}

}  // namespace queen::lake
