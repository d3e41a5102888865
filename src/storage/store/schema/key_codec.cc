#include "store/schema/key_codec.h"

#include <bit>

#include "base/invariant.h"

namespace queen::store {
namespace detail {

void append_key_part(Bytes& key, std::string_view name) {
  // When the key outgrows the string's capacity, reserve extra space, so that most keys need only one
  // allocation.
  if (key.size() + name.size() + 2 > key.capacity()) key.reserve(key.size() + name.size() + 74);
  std::size_t zero = name.find('\0');
  while (zero != std::string_view::npos) {
    key.append(name.substr(0, zero + 1));
    key.push_back('\xFF');
    name.remove_prefix(zero + 1);
    zero = name.find('\0');
  }
  key.append(name);
  key.append(2, '\0');
}
void append_key_part(Bytes& key, std::uint64_t number) {
  append_be(key, number);
}
void append_key_part(Bytes& key, std::int64_t number) {
  append_be(key, static_cast<std::uint64_t>(number ^ INT64_MIN));
}
void append_key_part(Bytes& key, Pid pid) {
  append_be(key, pid.value);
}
void append_key_part(Bytes& key, std::optional<Pid> pid) {
  key.push_back(pid ? '\1' : '\0');
  if (pid) append_be(key, pid->value);
}
void append_key_part(Bytes& key, const Uuid& id) {
  key.append(id.view());
}

void append_key_count(Bytes& key, std::int64_t count) {
  INVARIANT(count >= 0, "a key has the count {}", count);
  const auto bytes = static_cast<std::size_t>(std::bit_width(static_cast<std::uint64_t>(count)) + 7) / 8;
  key.push_back(static_cast<char>(bytes));
  for (std::size_t i = bytes; i-- > 0;) key.push_back(static_cast<char>(count >> (8 * i)));
}

}  // namespace detail

std::int64_t KeyReader::count() {
  const BytesView digits = reader_.take(reader_.le<std::uint8_t>());
  std::uint64_t value = 0;
  for (const char digit : digits) value = value << 8 | static_cast<unsigned char>(digit);
  // Reject a number with a leading zero byte too, so that each number has only one encoding.
  if (digits.size() > sizeof value || digits.starts_with('\0') || value > INT64_MAX) reader_.fail();
  return static_cast<std::int64_t>(value);
}

void KeyReader::read_name(std::string* to) {
  while (reader_.ok()) {
    const BytesView text = reader_.take(reader_.rest().find('\0'));
    if (to != nullptr) to->append(text);
    const auto mark = reader_.be<std::uint16_t>();
    if (mark == 0) return;
    if (mark != 0x00FF) return reader_.fail();
    if (to != nullptr) to->push_back('\0');
  }
}

}  // namespace queen::store
