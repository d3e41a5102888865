// What the type of a member does not say about its JSON form: its description, limits and error texts.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/request_error.h"

namespace queen::wire {

// Why a value was rejected.
enum class Fault : std::uint8_t { none, missing, invalid, too_small, too_large };

// Built by chaining: field("seconds", "The new duration.").clamp(1, 3600). All texts have static storage.
class Rule {
  template <class T>
  constexpr Rule with(T Rule::* part, std::type_identity_t<T> value) const {
    Rule changed = *this;
    changed.*part = value;
    return changed;
  }

 public:
  std::string_view member{}, description{}, name{}, alias_name{}, category{}, unit{};
  std::int64_t min = INT64_MIN, max = INT64_MAX;
  bool is_required = false, clamps = false, is_literal = false, is_flattened = false, rejects_null = false;
  bool allows_empty = false;
  std::string_view expected_text{}, error_text{}, missing_text{}, range_text{}, element_text{};
  std::string_view reason_text{}, missing_reason_text{};
  std::optional<ErrorCode> error_code{};

  // The name in JSON, and a second one that is read if the first is absent or null.
  constexpr Rule named(std::string_view text) const { return with(&Rule::name, text); }
  constexpr Rule alias(std::string_view text) const { return with(&Rule::alias_name, text); }
  // The schema's `x-category`, by which a form groups its fields.
  constexpr Rule in_category(std::string_view text) const { return with(&Rule::category, text); }
  // Writes the fields of this struct, or optional struct, into the enclosing object.
  constexpr Rule flatten() const { return with(&Rule::is_flattened, true); }

  // Without required(), an absent field keeps the member's default. Without not_null(), so does a null.
  constexpr Rule required() const { return with(&Rule::is_required, true); }
  constexpr Rule not_null() const { return with(&Rule::rejects_null, true); }
  // In a URL, makes an empty string a value instead of absent, and an empty number absent instead of invalid.
  constexpr Rule allow_empty() const { return with(&Rule::allows_empty, true); }
  // Inclusive limits of a number, of the bytes of a string, or of the elements of an array.
  constexpr Rule range(std::int64_t low, std::int64_t high = INT64_MAX) const {
    return with(&Rule::min, low).with(&Rule::max, high);
  }
  constexpr Rule non_empty() const { return with(&Rule::min, 1).expected("a non-empty string"); }
  // Like range(), but an integer beyond a limit is replaced by the limit.
  constexpr Rule clamp(std::int64_t low, std::int64_t high) const {
    return range(low, high).with(&Rule::clamps, true);
  }
  // The unit of a number, for errors and for the schema's `x-unit`. A count or an id has none.
  constexpr Rule in_seconds() const { return with(&Rule::unit, "seconds"); }
  constexpr Rule in_milliseconds() const { return with(&Rule::unit, "milliseconds"); }
  constexpr Rule in_bytes() const { return with(&Rule::unit, "bytes"); }
  // Rejects integers that are written like `30.0` or `3e1`.
  constexpr Rule literal() const { return with(&Rule::is_literal, true); }

  // An error reads "<name> must be <expected>", where the last part follows from the type and the limits.
  // expected() replaces that part and error() the whole text; the next three do so for one fault only. In
  // the last four, `{}` stands for the name. The elements of an array use its texts, unless they have a
  // kNoun.
  constexpr Rule expected(std::string_view text) const { return with(&Rule::expected_text, text); }
  constexpr Rule error(std::string_view text) const { return with(&Rule::error_text, text); }
  constexpr Rule required(std::string_view text) const { return required().with(&Rule::missing_text, text); }
  constexpr Rule range_error(std::string_view text) const { return with(&Rule::range_text, text); }
  constexpr Rule element_error(std::string_view text) const { return with(&Rule::element_text, text); }
  // Passed on in ReadError. A missing field may have a reason of its own.
  constexpr Rule code(ErrorCode value) const { return with(&Rule::error_code, std::optional(value)); }
  constexpr Rule reason(std::string_view text) const { return with(&Rule::reason_text, text); }
  constexpr Rule required(std::string_view text, std::string_view why) const {
    return required(text).with(&Rule::missing_reason_text, why);
  }
};
inline constexpr Rule kNoRule;

// `member` is the C++ name. One that the struct lacks is a compile error.
constexpr Rule field(std::string_view member, std::string_view description = {}) {
  return {.member = member, .description = description};
}

}  // namespace queen::wire
