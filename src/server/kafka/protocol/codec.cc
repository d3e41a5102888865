#include "kafka/protocol/codec.h"

#include <bit>

#include "base/text.h"
#include "base/varint.h"
#include "kafka/protocol/request_memory.h"

namespace queen::kafka {

bool Codec::skips_contents() {
  constexpr std::size_t kLengthBytesMax = 5;
  if (mode_ == Mode::measure_part) size_ += kLengthBytesMax;
  return mode_ == Mode::measure_part;
}

bool Codec::allocate(std::size_t bytes) {
  constexpr std::size_t kOverheadBytes = 24;  // of the allocator, at most
  if (bytes == 0 || !ok()) return ok();
  bytes += kOverheadBytes;
  allocated_bytes_ += bytes;
  if (exceeds_limits() || (limits_.memory != nullptr && !limits_.memory->charge(bytes))) in_.fail();
  return ok();
}

void Codec::put(BytesView bytes) {
  if (out_ != nullptr) *out_ += bytes;
  size_ += bytes.size();
}

template <class T>
void Codec::integer(T& value) {
  using Unsigned = std::make_unsigned_t<T>;
  if (out_ != nullptr) return append_be(*out_, static_cast<Unsigned>(value));
  if (reads()) value = static_cast<T>(in_.be<Unsigned>());
  size_ += sizeof value;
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
  } else if (reads()) {
    compact = take_varint(in_);
  } else {
    size_ += static_cast<std::size_t>(std::bit_width(compact | 1) + 6) / 7;
  }
  if (reads() && compact > in_.left() + 1) in_.fail();
  return compact == 0 || !ok() ? std::nullopt : Length(compact - 1);
}

Codec::Length Codec::count(Length given, std::size_t element_bytes) {
  const Length size = length<std::int32_t>(given);
  if (out_ != nullptr || !size) return size;
  if (reads()) elements_ += *size;
  if (exceeds_limits()) in_.fail();
  return allocate(*size * element_bytes) ? size : std::nullopt;
}

std::optional<std::string> Codec::text(std::optional<std::string_view> given) {
  const auto heap_bytes = [](std::size_t size) { return size > std::string().capacity() ? size : 0; };
  if (given) given = given->substr(0, INT16_MAX);
  const Length size = length<std::int16_t>(given ? Length(given->size()) : std::nullopt);
  if (!size) return std::nullopt;
  if (!reads()) {
    put(*given);
    allocate(heap_bytes(*size));
    return std::nullopt;
  }
  if (*size > INT16_MAX) in_.fail();
  const BytesView raw = in_.take(*size);
  const bool valid = is_utf8(raw);
  if (!valid) repaired_bytes_ += raw.size();
  if (repaired_bytes_ > kRepairedBytesMax) in_.fail();
  if (!ok()) return std::nullopt;
  std::string read = valid ? std::string(raw) : to_valid_utf8(raw);
  if (read.size() > INT16_MAX) in_.fail();
  allocate(heap_bytes(read.capacity()));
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

void Codec::operator()(std::uint16_t& value) {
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

void Codec::bytes(Bytes& value) {
  const std::size_t size = length<std::int32_t>(value.size()).value_or(0);
  if (!allocate(size)) return;
  if (reads()) {
    value = in_.take(size);
  } else {
    put(value);
  }
}

void Codec::records(BytesView& value) {
  if (skips_contents()) return;
  const std::size_t size = length<std::int32_t>(value.size()).value_or(0);
  records_bytes_ += size;
  if (reads()) {
    value = in_.take(size);
  } else {
    put(value);
  }
}

void Codec::records(Bytes& value) {
  BytesView view = value;
  records(view);
  if (reads()) value = view;
}

void Codec::tagged_fields() {
  if (!flexible_) return;
  if (!reads()) return put({"\0", 1});
  for (std::uint64_t left = take_varint(in_); left > 0 && ok(); --left) {
    take_varint(in_);
    in_.take(take_varint(in_));
    if (++elements_ > limits_.elements) in_.fail();
  }
}

}  // namespace queen::kafka
