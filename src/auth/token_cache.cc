#include "auth/token_cache.h"

#include <utility>

namespace queen::auth {

std::shared_ptr<const Identity> TokenCache::find(const Digest& token, std::uint64_t keys_version) {
  const std::lock_guard lock(mutex_);
  if (auto used_again = old_.extract(token)) add_to_young(token, std::move(used_again.mapped()));
  const auto found = young_.find(token);
  if (found == young_.end() || found->second.keys_version != keys_version) return nullptr;
  return found->second.identity;
}

void TokenCache::add(const Digest& token, std::uint64_t keys_version,
                     std::shared_ptr<const Identity> identity) {
  const std::lock_guard lock(mutex_);
  old_.erase(token);
  add_to_young(token, {keys_version, std::move(identity)});
}

void TokenCache::add_to_young(const Digest& token, Entry entry) {
  if (young_.size() >= generation_size_) old_ = std::exchange(young_, {});
  young_[token] = std::move(entry);
}

}  // namespace queen::auth
