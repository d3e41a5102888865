#include "s3/detail/put_groups.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::s3 {
namespace {

// Bounds the time for which a group holds up the removal of objects.
constexpr std::size_t kGroupPutsMax = 128;
// No key starts with a dot, so only the cancellation of the whole store matches this.
constexpr const char* kSubject = ".";

}  // namespace

void PutGroups::add(GroupedPut put, ObjectStore::Done<PutDone> done) {
  MutexLock lock(mutex_);
  waiting_.push_back({std::move(put), std::move(done)});
  if (std::exchange(has_call_, true)) return;

  lock.unlock();
  submit();
}

void PutGroups::cancel_keys(const std::vector<std::string>& prefixes) {
  const auto matches = [&](const std::string& key) {
    return std::ranges::any_of(prefixes, [&](const std::string& prefix) { return key.starts_with(prefix); });
  };

  std::list<Waiting> rejected;
  MutexLock lock(mutex_);
  for (auto next = waiting_.begin(); next != waiting_.end();)
    if (const auto one = next++; matches(one->put.key)) rejected.splice(rejected.end(), waiting_, one);
  lock.unlock();

  for (Waiting& one : rejected) {
    one.put.body.reset();
    one.done({std::nullopt, cancelled_error()});
  }
}

void PutGroups::submit() {
  calls_.submit<PutDone>(
      kSubject, [this](const Outcome<PutDone>& outcome) { after_call(!outcome.ok()); },
      [this](const std::stop_token& stop) -> CallResult<PutDone> {
        write_until_idle(stop);
        return PutDone();
      });
}

void PutGroups::write_until_idle(const std::stop_token& stop) {
  while (!stop.stop_requested()) {
    std::list<Waiting> group;
    MutexLock lock(mutex_);
    while (!waiting_.empty() && group.size() < kGroupPutsMax)
      group.splice(group.end(), waiting_, waiting_.begin());
    lock.unlock();

    if (group.empty()) return;
    write(std::move(group));
  }
}

void PutGroups::write(std::list<Waiting> group) {
  std::vector<GroupedPut> puts;
  puts.reserve(group.size());
  for (Waiting& one : group) puts.push_back(std::move(one.put));

  std::vector<CallResult<PutDone>> results = write_(puts);
  INVARIANT(results.size() == group.size(), "a put has no result");
  puts.clear();  // frees the bodies before `done`

  auto result = results.begin();
  for (Waiting& one : group) {
    one.done(*result ? Outcome<PutDone>{**result, std::nullopt}
                     : Outcome<PutDone>{std::nullopt, std::move(*result).error()});
    ++result;
  }
}

void PutGroups::after_call(bool is_cancelled) {
  if (is_cancelled) cancel_keys({""});

  MutexLock lock(mutex_);
  has_call_ = !waiting_.empty();
  if (!has_call_) return;

  lock.unlock();
  submit();
}

}  // namespace queen::s3
