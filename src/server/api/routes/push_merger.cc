// Stores the small pushes that one turn of an HTTP worker has read as one command. They share its encoding,
// coroutines, deadline and admission, one hand-over to the planner and one back.
//
// Why each push stays its own:
//
// - Grants, quotas and input were checked for each request before it came here.
// - The command has one batch of each push, and no two for the same partition. The planner treats each batch
//   by itself, and reports an outcome for each.
// - If the command is refused for what may be the fault of one batch, it has changed nothing. Each push is
//   then stored alone, so only that one fails.
// - All that a command takes from its sender is the same for the pushes of a group; see PushGroup::takes().
// - The command is submitted when the thread's WakeBatch ends. The planner would not have been woken earlier.
//
// A single node syncs one small entry at a time. If the pushes that arrive during a sync were planned as soon
// as it ends, clients would settle into two halves with a sync each. So such pushes stay with the command in
// flight until its responses have been sent, and leave with whatever the worker has read by then. They wait
// only for an earlier command of their own tenant, and no longer than its deadline.
#include <algorithm>
#include <boost/scope/scope_exit.hpp>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "api/routes/push.h"
#include "base/async/wake_batch.h"
#include "base/invariant.h"
#include "base/mutex.h"
#include "base/table_hash.h"
#include "machine/model/numbered_topic.h"

namespace queen::api::push_routes {
namespace {

constexpr std::size_t kMergedPushesMax = 64;
constexpr std::uint64_t kMergeableBytesMax = 16 << 10;

// Equal for the same partition. A collision only keeps two pushes apart.
std::uint64_t destination_of(const broker::PushItem& item) {
  using machine::NumberedTopic;
  return table_hash(item.queue,
                    item.partition == NumberedTopic::kUnnamed ? NumberedTopic::kFirst : item.partition);
}

// A command records the subject of its sender, and may depend on its grants.
bool have_one_sender(const Request& a, const Request& b) {
  const http::Principal *first = a.http.principal.get(), *second = b.http.principal.get();
  if (first == second) return true;
  return first != nullptr && second != nullptr && first->subject == second->subject && !a.restricted() &&
         !b.restricted();
}

struct MergedPush {
  std::shared_ptr<Request> request;
  std::uint64_t destination = 0;
  std::size_t first_item = 0, items = 0;  // in those of its group
  bool counts_only = false;
  StringArena arena;
};

// Pushes that go into one command. Once that is submitted, its deadline reads `pushes` on another thread.
struct PushGroup {
  std::vector<MergedPush> pushes;
  std::vector<broker::PushItem> items;

  PushGroup() {
    constexpr std::size_t kUsualPushes = 6;  // few enough for the allocator's thread cache
    pushes.reserve(kUsualPushes);
    items.reserve(kUsualPushes);
  }

  Request& first() const { return *pushes.front().request; }
  auto items_of(const MergedPush& push) const {
    return std::span(items).subspan(push.first_item, push.items);
  }

  bool takes(const Request& request, std::uint64_t destination) const {
    return pushes.size() < kMergedPushesMax && request.context == first().context &&
           request.tenant == first().tenant && have_one_sender(request, first()) &&
           !std::ranges::contains(pushes, destination, &MergedPush::destination);
  }
};

// A merged command that has been submitted, and the group that waits behind it. Thread-safe.
class Flight {
 public:
  explicit Flight(const Request& first) : context_(first.context.get()), tenant_(first.tenant) {}

  // Takes the group, unless it should not wait.
  bool hold(PushGroup& group) {
    const Request& first = group.first();
    const MutexLock lock(mutex_);
    if (has_ended_ || first.context.get() != context_ || first.tenant != tenant_) return false;
    INVARIANT(!held_, "a second group would overtake the first");
    held_ = std::move(group);
    return true;
  }

  void end() {
    const MutexLock lock(mutex_);
    has_ended_ = true;
  }

  std::optional<PushGroup> take_held() {
    const MutexLock lock(mutex_);
    return std::exchange(held_, std::nullopt);
  }

