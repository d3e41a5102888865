#include "machine/model/decimal.h"

#include <mpdecimal.h>

#include <charconv>
#include <cmath>
#include <memory>

#include "base/invariant.h"
#include "base/text.h"
#include "json/reader.h"

namespace queen::machine {
namespace {

// An mpdecimal number with enough precision for the sum of any two exact Decimals. The cost of parsing is
// linear in the length of the text, whatever the exponent.
class WideDecimal {
 public:
  explicit WideDecimal(const std::string& text) {
    mpd_maxcontext(&context_);
    context_.prec = kDigitsMax + kScaleMax + 1;
    mpd_qset_string(&value_, text.c_str(), &context_, &status_);
  }
  WideDecimal(const WideDecimal&) = delete;
  WideDecimal& operator=(const WideDecimal&) = delete;
  ~WideDecimal() { mpd_del(&value_); }

  void add(const WideDecimal& other) { mpd_qadd(&value_, &value_, &other.value_, &context_, &status_); }
  int compare(const WideDecimal& other) { return mpd_qcmp(&value_, &other.value_, &status_); }
  bool magnitude_below_one() const { return mpd_isfinite(&value_) && mpd_adjexp(&value_) < 0; }

  // Returns the number without an exponent, or nullopt if it needs more than a signed 128-bit mantissa or
  // kScaleMax decimals.
  std::optional<std::string> exact_text() {
    mpd_qreduce(&value_, &value_, &context_, &status_);
    INVARIANT((status_ & MPD_Malloc_error) == 0, "mpdecimal is out of memory");
    if (mpd_iszero(&value_)) return "0";
    if ((status_ & MPD_Inexact) != 0 || value_.exp < -kScaleMax || mpd_adjexp(&value_) >= kDigitsMax)
      return std::nullopt;

    const std::unique_ptr<char, void (*)(void*)> text(mpd_qformat(&value_, "f", &context_, &status_),
                                                      mpd_free);
    INVARIANT(text != nullptr, "mpdecimal is out of memory");

    std::string mantissa = text.get();
    std::erase_if(mantissa, [](char c) { return c == '-' || c == '.'; });
    const std::string_view limit = mpd_isnegative(&value_) ? "170141183460469231731687303715884105728"
                                                           : "170141183460469231731687303715884105727";
    if (mantissa.size() > limit.size() || (mantissa.size() == limit.size() && mantissa > limit))
      return std::nullopt;
    return text.get();
  }

 private:
  static constexpr int kScaleMax = 38;
  static constexpr int kDigitsMax = 39;

  mpd_context_t context_;
  std::uint32_t status_ = 0;
  // Inline storage for the digits; mpdecimal uses the heap if it needs more.
  mpd_uint_t words_[MPD_MINALLOC_MAX];
  mpd_t value_{MPD_STATIC | MPD_STATIC_DATA, 0, 0, 0, MPD_MINALLOC_MAX, words_};
};

}  // namespace

// Converts a double. The result is marked as exact if the double's shortest text fits an exact decimal.
// parse() would treat that text the same way, so storing and parsing the result changes nothing.
std::optional<Decimal> Decimal::from_double(double value) {
  if (!std::isfinite(value)) return std::nullopt;
  char buffer[32];
  const std::string text(buffer,
                         std::to_chars(buffer, std::end(buffer), value, std::chars_format::scientific).ptr);
  const auto exact = WideDecimal(text).exact_text();
  return Decimal(exact.value_or(text), exact.has_value());
}

double Decimal::to_double() const {
  double out = 0;
  const auto read = std::from_chars(text_.data(), text_.data() + text_.size(), out);
  INVARIANT(read.ec == std::errc{}, "{} is not a double", text_);
  return out;
}

std::optional<Decimal> Decimal::parse(std::string_view json) {
  // Only a bare JSON number is valid. Both checks are needed: mpdecimal accepts more than JSON does, and
  // is_json() accepts other types and surrounding whitespace.
  if (!is_json(json) || !(json.front() == '-' || is_digit(json.front())) || !is_digit(json.back()))
    return std::nullopt;
  WideDecimal number{std::string(json)};
  if (auto exact = number.exact_text()) return Decimal(std::move(*exact), true);
  double value = 0;
  if (std::from_chars(json.data(), json.data() + json.size(), value).ec == std::errc{})
    return from_double(value);
  return number.magnitude_below_one() ? std::optional(Decimal()) : std::nullopt;
}

std::optional<Decimal> Decimal::sum(const Decimal& a, const Decimal& b) {
  if (a.exact_ && b.exact_) {
    WideDecimal total(a.text_);
    total.add(WideDecimal(b.text_));
    if (auto exact = total.exact_text()) return Decimal(std::move(*exact), true);
  }
  return from_double(a.to_double() + b.to_double());
}

std::strong_ordering Decimal::compare(const Decimal& a, const Decimal& b) {
  if (a.exact_ && b.exact_) return WideDecimal(a.text_).compare(WideDecimal(b.text_)) <=> 0;
  return std::strong_order(a.to_double(), b.to_double());
}

}  // namespace queen::machine
