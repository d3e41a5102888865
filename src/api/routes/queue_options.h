// The JSON forms of a queue's options, made from machine::kQueueOptions.
#pragma once

#include <map>

#include "machine/model/queue_options.h"
#include "wire/shape.h"

namespace queen::api {

// In a response.
struct QueueOptions {
  static constexpr std::int32_t kHoldSecondsDefault = 604'800;
  const store::QueueRow& row;
  std::int32_t hold_seconds =
      row.retention_sink_hold_max_seconds == 0 ? kHoldSecondsDefault : row.retention_sink_hold_max_seconds;
};

// In a request. A null restores the default.
struct OptionChanges {
  template <class T>
  using Values = std::map<std::string_view, wire::Omitted<std::optional<T>>>;  // by name
  std::tuple<Values<bool>, Values<std::int64_t>, Values<double>, Values<std::string>> values;

  template <class T>
  auto& at(std::string_view name) {
    return std::get<Values<T>>(values)[name];
  }
};

namespace option_shapes {

using machine::kQueueOptions;
using Unit = machine::QueueOption::Unit;

template <std::size_t index>
inline constexpr auto kDescription = [] {
  const machine::QueueOption& option = kQueueOptions[index];
  const std::string_view end = option.unit == Unit::seconds        ? ". In seconds."
                               : option.unit == Unit::milliseconds ? ". In milliseconds."
                                                                   : ".";
  std::array<char, 160> text{};
  std::ranges::copy(end, std::ranges::copy(option.help, text.begin()).out);
  return text;
}();

template <std::size_t index>
inline constexpr wire::Rule kRule = [] {
  const wire::Rule rule = wire::field({}, kDescription<index>.data()).literal();
  const machine::QueueOption& option = kQueueOptions[index];
  if (!option.is<std::int32_t>() || option.unit == Unit::thousandths) return rule;
  return rule.range(INT32_MIN, INT32_MAX).expected("an integer within 32 bits");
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
  using Given = std::conditional_t<std::is_integral_v<Stored>, Number, std::string>;
  if constexpr (use == wire::Use::read)
    return {kQueueOptions[index].name, &kRule<index>, &wire::kShape<wire::Omitted<std::optional<Given>>, use>,
            [](void* changes) -> void* {
              return &static_cast<OptionChanges*>(changes)->at<Given>(kQueueOptions[index].name);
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

}  // namespace option_shapes
}  // namespace queen::api

namespace queen::wire {

template <>
inline constexpr Shape kShape<api::QueueOptions, Use::write>{.kind = Kind::object,
                                                             .json = JsonKind::object,
                                                             .fields = api::option_shapes::kWritten,
                                                             .type = &typeid(api::QueueOptions)};
template <>
inline constexpr Shape kShape<api::OptionChanges, Use::read>{.kind = Kind::object,
                                                             .json = JsonKind::object,
                                                             .expected = "an object",
                                                             .fields = api::option_shapes::kRead,
                                                             .type = &typeid(api::OptionChanges),
                                                             .code = ErrorCode::bad_request,
                                                             .defaults = []() -> const void* {
                                                               static const api::OptionChanges kDefaults{};
                                                               return &kDefaults;
                                                             }};

}  // namespace queen::wire
