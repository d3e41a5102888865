#include "mirror/run/log_reader.h"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <utility>

#include "sink_runtime/bucket/bucket_calls.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kMemoryPollUs = 100'000;

// Returns why a fetch has not explained the first of the gaps for which it was made, or an empty string.
std::string unexplained_gap(const FetchRequest& request, const FetchedEntry& entry) {
  if (entry.outcome != Fetched::ok) return entry.why_unreadable;
  if (!entry.records.empty() || request.offset >= entry.high_watermark) return "";
  return fmt::format("the log lacks partition {} from offset {} on", request.partition, request.offset);
}

}  // namespace

Task<JobResult<void>> LogReader::discover(WindowEngine& engine, ChangedRequest request) {
  if (context_.interrupt.any() && !engine.deleted()) {
    engine.on_discovery_failed();
    co_return {};
  }
  auto page = co_await tombstones_.read_page(std::move(request));

  if (page) {
    const Discovered outcome = page->outcome;
    last_safe_time_ = page->safe_time;
    engine.on_discovered(*std::move(page));
    if (outcome == Discovered::ok) {
      context_.set_absent(false);
      status_.update_safe_time(last_safe_time_);
    }
    if (outcome != Discovered::bad_cursor) co_return {};
    context_.record_error("discovery_failed", fmt::format("discovery: {}", kBadCursorText));
  } else {
    engine.on_discovery_failed();
    context_.record_error("discovery_failed", format_error("discovery", page.error()));
  }

  Backoff backoff;
  co_await context_.interrupt.pause(backoff.next_us(context_.sink.random, std::nullopt));
  co_return {};
}

// Waits for a permit to read the log, and for room in the memory budget. The budget is checked after the
// permit is acquired, because earlier readers may have used it up.
Task<AsyncSemaphore::Permit> LogReader::acquire_read_permit() {
  SinkNode& node = context_.sink.shared;
  while (true) {
    {
      AsyncSemaphore::Permit permit = co_await node.reads.acquire();
      if (node.memory.may_read(context_.memory_key) || interrupted(context_, lease_)) co_return permit;
    }
    co_await context_.interrupt.pause(kMemoryPollUs);
  }
}

Task<JobResult<void>> LogReader::read(WindowEngine& engine, ReadRequest request) {
  CallOutcome<ReadResponse> response;
  {
    const AsyncSemaphore::Permit permit = co_await acquire_read_permit();
    if (interrupted(context_, lease_)) {
      engine.on_read_failed();
      co_return {};
    }

    response = co_await context_.sink.calls.read(context_.queue, std::move(request));
    context_.sink.shared.metrics.count_fetch(context_.sink.tenant, context_.queue, response.has_value());
    if (response) {
      // The next reader checks the memory budget as soon as it gets the permit.
      engine.on_read(*std::move(response));
      context_.report_memory(engine.buffered_weight());
      co_return {};
    }
  }

  engine.on_read_failed();
  co_return co_await after_failed_read(std::move(response.error()));
}

Task<JobResult<void>> LogReader::fetch_gaps(WindowEngine& engine, std::vector<FetchRequest> requests) {
  const FetchRequest first = requests.front();
  CallOutcome<FetchResponse> response;
  {
    const AsyncSemaphore::Permit permit = co_await context_.sink.shared.reads.acquire();
    response = co_await context_.sink.calls.fetch(context_.queue, std::move(requests));
  }
  context_.sink.shared.metrics.count_fetch(context_.sink.tenant, context_.queue, response.has_value());
  if (!response) {
    engine.on_read_failed();
    co_return co_await after_failed_read(std::move(response.error()));
  }

  engine.on_fetched(*response);
  if (const std::string why = unexplained_gap(first, response->entries.front()); !why.empty())
    context_.record_error("fetch_failed", "fetch: " + why);
  co_return {};
}

// Reports the error and backs off. If this node lacks an encryption key, it stops working on the queue
// instead, which releases the queue to the nodes that have the key.
Task<JobResult<void>> LogReader::after_failed_read(CallError error) {
  const std::string message = format_error("fetch", error);
  context_.record_error("fetch_failed", message);
  if (error.failure == CallFailure::key_missing) co_return RunStop{QueueState::failed, message};

  Backoff backoff;
  co_await context_.interrupt.pause(backoff.next_us(context_.sink.random, std::nullopt));
  co_return {};
}

}  // namespace queen::sink
