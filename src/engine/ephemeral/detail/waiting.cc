// Delivers messages to pops and manages parked (long-polling) pops.
#include <algorithm>

#include "ephemeral/detail/state.h"
#include "ephemeral/message_id.h"

namespace queen::ephemeral {

using detail::Delivered;
using detail::Waiter;
using detail::Waiters;

namespace {

constexpr std::int64_t kReservationWaitUs = 100'000;

// Visits the partitions that match the request in name order, until `visit` returns false. A request for any
// partition leaves out the empty ones.
template <class Visit>
void each_ring(detail::Queue& queue, const PopRequest& request, detail::Ring* only, const Visit& visit) {
  if (only != nullptr) {
    if (!request.partition || *request.partition == only->name()) visit(*only);
    return;
  }
  if (request.partition) {
    const auto at = queue.rings.find(*request.partition);
    if (at != queue.rings.end()) visit(*at->second);
    return;
  }

  // A visit may empty its ring.
  for (auto at = queue.filled_rings.begin(); at != queue.filled_rings.end();)
    if (!visit(*(at++)->second)) return;
}

using LineName = std::tuple<std::optional<std::string_view>, std::string_view>;  // finds a detail::LineKey

// Returns null if no pop of the group waits for `partition`, or, without one, for any partition.
Waiters* find_line(detail::Queue& queue, std::optional<std::string_view> partition, std::string_view group) {
  const auto line = queue.waiting.find(LineName(partition, group));
  return line == queue.waiting.end() ? nullptr : &line->second;
}

Waiter* oldest_of(Waiters* line) {
  return line == nullptr || line->empty() ? nullptr : &line->front();
}

// Postpones the timeout of a pop whose window is still open, if its request allows that.
bool extend_wait(detail::Queue& queue, Waiter& waiter, std::int64_t now_us) {
  PopRequest& request = waiter.request;
  if (waiter.window_until.value_or(now_us) <= now_us || request.window_limit_us.value_or(now_us) <= now_us)
    return false;
  queue.wakes.erase({*request.wait_until_us, waiter.ticket});
  request.wait_until_us = request.window_limit_us;
  queue.wakes.emplace(*request.wait_until_us, waiter.ticket);
  return true;
}

}  // namespace

std::uint64_t Engine::State::available(Queue& queue, const PopRequest& request, Ring* only) {
  std::uint64_t out = 0;
  each_ring(queue, request, only, [&](Ring& ring) {
    mutex.assume_held();
    out += ring.available(cursor_of(queue, ring, request.group));
    return out < request.batch;
  });
  return out;
}

std::vector<std::uint64_t> Engine::State::measure(Queue& queue, const PopRequest& request, Ring* only) {
  std::vector<std::uint64_t> totals;
  std::uint64_t bytes = 0;
  const auto has_room = [&] { return totals.size() < request.batch && bytes <= Batch::kBytesMax; };
  each_ring(queue, request, only, [&](Ring& ring) {
    mutex.assume_held();
    ring.peek(cursor_of(queue, ring, request.group), [&](std::string_view payload) {
      bytes += message_bytes(ring.name(), payload);
      if (totals.empty() || bytes <= Batch::kBytesMax) totals.push_back(bytes);
      return has_room();
    });
    return has_room();
  });
  return totals;
}

Batch Engine::State::take(Queue& queue, const PopRequest& request, std::int64_t now_us, Ring* only) {
  const std::vector<std::uint64_t> totals = measure(queue, request, only);
  if (totals.empty()) return {};
  const std::uint64_t bytes_max = std::max(request.reserved_bytes, Batch::kUnreservedBytesMax);
  const auto count = static_cast<std::size_t>(std::ranges::upper_bound(totals, bytes_max) - totals.begin());
  if (count == 0 || (count < totals.size() && request.reserved_bytes == 0)) return {{}, totals.back()};
  std::vector<Message> out;
  const std::int64_t until = request.commit ? 0 : now_us + queue.options.lease_seconds * 1'000'000;
  each_ring(queue, request, only, [&](Ring& ring) {
    mutex.assume_held();
    std::vector<Delivered> delivered;
    ring.take(cursor_of(queue, ring, request.group), count - out.size(), until, delivered);
    for (Delivered& one : delivered)
      out.push_back(
          {to_text({ring.epoch(), ring.name(), one.seq}), ring.name(), one.attempts, std::move(one.payload)});
    if (request.commit && !delivered.empty()) free_settled(queue, ring);
    return out.size() < count;
  });
  return {std::move(out)};
}

void Engine::State::park(Queue& queue, PopRequest request, PopDone done, std::uint64_t ticket) {
  Waiters& list = queue.waiting[{request.partition, request.group}];
  queue.wakes.emplace(*request.wait_until_us, ticket);
  list.push_back({ticket, std::move(request), std::move(done), std::nullopt});
  parked_pops[ticket] = {&queue, &list, std::prev(list.end())};
}

void Engine::State::unpark(const WaiterRef& ref) {
  const Waiter& waiter = *ref.at;
  Queue& queue = *ref.queue;
  queue.wakes.erase({*waiter.request.wait_until_us, waiter.ticket});
  if (waiter.window_until) queue.wakes.erase({*waiter.window_until, waiter.ticket});
  if (ref.list->size() == 1)
    queue.emptied.push_back(queue.waiting.find(LineName(waiter.request.partition, waiter.request.group)));

  const std::uint64_t ticket = waiter.ticket;
  ref.list->erase(ref.at);
  parked_pops.erase(ticket);
}

void Engine::State::complete(const WaiterRef& ref, Batch batch) {
  ref.queue->used_at = now();
  ready.emplace_back(
      [done = std::move(ref.at->done), batch = std::move(batch)]() mutable { done(std::move(batch)); });
  const WaiterRef copy = ref;  // `ref` may refer to the entry that unpark() erases
  unpark(copy);
}

// Removes the lines that have become empty. It must run before the next park().
void Engine::State::prune(Queue& queue) {
  for (const auto line : queue.emptied) queue.waiting.erase(line);
  queue.emptied.clear();
}

// Completes the pop if it can and returns whether it took messages. With a window, the pop waits until its
// batch size or window_count is reached, or until window_ms after a message first became available.
bool Engine::State::try_serve(Queue& queue, Waiter& waiter, Ring* changed, std::int64_t now_us) {
  const PopRequest& request = waiter.request;
  const std::int64_t window_us = queue.options.window_ms * 1000;
  if (window_us > 0) {
    const std::uint64_t available_count = available(queue, request, nullptr);
    if (available_count == 0) return false;
    std::uint64_t threshold = request.batch;
    if (queue.options.window_count > 0)
      threshold = std::min<std::uint64_t>(threshold, static_cast<std::uint64_t>(queue.options.window_count));
    if (available_count < threshold && !waiter.window_until) {
      waiter.window_until = now_us + window_us;
      queue.wakes.emplace(*waiter.window_until, waiter.ticket);
    }
    if (available_count < threshold && *waiter.window_until > now_us) return false;
    changed = nullptr;
  }
  Batch batch = take(queue, request, now_us, changed);
  if (batch.nothing_available()) return false;
  const bool taken = !batch.messages.empty();
  // The later waiters would all reserve memory for the same messages. They are passed over until this pop
  // comes back, or for a short time if it does not.
  if (!taken && !queue.serve_at) queue.serve_at = now_us + kReservationWaitUs;
  complete(parked_pops.at(waiter.ticket), std::move(batch));
  return taken;
}

void Engine::State::serve_lines(Queue& queue, Waiters* one, Waiters* other, Ring* changed,
                                std::int64_t now_us) {
  while (true) {
    Waiter* first = oldest_of(one);
    Waiter* second = oldest_of(other);
    if (first != nullptr && second != nullptr && second->ticket < first->ticket) std::swap(first, second);

    if (first != nullptr && try_serve(queue, *first, changed, now_us)) continue;
    if (second != nullptr && try_serve(queue, *second, changed, now_us)) continue;
    return;
  }
}

void Engine::State::serve_line(Queue& queue, Waiters& line, std::int64_t now_us) {
  if (line.empty()) return;
  const PopRequest& request = line.front().request;
  Waiters* unpinned = request.partition ? find_line(queue, std::nullopt, request.group) : nullptr;
  serve_lines(queue, &line, unpinned, nullptr, now_us);
}

void Engine::State::serve(Queue& queue, Ring* changed, std::int64_t now_us) {
  if (changed == nullptr) {
    for (auto& [key, line] : queue.waiting) serve_line(queue, line, now_us);
    return prune(queue);
  }

  // The groups with a pop that takes any partition.
  for (auto& [key, line] : queue.waiting) {
    const auto& [partition, group] = key;
    if (partition) break;
    serve_lines(queue, &line, find_line(queue, changed->name(), group), changed, now_us);
  }

  // The groups that wait only for this one.
  for (auto at = queue.waiting.lower_bound(LineName(changed->name(), "")); at != queue.waiting.end(); ++at) {
    const auto& [partition, group] = at->first;
    if (partition != changed->name()) break;
    if (find_line(queue, std::nullopt, group) == nullptr)
      serve_lines(queue, &at->second, nullptr, changed, now_us);
  }
  prune(queue);
}

void Engine::State::resume_group(Queue& queue, std::string_view group, std::int64_t now_us) {
  for (auto& [key, line] : queue.waiting)
    if (std::get<std::string>(key) == group) serve_line(queue, line, now_us);
  prune(queue);
}

// Handles expired pop timeouts and windows, and Queue::serve_at.
void Engine::State::wake(Queue& queue, std::int64_t now_us) {
  std::vector<Waiters*> shortened;
  while (!queue.wakes.empty() && queue.wakes.begin()->first <= now_us) {
    const std::uint64_t ticket = queue.wakes.begin()->second;
    const WaiterRef ref = parked_pops.at(ticket);
    Waiter& waiter = *ref.at;
    if (extend_wait(queue, waiter, now_us)) continue;
    // Only the first waiter in a list may take the buffered messages; the others time out empty.
    const bool first = ref.at == ref.list->begin();
    const bool timed_out = *waiter.request.wait_until_us <= now_us;
    Batch batch = first ? take(queue, waiter.request, now_us, nullptr) : Batch();
    // They went to another pop, so the next message starts a new window.
    if (!timed_out && batch.nothing_available()) {
      queue.wakes.erase(queue.wakes.begin());
      waiter.window_until.reset();
      continue;
    }
    complete(ref, std::move(batch));
    shortened.push_back(ref.list);
  }

  for (Waiters* line : shortened) serve_line(queue, *line, now_us);
  prune(queue);

  if (!queue.serve_at || *queue.serve_at > now_us) return;
  queue.serve_at.reset();
  serve(queue, nullptr, now_us);
}

}  // namespace queen::ephemeral