 private:
  const Context* const context_;  // only compared
  const std::string tenant_;
  Mutex mutex_;
  bool has_ended_ GUARDED_BY(mutex_) = false;
  std::optional<PushGroup> held_ GUARDED_BY(mutex_);
};

// What one thread has not submitted yet.
struct Unsubmitted {
  std::vector<PushGroup> groups;   // that wait for the end of its WakeBatch, oldest first
  std::shared_ptr<Flight> flight;  // of its newest merged command; may be null
};

Unsubmitted& of_this_thread() {
  thread_local Unsubmitted unsubmitted;
  return unsubmitted;
}

void submit(PushGroup group);

void submit_held(Flight& flight) {
  if (auto held = flight.take_held()) submit(*std::move(held));
}

void store_each_alone(PushGroup& group) {
  for (MergedPush& push : group.pushes) {
    if (push.request->responder.sent()) continue;  // its deadline has passed

    PushBody body{.items = {}, .arena = std::move(push.arena), .counts_only = push.counts_only};
    for (const broker::PushItem& item : group.items_of(push)) body.items.push_back(item);
    store_alone(push.request, std::move(body));
  }
}

Task<void> store_together(std::shared_ptr<PushGroup> group, std::shared_ptr<Flight> flight) {
  Request& first = group->first();
  const broker::PayloadEncryptor encryptor = first.context->encryptor_for(first.tenant);
  auto encoded =
      broker::encode_push(group->items, first.context->encode_options(encryptor, first.producer()));
  INVARIANT(encoded.command.batches.size() == group->pushes.size(), "{} batches for {} pushes",
            encoded.command.batches.size(), group->pushes.size());

  auto deadline = first.context->deadlines.add(first.timeout_at_us(), [group, flight] {
    for (const MergedPush& push : group->pushes)
      push.request->responder.send(
          push.request->route.render_error({ErrorCode::timeout, std::string(kWriteTimeout)}));
    flight->end();
    submit_held(*flight);
  });
  const auto merged = co_await first.broker().writes().push_merged(first.command(std::move(encoded.command)));
  co_await resume_on(first.responder);
  deadline.reset();
  if (merged && merged->must_separate) co_return store_each_alone(*group);

  for (std::size_t batch = 0; batch < group->pushes.size(); ++batch) {
    const MergedPush& push = group->pushes[batch];
    const binding::Finish finish{push.request};
    if (!merged || merged->failures.contains(batch)) {
      finish(merged ? merged->failures.at(batch) : merged.error());
      continue;
    }

    const std::span places(encoded.places.data() + push.first_item, push.items);
    finish(render_push(*push.request, {group->items_of(push), places, merged->response}, push.counts_only));
  }
}

Task<void> store_and_release(std::shared_ptr<PushGroup> group, std::shared_ptr<Flight> flight) {
  // If this chain is destroyed, as at a shutdown, the held pushes are dropped like its own.
  const boost::scope::scope_exit drop_held([&flight] {
    flight->end();
    flight->take_held();
  });
  co_await store_together(group, flight);
  flight->end();

  // A worker empties its mailbox twice in a turn, so the second hop ends after its next sends and reads.
  co_await resume_on(group->first().responder);
  co_await resume_on(group->first().responder);
  submit_held(*flight);
}

void submit(PushGroup group) {
  if (group.pushes.size() == 1) return store_each_alone(group);

  auto flight = std::make_shared<Flight>(group.first());
  // In a cluster several entries are in flight, and the wait would last a round trip.
  of_this_thread().flight = group.first().broker().cluster() == nullptr ? flight : nullptr;
  start(store_and_release(std::make_shared<PushGroup>(std::move(group)), std::move(flight)));
}

void store_open_groups() {
  Unsubmitted& own = of_this_thread();
  std::vector<PushGroup> groups = std::exchange(own.groups, {});
  const bool has_room = groups.size() == 1 && groups.front().pushes.size() < kMergedPushesMax;
  if (has_room && own.flight && own.flight->hold(groups.front())) return;

  for (PushGroup& group : groups) submit(std::move(group));
}

}  // namespace

bool is_mergeable(const Request& request, const PushBody& body) {
  const auto is_like_first = [&first = body.items[0]](const broker::PushItem& item) {
    return item.partition == first.partition && item.queue == first.queue;
  };
  return request.size.input_bytes <= kMergeableBytesMax && std::ranges::all_of(body.items, is_like_first);
}

// Only the newest group is tried, so the commands keep the order in which the pushes arrived.
void store_merged(std::shared_ptr<Request> request, PushBody&& body) {
  auto& [groups, flight] = of_this_thread();
  const bool is_first = groups.empty();
  if (auto held = is_first && flight ? flight->take_held() : std::nullopt) groups.push_back(*std::move(held));

  const std::uint64_t destination = destination_of(body.items[0]);
  if (groups.empty() || !groups.back().takes(*request, destination)) groups.emplace_back();

  request->deadline_us();  // starts it, in case the push is later stored alone
  PushGroup& group = groups.back();
  group.pushes.push_back({.request = std::move(request),
                          .destination = destination,
                          .first_item = group.items.size(),
                          .items = body.items.size(),
                          .counts_only = body.counts_only,
                          .arena = std::move(body.arena)});
  group.items.insert(group.items.end(), body.items.begin(), body.items.end());
  if (is_first) WakeBatch::add(store_open_groups);
}

}  // namespace queen::api::push_routes
