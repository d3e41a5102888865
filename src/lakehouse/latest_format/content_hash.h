// The hash in the names of a table's objects.
//
// It must resist forgery, because the readers of these files are not hardened, and a tenant may own the
// bucket. It is BLAKE3 because a refresh hashes every file twice: SHA-256 would take a fifth of its time on a
// processor without instructions for that.
#pragma once

#include <memory>
#include <string>

#include "base/bytes.h"

namespace queen::latest {

class ContentHash {
 public:
  struct Hasher;

  ContentHash();
  static std::string hex_of(BytesView content);

  void update(BytesView bytes);
  std::string hex() const;

 private:
  std::unique_ptr<Hasher, void (*)(Hasher*)> hasher_;
};

}  // namespace queen::latest
