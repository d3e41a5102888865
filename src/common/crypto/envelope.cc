#include "crypto/envelope.h"

#include "base/text.h"

namespace queen::crypto {
namespace {

constexpr std::string_view kKeyIdField = R"({"keyId":")", kDataField = R"(","data":")", kEnd = R"("})";

// Removes `opening` and the characters up to the next quote from `text`, and returns those characters.
std::optional<BytesView> take_field(BytesView& text, std::string_view opening) {
  if (!text.starts_with(opening)) return std::nullopt;
  text.remove_prefix(opening.size());
  const BytesView value = text.substr(0, text.find('"'));
  text.remove_prefix(value.size());
  return value;
}

}  // namespace

Bytes write_envelope(const Envelope& envelope) {
  Bytes out;
  out.reserve(kKeyIdField.size() + kKeyIdDigits + kDataField.size() + (envelope.data.size() + 2) / 3 * 4 +
              kEnd.size());
  out.append(kKeyIdField).append(envelope.key_id).append(kDataField);
  append_base64(out, envelope.data);
  out += kEnd;
  return out;
}

std::optional<Envelope> read_envelope(BytesView text) {
  const auto key_id = take_field(text, kKeyIdField);
  if (!key_id || !is_key_id(*key_id)) return std::nullopt;
  const auto base64 = take_field(text, kDataField);
  auto data = base64 ? base64_decode(*base64) : std::nullopt;
  if (!data || text != kEnd) return std::nullopt;
  return Envelope{std::string(*key_id), *std::move(data)};
}

bool is_key_id(std::string_view text) {
  return text.size() == kKeyIdDigits && text.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

std::optional<std::string> key_id_of(BytesView text) {
  if (auto envelope = read_envelope(text)) return std::move(envelope->key_id);
  return std::nullopt;
}

}  // namespace queen::crypto
