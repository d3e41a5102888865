// What the two binary encodings, binary.h and msgpack.h, share. Both write the fields of a struct in the
// order of its BOOST_DESCRIBE_STRUCT, without names. That order, the values of enumerators and the order of a
// variant's alternatives are therefore the format: each may only be extended at its end.
//
// A struct that gains a field states how many it had at first:
//
//   struct Renew {
//     static constexpr std::size_t kOriginalFields = 2;
//     std::string lease_id;
//     std::int64_t seconds = 60;
//     bool shorten = false;  // added later; the default must mean what older builds do
//   };
//
// The writer omits added fields from the end while they equal their defaults, and the reader leaves an
// omitted field at its default. A value that does not use the new field thus keeps its bytes, and an older
// build reads it. An older build rejects any other value as a whole; it never skips a field.
#pragma once

#include <boost/describe/class.hpp>
#include <boost/describe/enum.hpp>
#include <boost/describe/enumerators.hpp>
#include <boost/describe/members.hpp>
#include <boost/mp11/algorithm.hpp>
#include <concepts>
#include <cstdint>
#include <type_traits>

namespace queen::wire {

// T or const T, for a function that serves both a writer and a reader.
template <class Given, class T>
concept Is = std::same_as<std::remove_const_t<Given>, T>;

namespace detail {

template <class T>
using FieldList = boost::describe::describe_members<std::remove_const_t<T>, boost::describe::mod_public>;
template <class T, std::size_t Index>
inline constexpr auto kFieldAt = boost::mp11::mp_at_c<FieldList<T>, Index>::pointer;
template <class T>
inline constexpr std::size_t kFieldCount = boost::mp11::mp_size<FieldList<T>>::value;

template <class T>
concept HasAddedFields = requires { T::kOriginalFields; };
template <class T>
inline constexpr std::size_t kFieldCountMin = kFieldCount<T>;
template <HasAddedFields T>
inline constexpr std::size_t kFieldCountMin<T> = T::kOriginalFields;

// Returns the number of fields up to the last one that is original or differs from its default.
template <class T, std::size_t Count = kFieldCount<T>>
constexpr std::size_t fields_to_write([[maybe_unused]] const T& value) {
  if constexpr (Count > kFieldCountMin<T>) {
    constexpr auto kLast = kFieldAt<T, Count - 1>;
    if (value.*kLast == T{}.*kLast) return fields_to_write<T, Count - 1>(value);
  }
  return Count;
}

template <template <class...> class List, class... Enumerator>
constexpr bool is_enumerator(List<Enumerator...>, std::uint64_t number) {
  return ((number == static_cast<std::uint64_t>(Enumerator::value)) || ...);
}

// Writers also ask for read(), because its reference parameter rules out implicit conversions.
template <class Format, class Reader, class T>
concept HasOwnReader = requires(Format& format, Reader& reader, T& value) { format.read(reader, value); };

}  // namespace detail
}  // namespace queen::wire
