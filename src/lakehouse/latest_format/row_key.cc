#include "latest_format/row_key.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/ids.h"
#include "base/strings.h"
#include "lake/plain_file.h"
#include "s3/digests.h"

namespace queen::latest {
namespace {

constexpr char kNullTag = 0x10, kFalseTag = 0x11, kTrueTag = 0x12, kIntegerTag = lake::kIntegerKeyTag,
               kNumberTag = 0x30, kTextTag = 0x40, kUuidTag = lake::kUuidKeyTag, kNestedTag = 0x50;

constexpr std::size_t kTextBytesMax = 96, kKeptTextBytes = 64, kDigestDigits = 40;
static_assert(kKeptTextBytes + kDigestDigits > kTextBytesMax, "a shortened text would equal a whole one");

void append_text_part(Bytes& key, char tag, BytesView text) {
  const bool is_long = text.size() > kTextBytesMax;
  const BytesView kept = is_long ? text.substr(0, kKeptTextBytes) : text;

  key += tag;
  if (std::ranges::none_of(kept, [](char c) { return c == 0 || c == 1; })) {
    key += kept;
  } else {
    for (const char c : kept) key += c == 0 ? "\1\1" : c == 1 ? "\1\2" : std::string(1, c);
  }
  if (is_long) key.append(s3::sha256_hex(text), 0, kDigestDigits);
  key += '\0';
}

// For example `-15e-1` for -1.50. An integer of up to 19 digits is written out, without an exponent.
std::string canonical_number(BytesView number) {
  constexpr std::int64_t kIntegerDigitsMax = 19;
  const std::size_t e = std::min(number.find_first_of("eE"), number.size());
  BytesView exponent_text = e < number.size() ? number.substr(e + 1) : "0";
  if (exponent_text.starts_with('+')) exponent_text.remove_prefix(1);
  const auto written_exponent = to_number<std::int32_t>(exponent_text);
  if (!written_exponent) return std::string(number);

  std::string digits;
  for (const char c : number.substr(0, e))
    if (is_digit(c) && (c != '0' || !digits.empty())) digits += c;
  const std::size_t point = number.find('.');
  const std::size_t scale = point < e ? e - point - 1 : 0;
  const std::size_t zeros = digits.size() - (digits.find_last_not_of('0') + 1);
  digits.resize(digits.size() - zeros);

  const std::int64_t exponent =
      *written_exponent + static_cast<std::int64_t>(zeros) - static_cast<std::int64_t>(scale);
  const BytesView sign = number.starts_with('-') ? "-" : "";
  if (digits.empty()) return "0";
  if (exponent < 0 || std::ssize(digits) + exponent > kIntegerDigitsMax)
    return fmt::format("{}{}e{}", sign, digits, exponent);
  return fmt::format("{}{}{}", sign, digits, std::string(static_cast<std::size_t>(exponent), '0'));
}

// integral_of() would round to a double, and so give 2^53 + 1 the key of 2^53.
void append_number_part(Bytes& key, const JsonValue& value) {
  std::optional<std::int64_t> integer = integer_of(value);
  if (!integer) {
    const std::string text = canonical_number(value.text);
    integer = to_number<std::int64_t>(text);
    if (!integer) return append_text_part(key, kNumberTag, text);
  }

  lake::KeyIntegers::Storage storage;
  key += lake::KeyIntegers{.integer = *integer}.key(storage);
}

// Appends the parts of all scalars in the scanner's next value, with its brackets.
void append_nested(Bytes& parts, JsonScanner& scanner) {
  const char bracket = scanner.peek();
  JsonValue value;
  if (bracket != '[' && bracket != '{') {
    if (scanner.value(value)) append_key_part(parts, value);
    return;
  }

  parts += bracket;
  if (bracket == '[') {
    for (scanner.enter_array(); scanner.next_element();) append_nested(parts, scanner);
  } else {
    for (scanner.enter_object(); scanner.next_field(value); append_nested(parts, scanner))
      append_key_part(parts, value);
  }
  parts += ']';
}

}  // namespace

void append_key_part(Bytes& key, const JsonValue& value) {
  switch (value.kind) {
    case JsonKind::null:
      key += kNullTag;
      return;
    case JsonKind::boolean:
      key += value.is_true() ? kTrueTag : kFalseTag;
      return;
    case JsonKind::number:
      return append_number_part(key, value);
    case JsonKind::string:
      if (!value.escaped) return append_key_text(key, value.unquoted());
      // A lone surrogate has no UTF-8, so its string is told apart by a byte that none has.
      return append_key_text(key, string_of(value).value_or("\xFF" + std::string(value.text)));
    case JsonKind::array:
    case JsonKind::object:
      break;
  }

  Bytes parts;
  JsonScanner scanner(value.text);
  append_nested(parts, scanner);
  append_text_part(key, kNestedTag, BytesView(s3::sha256_hex(parts)).substr(0, kDigestDigits));
}

void append_key_text(Bytes& key, BytesView text) {
  const auto uuid = Uuid::parse(text);
  if (!uuid || !std::ranges::equal(uuid->text(), text)) return append_text_part(key, kTextTag, text);
  key += kUuidTag;
  key += uuid->view();
}

BytesView text_of_key(BytesView key, Bytes& storage) {
  if (key.empty() || key_part(key, 0) != key) return {};
  const BytesView value = key.substr(1);
  storage.clear();

  if (const auto integers = lake::KeyIntegers::of(key); integers && !integers->uuid_end)
    storage = std::to_string(integers->integer);
  if (key.front() == kUuidTag && value.size() == sizeof(Uuid)) {
    Uuid uuid;
    std::ranges::copy(value, uuid.bytes.begin());
    uuid.append_to(storage);
  }
  if (key.front() != kTextTag) return storage;

  const BytesView text = value.substr(0, value.size() - 1);
  return text.size() <= kTextBytesMax && !text.contains('\1') ? text : BytesView();
}

BytesView key_part(BytesView key, std::size_t index) {
  for (; !key.empty(); --index) {
    const std::size_t size = key.front() < kIntegerTag    ? 1
                             : key.front() == kIntegerTag ? 1 + sizeof(std::uint64_t)
                             : key.front() == kUuidTag    ? 1 + sizeof(Uuid)
                                                          : std::min(key.find('\0'), key.size()) + 1;
    if (index == 0) return key.substr(0, size);
    key.remove_prefix(std::min(size, key.size()));
  }
  return {};
}

Bytes ordinal_of(BytesView part) {
  if (!part.starts_with(kTextTag)) return Bytes(part);
  BytesView text = part.substr(1, part.size() - 2);
  if (text == "-infinity") return "";
  if (text == "infinity") return "\xFF";

  const bool is_bc = text.ends_with(" BC");
  for (const BytesView suffix : {" BC", "Z", "+00"})
    if (text.ends_with(suffix)) text.remove_suffix(suffix.size());

  // What follows the year has a fixed width, but for a fraction without final zeros.
  constexpr std::uint32_t kYearZero = 1 << 20;
  const std::size_t dash = std::min(text.find('-'), text.size());
  const std::uint32_t year = to_number<std::uint32_t>(text.substr(0, dash)).value_or(0);
  Bytes rest(text.substr(dash));
  std::ranges::replace(rest, 'T', ' ');

  Bytes ordinal;
  append_be(ordinal, is_bc ? kYearZero - year : kYearZero + year);
  return ordinal + rest;
}

}  // namespace queen::latest
