// The JSON forms of a queue's options, made from machine::kQueueOptions.
#pragma once

#include <map>

#include "machine/model/queue_options.h"
#include "wire/shape.h"

namespace queen::api {

struct RateLimitForm {
  std::int64_t messages = 0;
  wire::Omitted<double> seconds{};
  wire::Omitted<std::int64_t> burst{};
  static constexpr std::array kFields{
      wire::field("messages", "Per period. 0 is no limit.")
          .required()
          .range(0, store::RateLimit::kMessagesMax)
          .range_error("the {} of a rate limit must be within 0..1000000"),
      wire::field("seconds", "The period; at least 0.001. Required unless `messages` is 0.")
          .range(0, store::RateLimit::kPeriodMsMax / store::QueueRow::kPermille)
          .in_seconds()
          .range_error("the {} of a rate limit must be within 0.001..604800"),
      wire::field("burst", "How many may be delivered at once. By default 1.")
          .range(1, store::RateLimit::kBurstMax)
          .range_error("the {} of a rate limit must be within 1..1000000")};

  static RateLimitForm of(const store::RateLimit& limit) {
    if (!limit.on()) return {};
    return {limit.messages, limit.period_ms / double{store::QueueRow::kPermille}, std::int64_t{limit.burst}};
  }
};
BOOST_DESCRIBE_STRUCT(RateLimitForm, (), (messages, seconds, burst))

// The options as a response shows them.
struct QueueOptions {
  static constexpr std::int32_t kHoldSecondsDefault = 604'800;
  const store::QueueRow& row;
  std::int32_t hold_seconds =
      row.retention_sink_hold_max_seconds == 0 ? kHoldSecondsDefault : row.retention_sink_hold_max_seconds;
  mutable std::optional<RateLimitForm> rate_limit{};  // the one that is being written
};

// The options as a request changes them. A null restores the default.
struct OptionChanges {
  template <class T>
  using Values = std::map<std::string_view, wire::Omitted<std::optional<T>>>;  // by name
  std::tuple<Values<bool>, Values<std::int64_t>, Values<double>, Values<std::string>, Values<RateLimitForm>,
             Values<store::OnExhausted>>
      values;

