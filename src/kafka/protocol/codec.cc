#include "kafka/protocol/codec.h"

#include "base/text.h"
#include "base/varint.h"

namespace queen::kafka {

template <class T>
void Codec::integer(T& value) {
  using Unsigned = std::make_unsigned_t<T>;
  if (out_ != nullptr) return append_be(*out_, static_cast<Unsigned>(value));
  value = static_cast<T>(in_.be<Unsigned>());
}

// Every element and every byte takes at least one byte of the input.
template <class Fixed>
Codec::Length Codec::length(Length given) {
  std::uint64_t compact = given ? *given + 1 : 0;
  if (!flexible_) {
    auto fixed = static_cast<Fixed>(compact - 1);
    integer(fixed);
    compact = fixed < 0 ? 0 : static_cast<std::uint64_t>(fixed) + 1;
  } else if (out_ != nullptr) {
    append_varint(*out_, compact);
  } else {
    compact = take_varint(in_);
  }
  if (out_ == nullptr && compact > in_.left() + 1) in_.fail();
  return compact == 0 || !ok() ? std::nullopt : Length(compact - 1);
}

Codec::Length Codec::count(Length given, std::size_t element_bytes) {
  const Length size = length<std::int32_t>(given);
  if (out_ != nullptr || !size) return size;
  elements_ += *size;
  allocated_bytes_ += *size * element_bytes;
  if (elements_ > kElementsMax) in_.fail();
  return ok() ? size : std::nullopt;
}

std::optional<std::string> Codec::text(std::optional<std::string_view> given) {
  if (given) given = given->substr(0, INT16_MAX);
  const Length size = length<std::int16_t>(given ? Length(given->size()) : std::nullopt);
  if (out_ != nullptr) *out_ += given.value_or("");
  if (out_ != nullptr || !size) return std::nullopt;
  if (*size > INT16_MAX) in_.fail();
  const BytesView raw = in_.take(*size);
  std::string read = is_utf8(raw) ? std::string(raw) : to_valid_utf8(raw);
  if (read.size() > INT16_MAX) in_.fail();
  allocated_bytes_ += read.size();
  return read;
}

void Codec::operator()(bool& value) {
  std::int8_t byte = value ? 1 : 0;
  integer(byte);
  value = byte != 0;
}

void Codec::operator()(std::int8_t& value) {
  integer(value);
}

void Codec::operator()(std::int16_t& value) {
  integer(value);
}

void Codec::operator()(std::int32_t& value) {
  integer(value);
}

void Codec::operator()(std::int64_t& value) {
  integer(value);
}

void Codec::operator()(Code& value) {
  auto number = static_cast<std::int16_t>(value);
  integer(number);
  value = Code{number};
}

void Codec::operator()(Uuid& value) {
  for (std::uint8_t& byte : value.bytes) integer(byte);
}

void Codec::operator()(std::string& value) {
  if (auto read = text(value)) value = *std::move(read);
}

void Codec::operator()(std::optional<std::string>& value, int nullable_from) {
  if (!value && version < nullable_from) value.emplace();
  if (auto read = text(value)) value = *std::move(read);
}

void Codec::bytes(BytesView& value) {
  const Length size = length<std::int32_t>(value.size());
  if (out_ != nullptr) {
    *out_ += value;
  } else {
    value = in_.take(size.value_or(0));
  }
}

void Codec::bytes(Bytes& value) {
  BytesView view = value;
  bytes(view);
  if (out_ != nullptr) return;
  value = view;
  allocated_bytes_ += view.size();
}

void Codec::tagged_fields() {
  if (!flexible_) return;
  if (out_ != nullptr) return out_->push_back(0);
  for (std::uint64_t left = take_varint(in_); left > 0 && ok(); --left) {
    take_varint(in_);
    in_.take(take_varint(in_));
  }
}

}  // namespace queen::kafka
