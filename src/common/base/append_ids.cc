#include "base/append_ids.h"

#include <cstring>

namespace queen {
namespace {

// The last eight bytes of an id, as the number to which a message's index is added.
std::uint64_t counter_of(BytesView id) {
  return load_be<std::uint64_t>(id.data() + 8);
}

}  // namespace

std::array<char, AppendIds::kBatchBytes> AppendIds::of_batch(const Uuid& first, std::uint32_t count) {
  std::array<char, kBatchBytes> out{};
  store_le(out.data() + first.view().copy(out.data(), sizeof first), count);
  return out;
}

Uuid AppendIds::id_at(std::size_t index) const {
  Uuid id{ByteReader(bytes).array<sizeof(Uuid)>()};
  const std::uint64_t counter = counter_of(bytes) + index;
  for (std::size_t i = 0; i < 8; ++i) id.bytes[15 - i] = static_cast<std::uint8_t>(counter >> 8 * i);
  return id;
}

Hash128 AppendIds::derived_hash(std::size_t index) const {
  const Uuid::Text text = id_at(index).text();
  return xxh3_128({text.data(), text.size()});
}

std::optional<std::size_t> AppendIds::find(std::string_view transaction_id, const Hash128& hash) const {
  if (is_batch()) {
    const std::size_t index =
        counter_of(Uuid::parse(transaction_id).value_or(Uuid()).view()) - counter_of(bytes);
    return index < count() && derived_hash(index) == hash ? std::optional(index) : std::nullopt;
  }
  for (std::size_t index = 0, end = count(); index < end; ++index)
    if (std::memcmp(bytes.data() + index * sizeof hash, hash.view().data(), sizeof hash) == 0) return index;
  return std::nullopt;
}

}  // namespace queen