  template <class T>
  auto& at(std::string_view name) {
    return std::get<Values<T>>(values)[name];
  }
};

// The same for the options of one group. A null inherits the queue's value.
struct GroupOptionChanges : OptionChanges {};

namespace option_shapes {

using machine::kQueueOptions;
using Unit = machine::QueueOption::Unit;

template <std::size_t index>
inline constexpr auto kDescription = [] {
  const machine::QueueOption& option = kQueueOptions[index];
  std::array<char, 160> text{};
  const std::string_view start = option.has_effect ? "" : "Stored for compatibility, without effect. ";
  auto to = text.begin();
  for (const std::string_view part : {start, option.help, std::string_view(".")})
    to = std::ranges::copy(part, to).out;
  return text;
}();

template <std::size_t index>
inline constexpr wire::Rule kRule = [] {
  const machine::QueueOption& option = kQueueOptions[index];
  const wire::Rule rule = wire::field({}, kDescription<index>.data()).literal().in_category(option.category);
  if (!option.is<std::int32_t>() && !option.is<std::int64_t>()) return rule;

  const std::int64_t scale = option.unit == Unit::thousandths ? store::QueueRow::kPermille : 1;
  const wire::Rule ranged = rule.range(option.min / scale, option.max / scale);
  if (option.unit == Unit::seconds) return ranged.in_seconds();
  if (option.unit == Unit::milliseconds) return ranged.in_milliseconds();
  return option.unit == Unit::bytes ? ranged.in_bytes() : ranged;
}();

inline constexpr wire::Shape kThousandths{
    .schema = wire::Scalar<double>::kSchema, .write = [](JsonWriter& out, const void* value) {
      wire::Scalar<double>::write(
          out, *static_cast<const std::int32_t*>(value) / double{store::QueueRow::kPermille});
    }};

template <std::size_t index>
inline constexpr auto kMemberOf = std::get<kQueueOptions[index].member.index()>(kQueueOptions[index].member);

template <wire::Use use, std::size_t index>
constexpr wire::Field field() {
  constexpr bool kFraction = kQueueOptions[index].unit == Unit::thousandths;
  using Stored = std::remove_cvref_t<decltype(store::QueueRow().*kMemberOf<index>)>;
  using Number = std::conditional_t<kFraction, double,
                                    std::conditional_t<std::is_same_v<Stored, bool>, bool, std::int64_t>>;
  constexpr bool kRate = std::is_same_v<Stored, store::RateLimit>;
  using Other = std::conditional_t<kRate, RateLimitForm,
                                   std::conditional_t<std::is_enum_v<Stored>, Stored, std::string>>;
  using Given = std::conditional_t<std::is_integral_v<Stored>, Number, Other>;
  if constexpr (use == wire::Use::read)
    return {kQueueOptions[index].name, &kRule<index>, &wire::kShape<wire::Omitted<std::optional<Given>>, use>,
            [](void* changes) -> void* {
              return &static_cast<OptionChanges*>(changes)->at<Given>(kQueueOptions[index].name);
            }};
  else if constexpr (kRate)
    return {kQueueOptions[index].name, &wire::kNoRule, &wire::kShape<std::optional<RateLimitForm>, use>,
            [](void* object) -> void* {
              const auto& options = *static_cast<const QueueOptions*>(object);
              const store::RateLimit& limit = options.row.*kMemberOf<index>;
              options.rate_limit = limit.on() ? std::optional(RateLimitForm::of(limit)) : std::nullopt;
              return &options.rate_limit;
            }};
  else
    return {kQueueOptions[index].name, &wire::kNoRule, kFraction ? &kThousandths : &wire::kShape<Stored, use>,
            [](void* object) -> void* {
              auto& options = *static_cast<QueueOptions*>(object);
              const void* value = &(options.row.*kMemberOf<index>);
              return value == &options.row.retention_sink_hold_max_seconds ? &options.hold_seconds
                                                                           : const_cast<void*>(value);
            }};
}

template <wire::Use use, std::size_t... index>
constexpr auto fields(std::index_sequence<index...>) {
  return std::array{field<use, index>()...};
}

inline constexpr auto kFirstLabel = static_cast<std::size_t>(
    std::ranges::find_if(kQueueOptions, &machine::QueueOption::is<machine::QueueOption::Label>) -
    kQueueOptions.begin());
inline constexpr auto kRead = fields<wire::Use::read>(std::make_index_sequence<kQueueOptions.size()>());
inline constexpr auto kWritten = fields<wire::Use::write>(std::make_index_sequence<kFirstLabel>());

template <class Changes>
constexpr wire::Shape changes_of(std::span<const wire::Field> options) {
  return {.kind = wire::Kind::object,
          .json = JsonKind::object,
          .expected = "an object",
          .fields = options,
          .type = &typeid(Changes),
          .code = ErrorCode::bad_request,
          .defaults = []() -> const void* {
            static const Changes kDefaults{};
            return &kDefaults;
          }};
}

}  // namespace option_shapes
}  // namespace queen::api

namespace queen::wire {

template <>
inline constexpr Shape kShape<api::QueueOptions, Use::write>{.kind = Kind::object,
                                                             .json = JsonKind::object,
                                                             .fields = api::option_shapes::kWritten,
                                                             .type = &typeid(api::QueueOptions)};
template <>
inline constexpr Shape kShape<api::OptionChanges, Use::read> =
    api::option_shapes::changes_of<api::OptionChanges>(api::option_shapes::kRead);
template <>
inline constexpr Shape kShape<api::GroupOptionChanges, Use::read> =
    api::option_shapes::changes_of<api::GroupOptionChanges>(
        std::span(api::option_shapes::kRead)
            .subspan(machine::kFirstGroupOption, machine::kGroupOptions.size()));

}  // namespace queen::wire
