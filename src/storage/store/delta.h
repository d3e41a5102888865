// The rows that have changed between two checkpoints.
#pragma once

#include <array>
#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/function_ref.h"
#include "store/schema/keyspace.h"

namespace queen::store {

// Borrows its bytes. A delta and the journal use the same encoding (docs/formats/store.md).
struct DeltaRow {
  Keyspace keyspace{};
  BytesView key;                   // 1 to kKeyBytesMax bytes
  std::optional<BytesView> value;  // nullopt if the row is erased
  std::uint64_t checksum = 0;      // row_checksum(), if there is a value

  std::size_t encoded_bytes() const;
  void append_to(Bytes& out) const;
  // Fails the reader if the row is truncated, or its table or key length is invalid.
  static DeltaRow take(ByteReader& in);
};

// Takes rows in any order; of those with the same key, the last one counts. Allocates per chunk of rows. Not
// thread-safe.
class Delta {
 public:
  // `checksum` is verified when the delta is written.
  void put(Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum) {
    add({keyspace, key, value, checksum});
  }
  // The key need not exist in the checkpoint.
  void erase(Keyspace keyspace, BytesView key) { add({keyspace, key, std::nullopt, 0}); }

  // These include rows that a later one replaces.
  std::size_t count() const;
  std::size_t bytes() const;

  // Visits the last row of each key, by table and in key order. Returns false as soon as `visit` does. Each
  // call sorts one table at a time, with 24 bytes of memory per row.
  using Visit = FunctionRef<bool(const DeltaRow& row)>;
  bool each(Visit visit) const;
  // Frees the rows that later ones replace.
  void compact();

 private:
  struct Table {
    std::vector<Bytes> chunks;  // of whole rows
    std::size_t count = 0, bytes = 0;
    bool each(Visit visit) const;
  };
  void add(const DeltaRow& row);

  std::array<Table, kKeyspaceCount> tables_;
};

}  // namespace queen::store
