#include "query/filter/match_scan.h"

#include <fmt/format.h>

#include <algorithm>

#include "store/typed/lookups.h"

namespace queen::query {
namespace {

using machine::ScanRequest;
using machine::ScanResult;

// What a message and a read count for in the bytes of a scan, so that small ones take no longer.
constexpr std::uint64_t kScannedMessageBytes = 64, kScanReadBytes = 1'024;
// The first read of a partition takes few messages, since they may all match. Each further one takes more.
constexpr std::uint64_t kFirstReadMessages = 16, kReadGrowth = 8;
// Other tenants get their turn after this many bytes.
constexpr std::uint64_t kScanTurnBytes = 128 << 10;

const store::GroupRow* group_to_scan(const store::TypedView& view, std::string_view name,
                                     const ScanRequest& request) {
  const auto partition = view.partition(request.pid);
  if (!partition || partition->last_offset < request.to ||
      request.from < store::first_readable(view, *partition))
    return nullptr;

  const store::Group* group = view.find_group(partition->queue, name);
  const bool has_filter = group != nullptr && group->row && group->row->filter_hash() == request.filter;
  return has_filter ? &*group->row : nullptr;
}

// The result for one request, as it grows.
struct GrowingResult {
  const ScanRequest& request;
  std::uint64_t wanted = 0, found = 0;
  ScanResult result{.pid = request.pid,
                    .from = request.from,
                    .matches = {.filter = request.filter, .first = request.from, .last = request.from - 1}};

  std::int64_t next() const { return result.matches.last + 1; }
  bool is_done() const {
    return next() > request.to || found >= wanted ||
           next() - result.matches.first == store::Matches::kOffsetsMax;
  }

  // Passes the offsets before `end`. Only those after a match take a bit.
  void pass_to(std::int64_t end) {
    if (found == 0) result.matches = {.filter = request.filter, .first = end, .last = end - 1};
    while (next() < end && !is_done()) result.matches.push_back(false);
  }
  void add(bool is_match) {
    if (!is_match) return pass_to(next() + 1);
    result.matches.push_back(true);
    ++found;
  }
};

class MatchScan {
 public:
  MatchScan(const Reader& reader, std::string_view group, ScanGoal goal, const Resume& resume)
      : reader_(reader), group_(group), left_(goal), resume_(resume) {}

  Task<Scans> run(std::span<const ScanRequest> requests) {
    if (resume_.post) co_await resume_on(resume_);

    Scans out;
    for (const ScanRequest& request : requests) {
      if (left_.messages == 0 || left_.partitions == 0 || is_spent()) break;
      ++out.visited;
      const std::optional<bool> place_matches = prepare(request);
      if (!place_matches) continue;

      GrowingResult scan{.request = request,
                         .wanted = std::min<std::uint64_t>(request.wanted, left_.messages)};
      const auto scanned = co_await in_loop(scan_partition(scan, *place_matches));
      left_.messages -= scan.found;
      left_.partitions -= scan.found > 0 ? 1 : 0;

      // A failure after some messages is met again, once the group has passed those.
      scan.result.unreadable = !scanned && scan.next() == request.from;
      if (scan.result.unreadable) out.failures.push_back({request.pid, scanned.error()});
      out.results.push_back(std::move(scan.result));
      if (!scanned && scanned.error().code == ErrorCode::lake_unavailable) break;  // it is slow to fail
    }
    co_return out;
  }

 private:
  bool is_spent() const { return bytes_ >= reader_.bounds().filter_scan_bytes; }

  // Sets `filter_`, and returns whether the queue and the partition match it. Returns nullopt if this node
  // cannot serve the request.
  std::optional<bool> prepare(const ScanRequest& request) {
    const auto view = reader_.store().read();
    const store::GroupRow* group = group_to_scan(view, group_, request);
    if (group == nullptr) return std::nullopt;

    if (!filter_ || filter_->json() != group->filter) filter_ = Filter::parse(group->filter);
    partition_ = view->partition_name(request.pid);
    const store::Queue& queue = *view->queue(view->partition(request.pid).value().queue);
    return !filter_ || filter_->matches_place(queue.name, partition_);
  }

  Task<RequestResult<void>> scan_partition(GrowingResult& scan, bool place_matches) {
    if (!filter_) co_return filter_.error();
    if (!place_matches) scan.pass_to(scan.request.to + 1);
    while (!filter_->reads_messages() && !scan.is_done()) scan.add(true);

    for (std::uint64_t count = std::max(scan.wanted, kFirstReadMessages); !scan.is_done();) {
      if (const auto read = co_await in_loop(read_next(scan, count)); !read) co_return read;
      if (is_spent()) break;
      count = std::min<std::uint64_t>(count * kReadGrowth, store::Matches::kOffsetsMax);
    }
    co_return RequestResult<void>();
  }

  // Tests up to `count` messages.
  Task<RequestResult<void>> read_next(GrowingResult& scan, std::uint64_t count) {
    if (resume_.post && bytes_ >= turn_ends_at_) {
      co_await resume_on(resume_);
      turn_ends_at_ = bytes_ + kScanTurnBytes;
    }

    std::optional<RequestError> key_error;
    std::optional<std::uint64_t> after_gap;
    const auto test = [&](const Message& message, Reader::Payload payload) {
      if (std::cmp_not_equal(message.offset, scan.next())) {
        after_gap = message.offset;
        return false;
      }

      const auto text = payload();
      if (!text) {
        key_error = text.error();
        return false;
      }
      bytes_ += kScannedMessageBytes + message.transaction_id.size() + text->size();
      scan.add(filter_->matches_message(message.transaction_id, MessageContent::of(*text)));
      return !scan.is_done() && !is_spent();
    };

    const auto from = static_cast<std::uint64_t>(scan.next());
    const std::uint64_t end = std::min(from + count, static_cast<std::uint64_t>(scan.request.to) + 1);
    bytes_ += kScanReadBytes;
    const auto scanned = co_await reader_.scan(scan.request.pid, {from, end, kScanTurnBytes}, resume_, test);
    if (!scanned) co_return scanned.error();
    if (key_error) co_return *std::move(key_error);
    if (scanned->unreadable > 0)
      co_return RequestError{
          ErrorCode::internal,
          fmt::format("the message at offset {} of partition {} cannot be read from the log, so "
                      "the filter cannot test it",
                      scan.next(), partition_)};

    // Any other offsets that were not visited have been removed.
    scan.pass_to(std::min(static_cast<std::int64_t>(after_gap.value_or(scanned->next)), scan.request.to + 1));
    co_return RequestResult<void>();
  }

  const Reader& reader_;
  const std::string_view group_;
  ScanGoal left_;
  const Resume& resume_;
  RequestResult<Filter> filter_ = RequestError{};
  std::string partition_;  // the name of the one that is being scanned
  std::uint64_t bytes_ = 0, turn_ends_at_ = kScanTurnBytes;
};

}  // namespace

bool can_scan(const store::TypedView& view, std::string_view group, const ScanRequest& request) {
  return group_to_scan(view, group, request) != nullptr;
}

Task<Scans> scan_for_matches(const Reader& reader, std::string_view group,
                             std::span<const ScanRequest> requests, ScanGoal goal, const Resume& resume) {
  MatchScan scan(reader, group, goal, resume);
  co_return co_await scan.run(requests);
}

}  // namespace queen::query
