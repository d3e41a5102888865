#include "auth/jwks.h"

#include <algorithm>
#include <utility>

namespace queen::auth {

Jwks::Jwks(Jobs& jobs, std::unique_ptr<Executor> executor, Fetch fetch, std::int64_t refresh_us, Logger log,
           std::string job_name)
    : executor_(std::move(executor)),
      fetch_(std::move(fetch)),
      refresh_us_(refresh_us),
      log_(std::move(log)) {
  jobs.add(std::move(job_name), Runs::on_every_node, *executor_, Pace::none, &Jwks::run, this);
}

std::shared_ptr<const KeySet> Jwks::current() const {
  const MutexLock lock(mutex_);
  return keys_;
}

void Jwks::refresh(UniqueFunction<void()> done) {
  MutexLock lock(mutex_);
  if (stopped_ || executor_->clock().mono_us() < next_on_demand_us_ || waiters_.size() >= kWaitersMax) {
    lock.unlock();
    return done();
  }
  waiters_.push_back(std::move(done));
  if (waiters_.size() > 1) return;
  executor_->post([this] {
    ignore(fetch_now(), "logged; the waiters go on with the current set");
    release_waiters();
  });
}

void Jwks::stop() {
  {
    const MutexLock lock(mutex_);
    if (stopped_.exchange(true)) return;
  }
  executor_->stop();
  release_waiters();
}

Task<void> Jwks::run(Job& job) {
  while (true) {
    const Status fetched = fetch_now();
    if (!fetched) job.fail(fetched.error().what);
    const std::int64_t rest_us = fetched ? refresh_us_ : std::min(refresh_us_, kRetryUs);
    co_await job.rest(rest_us);
  }
}

// A fetch that stop() cancels is not an error.
Status Jwks::fetch_now() {
  if (stopped_) return {};
  const Result<std::string> document = fetch_(stopped_);
  if (stopped_) return {};
  Status installed = document ? install(*document) : Status(document.error());
  unavailable_ = !installed;
  if (installed) ++fetches_;
  if (!installed) log_.warn("jwks_fetch_failed", {{"reason", installed.error().what}});
  return installed;
}

// An unchanged document keeps its version, so that a fetch does not invalidate the verified tokens.
Status Jwks::install(const std::string& document) {
  if (document == document_) return {};
  auto keys = parse_key_set(document);
  if (!keys) return std::move(keys).error();
  document_ = document;
  const std::size_t count = keys->size();
  auto next = std::make_shared<const KeySet>(KeySet{current()->version + 1, *std::move(keys)});
  {
    const MutexLock lock(mutex_);
    keys_ = std::move(next);
  }
  if (count > 0) {
    log_.info("jwks_loaded", {{"keys", count}});
  } else {
    log_.warn("jwks_empty", {{"reason", "the set has no RSA or Ed25519 signature key"}});
  }
  return {};
}

void Jwks::release_waiters() {
  MutexLock lock(mutex_);
  next_on_demand_us_ = executor_->clock().mono_us() + kOnDemandIntervalUs;
  auto waiters = std::exchange(waiters_, {});
  lock.unlock();
  for (auto& done : waiters) done();
}

}  // namespace queen::auth
