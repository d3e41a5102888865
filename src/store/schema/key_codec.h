// Builds and parses the keys of the store from described structs (docs/formats/store.md). The encoding
// preserves the order of the tuple of fields:
//
//   string          00 escaped as 00 FF, then 00 00      Uuid       16 bytes
//   unsigned, Pid   big-endian                           enum       as its underlying integer
//   signed          the same, with the sign bit flipped  optional   presence byte, then the value
//
// Builders never fail, so callers must reject names that would exceed kKeyBytesMax.
#pragma once

#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/ids.h"
#include "wire/fields.h"

namespace queen::store {

enum class KeyEncoding : std::uint8_t {
  by_type,
  raw,    // a string that is not escaped; KeyParser takes it to be the rest of the key
  count,  // a number that is not negative: a length byte, then its significant bytes in big-endian order
};
template <auto Field>
inline constexpr KeyEncoding kKeyEncoding = KeyEncoding::by_type;

// Reads the parts of a key in order. As with ByteReader, check done() once at the end.
class KeyReader {
 public:
  explicit KeyReader(BytesView key) : reader_(key) {}

  void read(std::string& to) { read_name(&to); }
  void read(std::uint64_t& to) { to = u64(); }
  void read(std::int64_t& to) { to = i64(); }
  void read(Pid& to) { to.value = u64(); }
  void read(Uuid& to) { to.bytes = reader_.array<16>(); }
  void read(std::optional<Pid>& to) {
    if (reader_.boolean()) read(to.emplace());
  }
  template <class Enum>
  void read(Enum& to) {
    const auto number = reader_.be<std::underlying_type_t<Enum>>();
    if (!wire::detail::is_enumerator(boost::describe::describe_enumerators<Enum>(), number))
      return reader_.fail();
    to = static_cast<Enum>(number);
  }

  // Does not allocate.
  void skip_name() { read_name(nullptr); }
  std::uint64_t u64() { return reader_.be<std::uint64_t>(); }
  std::int64_t i64() { return static_cast<std::int64_t>(u64()) ^ INT64_MIN; }
  std::int64_t count();
  // Consumes the rest of the key and returns a view of it.
  BytesView raw() { return reader_.take(reader_.left()); }
  bool done() const { return reader_.done(); }

 private:
  void read_name(std::string* to);

  ByteReader reader_;
};

namespace detail {

void append_key_part(Bytes& key, std::string_view name);
void append_key_part(Bytes& key, std::uint64_t number);
void append_key_part(Bytes& key, std::int64_t number);
void append_key_part(Bytes& key, Pid pid);
void append_key_part(Bytes& key, std::optional<Pid> pid);
void append_key_part(Bytes& key, const Uuid& id);
void append_key_count(Bytes& key, std::int64_t count);

template <class Key, std::size_t Index>
struct KeyPart {
  static constexpr auto kField = wire::detail::kFieldAt<Key, Index>;
  using Type = std::remove_cvref_t<decltype(std::declval<Key>().*kField)>;
  using Argument = std::conditional_t<std::is_same_v<Type, std::string>, std::string_view, Type>;

  static void append(Bytes& key, const Argument& part) {
    if constexpr (kKeyEncoding<kField> == KeyEncoding::raw)
      key.append(part);
    else if constexpr (kKeyEncoding<kField> == KeyEncoding::count)
      append_key_count(key, part);
    else if constexpr (std::is_enum_v<Type>)
      append_be(key, static_cast<std::underlying_type_t<Type>>(part));
    else
      append_key_part(key, part);
  }
  static void read(KeyReader& reader, Key& key) {
    if constexpr (kKeyEncoding<kField> == KeyEncoding::raw)
      key.*kField = reader.raw();
    else if constexpr (kKeyEncoding<kField> == KeyEncoding::count)
      key.*kField = reader.count();
    else
      reader.read(key.*kField);
  }
};

}  // namespace detail

// A function of the key's fields, in order, that returns the key.
template <class Key, class Fields = std::make_index_sequence<wire::detail::kFieldCount<Key>>>
struct KeyBuilder;
template <class Key, std::size_t... Index>
struct KeyBuilder<Key, std::index_sequence<Index...>> {
  Bytes operator()(typename detail::KeyPart<Key, Index>::Argument... parts) const {
    Bytes key;
    (detail::KeyPart<Key, Index>::append(key, parts), ...);
    return key;
  }
};

// A function of the key's first fields that returns a prefix for View::scan().
template <class Key>
struct PrefixBuilder {
  Bytes operator()(const auto&... parts) const {
    return KeyBuilder<Key, std::make_index_sequence<sizeof...(parts)>>()(parts...);
  }
};

// A function that returns the fields of a key, or nullopt if it is malformed.
template <class Key>
struct KeyParser {
  std::optional<Key> operator()(BytesView bytes) const {
    KeyReader reader(bytes);
    std::optional<Key> key(std::in_place);
    boost::mp11::mp_for_each<boost::mp11::mp_iota_c<wire::detail::kFieldCount<Key>>>(
        [&](auto index) { detail::KeyPart<Key, index>::read(reader, *key); });
    if (!reader.done()) key.reset();
    return key;
  }
};

// Like KeyParser, but returns only the last field. The others must be names, and cost no allocation.
template <class Key>
struct LastPartParser {
  static constexpr std::size_t kNames = wire::detail::kFieldCount<Key> - 1;
  using Last = typename detail::KeyPart<Key, kNames>::Type;

  std::optional<Last> operator()(BytesView bytes) const {
    KeyReader reader(bytes);
    for (std::size_t i = 0; i != kNames; ++i) reader.skip_name();
    Last last;
    reader.read(last);
    if (!reader.done()) return std::nullopt;
    return last;
  }
};

}  // namespace queen::store
