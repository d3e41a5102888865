#include "proxy/gateway/workspace_limiter.h"

namespace queen::proxy {
namespace {

std::int64_t burst_of(std::int64_t per_second, Limit burst) {
  return std::max<std::int64_t>(burst.value_or(2 * std::min(per_second, INT64_MAX / 2)), 1);
}

// Returns the seconds until a retry if the bucket lacks the tokens.
std::optional<std::int64_t> take_tokens(broker::TokenBucket& bucket, std::int64_t now_us, std::int64_t count,
                                        Limit per_second, Limit burst) {
  constexpr std::int64_t kRetryAfterSecondsMax = 60;
  if (!per_second || count == 0) return std::nullopt;
  if (*per_second <= 0) return kRetryAfterSecondsMax;
  const auto wait_s = bucket.take(now_us, count, *per_second, burst_of(*per_second, burst));
  return wait_s ? std::optional(std::min(*wait_s, kRetryAfterSecondsMax)) : std::nullopt;
}

}  // namespace

broker::NameDetail name_detail_for(const Limits& limits) {
  if (limits.max_partitions_per_queue) return broker::NameDetail::partitions;
  return limits.max_queues ? broker::NameDetail::queues : broker::NameDetail::none;
}

broker::PartitionsByQueue NameRegistry::missing(Destinations destinations, const Limits& limits) const {
  broker::PartitionsByQueue out;
  if (name_detail_for(limits) == broker::NameDetail::none) return out;
  for (const auto& [queue, partition] : destinations) {
    const auto known = names_.find(queue);
    const bool counted = limits.max_partitions_per_queue && !partition.empty();
    if (known != names_.end() && (!counted || known->second.contains(partition))) continue;
    auto& partitions = out[std::string(queue)];
    if (counted) partitions.emplace(partition);
  }
  return out;
}

std::optional<Violation> NameRegistry::check(Destinations destinations, const Limits& limits) const {
  std::int64_t queues = std::ssize(names_);
  for (const auto& [queue, added] : missing(destinations, limits)) {
    const auto known = names_.find(queue);
    const bool is_new = known == names_.end();
    if (is_new && limits.max_queues && ++queues > *limits.max_queues)
      return Violation{LimitKind::queues, *limits.max_queues,
                       "use an existing queue, or delete one and retry shortly"};
    const std::int64_t partitions = std::ssize(added) + (is_new ? 0 : std::ssize(known->second));
    if (!added.empty() && partitions > *limits.max_partitions_per_queue)
      return Violation{LimitKind::partitions, *limits.max_partitions_per_queue, "use an existing partition"};
  }
  return std::nullopt;
}

void NameRegistry::add(Destinations destinations, const Limits& limits, std::int64_t now_us) {
  for (auto& [queue, added] : missing(destinations, limits)) {
    unconfirmed_[{queue, ""}] = now_us;
    for (const std::string& partition : added) unconfirmed_[{queue, partition}] = now_us;
    names_[queue].merge(added);
  }
}

void NameRegistry::release(const std::string& queue) {
  std::erase_if(unconfirmed_, [&queue](const auto& entry) { return entry.first.first == queue; });
}

broker::PartitionsByQueue NameRegistry::set_measured(broker::PartitionsByQueue measured,
                                                     std::int64_t now_us) {
  broker::PartitionsByQueue replaced = std::exchange(names_, std::move(measured));
  std::erase_if(unconfirmed_, [&](const auto& entry) {
    const auto& [queue, partition] = entry.first;
    const auto known = names_.find(queue);
    const bool confirmed = known != names_.end() && (partition.empty() || known->second.contains(partition));
    return confirmed || now_us - entry.second > kUnconfirmedUs;
  });
  for (const auto& [name, admitted_us] : unconfirmed_) {
    auto& partitions = names_[name.first];
    if (!name.second.empty()) partitions.insert(name.second);
  }
  return replaced;
}

std::optional<Violation> check_sizes(const request::RequestSummary& request, const Limits& limits,
                                     std::int64_t batch_items_max) {
  if (const auto max = limits.max_batch_items.value_or(batch_items_max);
      request.messages + request.rows > max)
    return Violation{LimitKind::batch_items, max, "split the request"};
  if (const Limit max = limits.max_payload_bytes; max && request.payload_bytes_max > *max)
    return Violation{LimitKind::payload_bytes, *max, "send a smaller payload"};
  if (const Limit max = limits.max_retention_seconds; max && request.retention_seconds > *max)
    return Violation{LimitKind::retention, *max, "lower retentionSeconds and completedRetentionSeconds"};
  return std::nullopt;
}

std::optional<Violation> WorkspaceLimiter::take_request(const Limits& limits, std::int64_t now_us) {
  const MutexLock lock(mutex_);
  const auto wait_s = take_tokens(requests_, now_us, 1, limits.max_req_per_sec, limits.req_burst);
  if (!wait_s) return std::nullopt;
  return Violation{LimitKind::request_rate, *limits.max_req_per_sec, "retry later", *wait_s};
}

std::optional<Violation> WorkspaceLimiter::admit(const request::RequestSummary& request, const Limits& limits,
                                                 std::int64_t now_us) {
  const MutexLock lock(mutex_);
  const bool has_new_names = !names_.missing(request.destinations, limits).empty();
  std::optional<Violation> violation =
      has_new_names ? names_.check(request.destinations, limits) : std::nullopt;
  const bool names_fit = !violation;
  if (names_fit) {
    if (const auto wait_s =
            take_tokens(messages_, now_us, request.messages, limits.max_msgs_per_sec, limits.msgs_burst))
      violation = Violation{LimitKind::message_rate, *limits.max_msgs_per_sec, "retry later", *wait_s};
  }
  if (violation && mode_ == Mode::enforce) return violation;
  if (has_new_names && names_fit) names_.add(request.destinations, limits, now_us);
  admitted_bytes_ += request.stored_bytes;
  return violation;
}

void WorkspaceLimiter::charge_delivered(std::int64_t messages, const Limits& limits, std::int64_t now_us) {
  if (messages == 0 || !limits.max_msgs_per_sec) return;
  const std::int64_t per_second = *limits.max_msgs_per_sec;
  const MutexLock lock(mutex_);
  messages_.charge(now_us, messages, per_second, burst_of(per_second, limits.msgs_burst));
}

void WorkspaceLimiter::queue_deleted(const std::string& queue) {
  const MutexLock lock(mutex_);
  names_.release(queue);
}

bool WorkspaceLimiter::is_measured(const Limits& limits) const {
  const MutexLock lock(mutex_);
  return measured_detail_ && *measured_detail_ >= name_detail_for(limits);
}

void WorkspaceLimiter::forget_measurement() {
  NameRegistry forgotten;  // is freed without the mutex
  const MutexLock lock(mutex_);
  std::swap(names_, forgotten);
  measured_detail_.reset();
  measured_bytes_ = admitted_bytes_ = 0;
  measured_over_storage_ = false;
}

void WorkspaceLimiter::measure(const Limits& limits, std::int64_t now_us,
                               const std::function<broker::TenantFootprint()>& scan) {
  const MutexLock measuring(measure_mutex_);
  MutexLock lock(mutex_);
  const std::int64_t admitted_before = admitted_bytes_;
  lock.unlock();
  broker::TenantFootprint footprint = scan();
  lock.lock();
  const broker::PartitionsByQueue replaced = names_.set_measured(std::move(footprint.names), now_us);
  measured_detail_ = name_detail_for(limits);
  measured_bytes_ = footprint.bytes;
  admitted_bytes_ -= admitted_before;
  const Limit max = limits.max_retained_bytes;
  measured_over_storage_ = max && (measured_bytes_ > *max || stays_over_storage(*max));
  lock.unlock();  // requests must not wait while millions of names are freed
}

std::optional<std::int64_t> WorkspaceLimiter::retained_bytes() const {
  const MutexLock lock(mutex_);
  return measured_detail_ ? std::optional(measured_bytes_ + admitted_bytes_) : std::nullopt;
}

bool WorkspaceLimiter::is_over_storage(const Limits& limits) const {
  const Limit max = limits.max_retained_bytes;
  if (!max) return false;
  const MutexLock lock(mutex_);
  return measured_bytes_ + admitted_bytes_ > *max || stays_over_storage(*max);
}

bool WorkspaceLimiter::stays_over_storage(std::int64_t bytes_max) const {
  return measured_over_storage_ && measured_bytes_ > bytes_max - bytes_max / 10;
}

}  // namespace queen::proxy
