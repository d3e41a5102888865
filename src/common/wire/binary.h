// The fixed-width binary encoding of described structs (docs/formats/structs.md). See fields.h for adding
// fields.
//
//   integer, Id      little-endian, at its own width     optional   presence byte, then the value
//   bool             one byte, 0 or 1                    vector     u32 count, then the elements
//   described enum   as its underlying integer           variant    u8 index, then the alternative
//   string, view     u32 length, then the bytes          struct     its described fields
//   Uuid, Hash128    16 bytes                            ErrorCode  its name, as a string
//
// A Format lists the types that are laid out differently. It has one function for both directions, or a pair:
//
//   struct CallFormat {
//     static void layout(auto& io, Is<Request> auto& request) { io(request.id); io.rest(request.body); }
//     static void write(auto& out, const Duration& duration);
//     static void read(auto& in, Duration& duration);
//   };
//
// Writers and readers are used by one thread at a time.
#pragma once

#include <algorithm>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/hash.h"
#include "base/ids.h"
#include "base/request_error.h"
#include "base/shared_bytes.h"
#include "wire/fields.h"

namespace queen::wire {

struct PlainFormat {};

template <class Format>
class BinaryReader;

// Nothing marks the end of a struct, so only one that ends its message can omit fields.
enum class Place : bool { inside, last };

namespace detail {

template <class T, std::size_t Index>
constexpr Place place_of_field(Place of_struct) {
  return Index + 1 == kFieldCount<T> ? of_struct : Place::inside;
}

}  // namespace detail

// Appends to a string, which must outlive it.
template <class Format = PlainFormat>
class BinaryWriter {
 public:
  explicit BinaryWriter(Bytes& out, Format format = {}) : out_(out), format_(std::move(format)) {}

  void operator()(const auto&... values) { (value<Place::inside>(values), ...); }

  template <Place Where, class T>
  void value(const T& from) {
    if constexpr (requires { format_.layout(*this, from); })
      format_.layout(*this, from);
    else if constexpr (detail::HasOwnReader<Format, BinaryReader<Format>, T>)
      format_.write(*this, from);
    else if constexpr (boost::describe::has_describe_members<T>::value)
      fields<Where>(from);
    else if constexpr (requires { std::variant_size<T>::value; })
      alternative<Where>(from);
    else
      put(from);
  }
  // Writes the described fields, even if the Format has a function for T.
  template <Place Where = Place::inside, class T>
  void fields(const T& from) {
    static_assert(Where == Place::last || !detail::HasAddedFields<T>, "only the last struct can gain fields");
    fields<Where>(from, std::make_index_sequence<detail::kFieldCount<T>>());
  }

  // Bytes without a length: `size` of them, or all up to the end of the message.
  void raw(BytesView from, std::size_t /*size*/) { out_.append(from); }
  void rest(BytesView from) { out_.append(from); }
  // A string or vector whose length is a `Size` instead of a u32. The length must fit.
  template <class Size>
  void sized(BytesView from) {
    put(static_cast<Size>(from.size()));
    out_.append(from);
  }
  template <class Size, class T>
  void sized(const std::vector<T>& from) {
    put(static_cast<Size>(from.size()));
    for (const T& element : from) (*this)(element);
  }
  // A value that the reader requires, such as a version.
  void constant(std::integral auto expected) { put(expected); }
  // Only the reader checks the condition.
  void require(bool) {}
  Bytes& bytes() { return out_; }

 private:
  template <Place Where, class T, std::size_t... Index>
  void fields(const T& from, std::index_sequence<Index...>) {
    [[maybe_unused]] const std::size_t count = detail::fields_to_write(from);
    ((Index < count ? value<detail::place_of_field<T, Index>(Where)>(from.*detail::kFieldAt<T, Index>)
                    : void()),
     ...);
  }
  template <Place Where, class... T>
  void alternative(const std::variant<T...>& from) {
    put(static_cast<std::uint8_t>(from.index()));
    std::visit([this](const auto& held) { this->template value<Where>(held); }, from);
  }

  template <std::integral T>
  void put(T from) {
    if constexpr (sizeof(T) == 1)
      out_.push_back(static_cast<char>(from));
    else
      append_le(out_, from);
  }
  template <class T>
    requires std::is_enum_v<T>
  void put(T from) {
    put(static_cast<std::underlying_type_t<T>>(from));
  }
  template <class Tag>
  void put(Id<Tag> from) {
    put(from.value);
  }
  void put(BytesView from) { append_sized32(out_, from); }
  void put(ErrorCode from) { put(name_of(from)); }
  void put(const Uuid& from) { out_.append(from.view()); }
  void put(const Hash128& from) { out_.append(from.view()); }
  template <class T>
  void put(const std::optional<T>& from) {
    put(from.has_value());
    if (from) (*this)(*from);
  }
  template <class T>
  void put(const std::vector<T>& from) {
    sized<std::uint32_t>(from);
  }

  Bytes& out_;
  [[no_unique_address]] Format format_;
};

// Mirrors BinaryWriter, for untrusted input. The first failure is remembered and later reads yield zeros, so
// callers check done() once. Allocation is proportional to the input. A string_view borrows from the input.
template <class Format = PlainFormat>
class BinaryReader {
 public:
  explicit BinaryReader(BytesView bytes, Format format = {}) : in_(bytes), format_(std::move(format)) {}

