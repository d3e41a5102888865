#include "query/browse/dead_letter_selection.h"

#include <algorithm>
#include <tuple>

#include "query/browse/dead_letter_scan.h"
#include "query/store_scan.h"
#include "store/row_indexes.h"

namespace queen::query {
namespace {

using Failures = store::KeyCodec<store::FailureKey>;

// Keeps the newest dead letters of those that are added, in at most twice the memory that they need.
class NewestFailures {
 public:
  explicit NewestFailures(std::size_t count) : count_(count) {}

  void add(store::FailureKey failure) {
    kept_.push_back(std::move(failure));
    if (kept_.size() / 2 > count_) trim();
  }

  std::vector<Bytes> keys_after(std::size_t skipped) && {
    trim();
    const auto page = std::span(kept_).subspan(std::min(skipped, kept_.size()));
    std::ranges::nth_element(kept_, kept_.end() - std::ssize(page), {}, kRank);
    std::ranges::sort(page, {}, kRank);

    std::vector<Bytes> keys;
    for (const store::FailureKey& one : page)
      keys.push_back(store::kDlq.key(one.tenant, one.queue, one.dlq_id));
    return keys;
  }

 private:
  static constexpr auto kRank = [](const store::FailureKey& one) {
    return std::tie(one.inverted_time, one.inverted_pid, one.inverted_offset, one.dlq_id, one.queue);
  };

  void trim() {
    if (kept_.size() <= count_) return;
    std::ranges::nth_element(kept_, kept_.begin() + static_cast<std::ptrdiff_t>(count_), {}, kRank);
    kept_.resize(count_);
  }

  const std::size_t count_;
  std::vector<store::FailureKey> kept_;
};

DeadLetterSelection select_by_rows(const store::SharedStore& rows, const std::string& tenant,
                                   const DeadLetterFilter& filter, const PageRange& range) {
  DeadLetterSelection selection;
  NewestFailures newest(range.offset + range.limit);
  const auto visit = [&](const store::View& view,
                         const store::Stored<store::DlqKey, store::DeadLetterRow>& stored) {
    const auto head = stored.row<store::DeadLetterHead>();
    if (!filter.matches(view, head, stored.value)) return;

    store::DlqKey key = stored.key();
    const auto partition =
        view.partition(head.pid) ? std::optional(view.partition_name(head.pid)) : std::nullopt;
    if (!range.visible({.queue = key.queue, .partition = partition, .group = head.group})) return;
    ++selection.total;
    newest.add(store::FailureKey::of(std::move(key), head));
  };

  DeadLetterScan{.rows = rows, .tenant = tenant, .queue = filter.queue, .partition = filter.partition}.run(
      visit);
  selection.keys = std::move(newest).keys_after(range.offset);
  return selection;
}

// The keys in the index of one group's dead letters in the filter's times.
struct GroupFailures {
  Bytes from, end;
  std::size_t count = 0;
};

std::vector<GroupFailures> groups_with_failures(const store::SharedStore& rows, const std::string& tenant,
                                                const DeadLetterFilter& filter) {
  const Bytes prefix = filter.queue ? Failures::prefix(tenant, *filter.queue) : Failures::prefix(tenant);
  std::vector<GroupFailures> groups;
  for (Bytes next = prefix;;) {
    const auto view = rows.read();
    std::optional<store::FailureKey> first;
    view->indexes().failures.scan(prefix, next, 0, [&first](BytesView key) {
      first = Failures::parse(key);
      return false;
    });
    if (!first) return groups;

    next = after_name(Failures::prefix(tenant, first->queue, first->group));
    if (filter.group && first->group != *filter.group) continue;
    const auto at_or_before = [&](std::int64_t us) {
      return Failures::prefix(tenant, first->queue, first->group, ~us);
    };
    GroupFailures group{.from = at_or_before(filter.to_us.value_or(INT64_MAX)),
                        .end = filter.from_us > INT64_MIN ? at_or_before(*filter.from_us - 1) : next};
    group.count = view->indexes().failures.count(group.from, group.end);
    if (group.count > 0) groups.push_back(std::move(group));
  }
}

void add_newest(const store::SharedStore& rows, GroupFailures group, std::size_t skipped, std::size_t count,
                NewestFailures& newest) {
  for (bool has_more = true; has_more; skipped = 0) {
    has_more = false;
    std::size_t step = rows.bounds().scan_rows;
    rows.read()->indexes().failures.scan({}, Bytes(group.from), skipped, [&](BytesView key) {
      if (count == 0 || key >= group.end) return false;
      has_more = step-- == 0;
      if (has_more) {
        group.from = key;
        return false;
      }
      newest.add(Failures::parse(key).value());
      --count;
      return true;
    });
  }
}

}  // namespace

DeadLetterSelection select_dead_letters(const store::SharedStore& store, const std::string& tenant,
                                        const DeadLetterFilter& filter, const PageRange& range) {
  if (filter.partition || filter.error || !range.visible.everything())
    return select_by_rows(store, tenant, filter, range);

  DeadLetterSelection selection;
  const std::vector<GroupFailures> groups = groups_with_failures(store, tenant, filter);
  for (const GroupFailures& group : groups) selection.total += group.count;
  if (range.offset >= selection.total) return selection;

  // Even if all those of the other groups are newer, this many of a group are on earlier pages.
  const auto certainly_earlier = [&](const GroupFailures& group) {
    return range.offset - std::min<std::size_t>(range.offset, selection.total - group.count);
  };
  std::size_t offset = range.offset;
  for (const GroupFailures& group : groups) offset -= certainly_earlier(group);

  NewestFailures newest(offset + range.limit);
  for (const GroupFailures& group : groups)
    add_newest(store, group, certainly_earlier(group), offset + range.limit, newest);
  selection.keys = std::move(newest).keys_after(offset);
  return selection;
}

}  // namespace queen::query
