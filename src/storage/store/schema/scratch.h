// Encodes keys and rows without allocating, for the few tables that every Kafka batch reads and writes.
#pragma once

#include "store/schema/key_codec.h"

namespace queen::store {

// Encodes a key into a thread-local buffer. The result is valid until the thread's next call for the same
// type of key.
template <class Key>
Encoded scratch_key(const Key& fields) {
  static thread_local Bytes key;
  key.clear();
  boost::mp11::mp_for_each<boost::mp11::mp_iota_c<wire::detail::kFieldCount<Key>>>([&](auto index) {
    using Part = detail::KeyPart<Key, index>;
    Part::append(key, fields.*Part::kField);
  });
  return {key};
}

// Encodes a row into a thread-local buffer, which is valid until the thread's next call for the same type of
// row. The row must be small, because the buffer is never freed.
template <class Row>
BytesView scratch_row(const Row& row) {
  static thread_local Bytes value;
  value.clear();
  row.append_to(value);
  return value;
}

}  // namespace queen::store
