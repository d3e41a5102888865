#include "broker/change_feed.h"

#include <algorithm>
#include <utility>

#include "machine/apply/apply.h"
#include "machine/model/system_namespaces.h"

namespace queen::broker {

ChangeFeed::Changes ChangeFeed::take() {
  const std::int64_t through_us = *applied_us_;
  const MutexLock lock(mutex_);
  changes_.through_us = through_us;
  return std::exchange(changes_, {});
}

void ChangeFeed::add(std::set<std::string> Changes::* names, const std::string& name) {
  MutexLock lock(mutex_);
  const bool is_first = changes_.queues.empty() && changes_.keys.empty();
  (changes_.*names).insert(name);
  lock.unlock();
  if (is_first) on_change_();
}

std::shared_ptr<ChangeFeed> ChangeFeeds::open(const std::string& tenant, std::function<void()> on_change) {
  auto feed = std::make_shared<ChangeFeed>(std::move(on_change));
  feed->applied_us_ = applied_us_;

  const MutexLock lock(mutex_);
  std::erase_if(by_tenant_, [](const auto& entry) { return entry.second.expired(); });
  by_tenant_.emplace(tenant, feed);
  return feed;
}

void ChangeFeeds::add_name(const std::string& tenant, std::set<std::string> ChangeFeed::Changes::* names,
                           const std::string& name) {
  for (auto [at, end] = by_tenant_.equal_range(tenant); at != end; ++at)
    if (const auto feed = at->second.lock()) feed->add(names, name);
}

void ChangeFeeds::add(const machine::Entry& entry, const machine::Applied& applied) {
  const auto is_followed = [](const auto* effect) {
    return effect != nullptr &&
           (effect->ns == machine::kSinkNamespace || effect->ns == machine::kConnectorsNamespace);
  };
  const MutexLock lock(mutex_);
  if (by_tenant_.empty()) return;

  for (const auto& [tenant, queue] : applied.queues) add_name(tenant, &ChangeFeed::Changes::queues, queue);
  for (const machine::Effect& effect : entry.effects) {
    if (const auto* put = std::get_if<machine::KvPut>(&effect); is_followed(put) && !put->row.expires_at)
      add_name(put->tenant, &ChangeFeed::Changes::keys, put->key);
    if (const auto* removal = std::get_if<machine::KvDelete>(&effect); is_followed(removal))
      add_name(removal->tenant, &ChangeFeed::Changes::keys, removal->key);
  }

  *applied_us_ = std::max(applied_us_->load(), entry.now_us);
}

}  // namespace queen::broker
