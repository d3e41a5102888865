#include "query/browse/redrive_selection.h"

#include <algorithm>
#include <queue>

#include "machine/commands/redrive.h"
#include "query/browse/dead_letter_scan.h"
#include "query/browse/dead_letters.h"

namespace queen::query {

RedriveSelection select_for_redrive(const store::SharedStore& store, std::string_view tenant,
                                    std::string_view queue, const store::RedriveFilter& filter,
                                    std::size_t oldest_max) {
  DeadLetterFilter wanted{.queue = std::nullopt,
                          .group = filter.group,
                          .partition = filter.partition,
                          .from_us = filter.from_us,
                          .to_us = filter.to_us};
  if (filter.error || filter.signature)
    wanted.error = [&filter](std::string_view error) {
      return (!filter.error || error.find(*filter.error) != std::string_view::npos) &&
             (!filter.signature || error_signature(error) == filter.signature);
    };

  RedriveSelection out;
  // Dead letters are stored in order of id, which is not the order of failure: ids are random within a
  // millisecond, and come from the clocks of all nodes. So the oldest matches are collected in a heap, whose
  // top is the newest.
  std::priority_queue<std::tuple<std::int64_t, Pid, std::int64_t, Uuid>> oldest;
  const auto visit = [&](const store::View& view,
                         const store::Stored<store::DlqKey, store::DeadLetterRow>& stored) {
    const Uuid id = store::kDlq.parse_last(stored.encoded_key).value();
    const auto head = stored.row<store::DeadLetterHead>();
    if (!wanted.matches(view, head, stored.value)) return true;
    if (!machine::can_redrive(view, head)) {
      ++out.skipped;
      return true;
    }
    oldest.emplace(head.failed_at, head.pid, head.offset, id);
    if (oldest.size() <= oldest_max) return true;
    oldest.pop();
    ++out.later;
    return true;
  };
  DeadLetterScan{
      .rows = store, .tenant = tenant, .queue = queue, .partition = filter.partition, .ids = filter.ids}
      .run(visit);

  for (out.oldest.resize(oldest.size()); !oldest.empty(); oldest.pop())
    out.oldest[oldest.size() - 1] = std::get<Uuid>(oldest.top());
  return out;
}

}  // namespace queen::query
