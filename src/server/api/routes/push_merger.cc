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
#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "api/routes/push.h"
#include "base/async/wake_batch.h"
#include "base/invariant.h"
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
    constexpr std::size_t kUsualPushes = 6;  // and few enough for the allocator's thread cache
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

void store_each_alone(PushGroup& group) {
  for (MergedPush& push : group.pushes) {
    if (push.request->responder.sent()) continue;  // its deadline has passed

    PushBody body{.items = {}, .arena = std::move(push.arena), .counts_only = push.counts_only};
    for (const broker::PushItem& item : group.items_of(push)) body.items.push_back(item);
    store_alone(push.request, std::move(body));
  }
}

Task<void> store_together(std::shared_ptr<PushGroup> group) {
  Request& first = group->first();
  const broker::PayloadEncryptor encryptor = first.context->encryptor_for(first.tenant);
  auto encoded =
      broker::encode_push(group->items, first.context->encode_options(encryptor, first.producer()));
  INVARIANT(encoded.command.batches.size() == group->pushes.size(), "{} batches for {} pushes",
            encoded.command.batches.size(), group->pushes.size());

  auto deadline = first.context->deadlines.add(first.timeout_at_us(), [group] {
    for (const MergedPush& push : group->pushes)
      push.request->responder.send(
          push.request->route.render_error({ErrorCode::timeout, std::string(kWriteTimeout)}));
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

// The groups of this thread that wait for the end of its WakeBatch, oldest first.
std::vector<PushGroup>& open_groups() {
  thread_local std::vector<PushGroup> groups;
  return groups;
}

void store_open_groups() {
  for (PushGroup& group : std::exchange(open_groups(), {})) {
    if (group.pushes.size() == 1)
      store_each_alone(group);
    else
      start(store_together(std::make_shared<PushGroup>(std::move(group))));
  }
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
  std::vector<PushGroup>& groups = open_groups();
  const bool is_first = groups.empty();
  const std::uint64_t destination = destination_of(body.items[0]);
  if (is_first || !groups.back().takes(*request, destination)) groups.emplace_back();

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
