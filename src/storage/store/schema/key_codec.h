// Builds and parses the keys of the store from described structs (docs/formats/store.md). The encoding
// preserves the order of the tuple of fields:
//
//   string          00 escaped as 00 FF, then 00 00      Uuid       16 bytes
//   unsigned, Pid   big-endian                           enum       as its underlying integer
//   signed          the same, with the sign bit flipped  optional   presence byte, then the value
//
// Builders never fail, so callers must reject names that would exceed kKeyBytesMax.
#pragma once

#include <array>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/ids.h"
#include "wire/fields.h"

namespace queen::store {

enum class KeyEncoding : std::uint8_t {
  by_type,
  raw,    // a string stored unescaped and unterminated, so it must be the key's last field
  count,  // a number that is not negative: a length byte, then its significant bytes in big-endian order
};
template <auto Field>
inline constexpr KeyEncoding kKeyEncoding = KeyEncoding::by_type;

// Decodes the fields of an encoded key in order. Errors are sticky, so check done() once at the end.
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

  // Skips a string field of the key without allocating.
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

struct KeyField {
  std::string_view name;
  std::size_t bytes = 0;  // encoded size of this key field; 0 if it varies
  bool is_pid = false, is_raw = false;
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

  static constexpr KeyField describe() {
    constexpr bool kFixed =
        kKeyEncoding<kField> == KeyEncoding::by_type &&
        (std::is_scalar_v<Type> || std::is_same_v<Type, Pid> || std::is_same_v<Type, Uuid>);
    return {boost::mp11::mp_at_c<wire::detail::FieldList<Key>, Index>::name, kFixed ? sizeof(Type) : 0,
            std::is_same_v<Type, Pid>, kKeyEncoding<kField> == KeyEncoding::raw};
  }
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

template <class Key>
using KeyIndexes = std::make_index_sequence<wire::detail::kFieldCount<Key>>;

}  // namespace detail

// Returns the fields of a key, or nullopt if it is malformed.
template <class Key>
std::optional<Key> parse_key(BytesView bytes) {
  KeyReader reader(bytes);
  std::optional<Key> key(std::in_place);
  boost::mp11::mp_for_each<boost::mp11::mp_iota_c<wire::detail::kFieldCount<Key>>>(
      [&](auto index) { detail::KeyPart<Key, index>::read(reader, *key); });
  if (!reader.done()) key.reset();
  return key;
}

template <class Key, class Indexes = detail::KeyIndexes<Key>>
struct KeyCodec;
template <class Key, std::size_t... Index>
struct KeyCodec<Key, std::index_sequence<Index...>> {
  static constexpr std::array<KeyField, sizeof...(Index)> kFields{detail::KeyPart<Key, Index>::describe()...};

  // These encode a key, from its fields as arguments or from a Key struct.
  static Bytes key(typename detail::KeyPart<Key, Index>::Argument... parts) {
    Bytes out;
    (detail::KeyPart<Key, Index>::append(out, parts), ...);
    return out;
  }
  static Bytes key(const Key& fields) { return key(fields.*detail::KeyPart<Key, Index>::kField...); }
  // Returns the encoded prefix that all keys share whose first fields equal `parts`.
  static Bytes prefix(const auto&... parts) {
    return KeyCodec<Key, std::make_index_sequence<sizeof...(parts)>>::key(parts...);
  }

  static std::optional<Key> parse(BytesView bytes) { return parse_key<Key>(bytes); }
  // Decodes only the last field of a key, or returns nullopt if the key is malformed. The other fields must
  // be strings, and are skipped without allocating.
  static auto parse_last(BytesView bytes) {
    KeyReader reader(bytes);
    for (std::size_t i = 1; i < sizeof...(Index); ++i) reader.skip_name();
    std::optional<typename detail::KeyPart<Key, sizeof...(Index) - 1>::Type> last(std::in_place);
    reader.read(*last);
    if (!reader.done()) last.reset();
    return last;
  }
};

// Marks bytes as a key that is already encoded.
struct Encoded {
  BytesView bytes;
};

// A parameter type for the key of one row. It is made from the key's fields, as in `{tenant, queue}`, from a
// Key struct, or from `Encoded{bytes}`, which it borrows.
template <class Key, class Indexes = detail::KeyIndexes<Key>>
class KeyOf;
template <class Key, std::size_t... Index>
class KeyOf<Key, std::index_sequence<Index...>> {
 public:
  KeyOf(typename detail::KeyPart<Key, Index>::Argument... parts) : own_(KeyCodec<Key>::key(parts...)) {}
  KeyOf(const Key& fields) : own_(KeyCodec<Key>::key(fields)) {}
  KeyOf(Encoded encoded) : borrowed_(encoded.bytes) {}

  BytesView bytes() const { return own_.empty() ? borrowed_ : BytesView(own_); }

 private:
  Bytes own_;
  BytesView borrowed_;
};

}  // namespace queen::store