  // Makes each SharedBytes a slice of the input, which `owner` keeps alive, instead of a copy. `owner` must
  // outlive the reader.
  void share_input(const std::shared_ptr<const void>& owner) { owner_ = &owner; }

  void operator()(auto&... values) { (value<Place::inside>(values), ...); }

  template <Place Where, class T>
  void value(T& to) {
    if constexpr (requires { format_.layout(*this, to); })
      format_.layout(*this, to);
    else if constexpr (detail::HasOwnReader<Format, BinaryReader, T>)
      format_.read(*this, to);
    else if constexpr (boost::describe::has_describe_members<T>::value)
      fields<Where>(to);
    else if constexpr (requires { std::variant_size<T>::value; })
      alternative<Where>(to);
    else
      take(to);
  }
  template <Place Where = Place::inside, class T>
  void fields(T& to) {
    static_assert(Where == Place::last || !detail::HasAddedFields<T>, "only the last struct can gain fields");
    fields<Where>(to, std::make_index_sequence<detail::kFieldCount<T>>());
  }
  template <class T>
  T next() {
    T to{};
    (*this)(to);
    return to;
  }

  void raw(auto& to, std::size_t size) { to = in_.take(size); }
  void raw(SharedBytes& to, std::size_t size) {
    const BytesView taken = in_.take(size);
    to = owner_ != nullptr ? SharedBytes(*owner_, taken) : SharedBytes(taken);
  }
  void rest(auto& to) { to = in_.take(in_.left()); }
  template <class Size, class Text>
  void sized(Text& to) {
    raw(to, in_.le<Size>());
  }
  // The count is untrusted, so no more memory is reserved than the input has bytes left.
  template <class Size, class T>
  void sized(std::vector<T>& to) {
    const std::size_t count = in_.le<Size>();
    to.clear();
    if (count > in_.left()) return in_.fail();
    to.reserve(std::min(count, in_.left() / sizeof(T)));
    while (to.size() < count && ok()) (*this)(to.emplace_back());
  }
  template <std::integral T>
  void constant(T expected) {
    require(in_.le<T>() == expected);
  }
  void require(bool holds) {
    if (!holds) in_.fail();
  }
  ByteReader& bytes() { return in_; }
  bool ok() const { return in_.ok(); }
  // Returns true if every read succeeded and the input is exhausted.
  bool done() const { return in_.done(); }

 private:
  template <Place Where, class T, std::size_t... Index>
  void fields([[maybe_unused]] T& to, std::index_sequence<Index...>) {
    ((Index < detail::kFieldCountMin<T> || in_.left() > 0
          ? value<detail::place_of_field<T, Index>(Where)>(to.*detail::kFieldAt<T, Index>)
          : void()),
     ...);
  }
  template <Place Where, class... T>
  void alternative(std::variant<T...>& to) {
    const std::size_t index = in_.le<std::uint8_t>();
    if (index >= sizeof...(T)) return in_.fail();
    boost::mp11::mp_with_index<sizeof...(T)>(
        index, [&](auto held) { this->template value<Where>(to.template emplace<held>()); });
  }

  void take(bool& to) { to = in_.boolean(); }
  template <std::integral T>
  void take(T& to) {
    to = in_.le<T>();
  }
  template <class T>
    requires std::is_enum_v<T>
  void take(T& to) {
    const auto number = in_.le<std::underlying_type_t<T>>();
    require(detail::is_enumerator(boost::describe::describe_enumerators<T>(), number));
    if (ok()) to = static_cast<T>(number);
  }
  template <class Tag>
  void take(Id<Tag>& to) {
    take(to.value);
  }
  void take(Bytes& to) { to.assign(in_.sized32()); }
  void take(SharedBytes& to) { sized<std::uint32_t>(to); }
  void take(BytesView& to) { to = in_.sized32(); }
  void take(ErrorCode& to) { to = error_code_named(in_.sized32()); }
  void take(Uuid& to) { to.bytes = in_.array<16>(); }
  void take(Hash128& to) { to.canonical = in_.array<16>(); }
  template <class T>
  void take(std::optional<T>& to) {
    to.reset();
    if (in_.boolean()) (*this)(to.emplace());
  }
  template <class T>
  void take(std::vector<T>& to) {
    sized<std::uint32_t>(to);
  }

  ByteReader in_;
  const std::shared_ptr<const void>* owner_ = nullptr;
  [[no_unique_address]] Format format_;
};

// Appends `message` to `out`.
template <class Format = PlainFormat>
void append_binary(Bytes& out, const auto& message, Format format = {}) {
  BinaryWriter<Format>(out, std::move(format)).template value<Place::last>(message);
}

template <class Format = PlainFormat>
Bytes to_binary(const auto& message, Format format = {}) {
  Bytes out;
  append_binary(out, message, std::move(format));
  return out;
}

// Reads all of `bytes` into `message`, which must hold its defaults. Returns false if they are malformed or
// have a field, enumerator or alternative that this build does not know; `message` is then partly filled.
template <class Format = PlainFormat>
[[nodiscard]] bool read_binary(BytesView bytes, auto& message, Format format = {}) {
  BinaryReader<Format> reader(bytes, std::move(format));
  reader.template value<Place::last>(message);
  return reader.done();
}

}  // namespace queen::wire
