// Remembers verified tokens, so that a signature is checked once and not on every request.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>

#include "auth/bearer.h"
#include "auth/claims.h"

namespace queen::auth {

// Holds at most two generations of `generation_size` tokens. When the young one is full it replaces the old
// one, and a hit moves a token to the young one. So a token in use stays, whatever else is added.
// Thread-safe.
class TokenCache {
 public:
  explicit TokenCache(std::size_t generation_size) : generation_size_(generation_size) {}

  // Returns null unless the token was added with the same version of the key set.
  std::shared_ptr<const Identity> find(const Digest& token, std::uint64_t keys_version);
  void add(const Digest& token, std::uint64_t keys_version, std::shared_ptr<const Identity> identity);

 private:
  struct Entry {
    std::uint64_t keys_version = 0;
    std::shared_ptr<const Identity> identity;  // shared with the requests in flight
  };
  void add_to_young(const Digest& token, Entry entry);

  const std::size_t generation_size_;
  std::mutex mutex_;  // guards both generations
  std::map<Digest, Entry> young_, old_;
};

}  // namespace queen::auth
