// Counts what a change of a queue's retention would remove, so that a person can be asked first.
#include "api/routes/views.h"
#include "machine/model/retention_policy.h"
#include "query/log_time.h"
#include "query/state/state_reads.h"
#include "query/store_scan.h"

namespace queen::api::retention_routes {
namespace {

struct RetentionChanges {
  std::optional<bool> retention_enabled;
  std::optional<std::int64_t> retention_seconds, completed_retention_seconds, max_wait_time_seconds,
      retention_messages, retention_bytes, dead_letter_retention_seconds, max_dead_letters;
  static constexpr std::array kFields{field("retention_seconds").range(0, INT32_MAX).in_seconds(),
                                      field("completed_retention_seconds").range(0, INT32_MAX).in_seconds(),
                                      field("max_wait_time_seconds").range(0, INT32_MAX).in_seconds(),
                                      field("retention_messages").range(0),
                                      field("retention_bytes").range(0).in_bytes(),
                                      field("dead_letter_retention_seconds").range(0, INT32_MAX).in_seconds(),
                                      field("max_dead_letters").range(0, INT32_MAX)};
};
BOOST_DESCRIBE_STRUCT(RetentionChanges, (),
                      (retention_enabled, retention_seconds, completed_retention_seconds,
                       max_wait_time_seconds, retention_messages, retention_bytes,
                       dead_letter_retention_seconds, max_dead_letters))

struct TighterLimit {
  std::string_view option;
  std::int64_t value, removes, stored;
  static constexpr std::array kFields{
      field("removes", "How many this limit alone would remove now, if no sink held them back."),
      field("stored", "The messages of the queue, or its dead letters.")};
};
BOOST_DESCRIBE_STRUCT(TighterLimit, (), (option, value, removes, stored))

struct RetentionPreview {
  std::vector<TighterLimit> limits;
  static constexpr std::array kFields{field("limits", "Those that would take effect, or become lower.")};
};
BOOST_DESCRIBE_STRUCT(RetentionPreview, (), (limits))

struct Removal {
  std::int64_t removes = 0, stored = 0;
};

// Counts what one limit would remove from a queue. It visits every partition, and may read the log's indexes.
class RemovalCounter {
 public:
  RemovalCounter(const Request& request, std::string_view queue)
      : queries_(request.broker().queries()),
        rows_(queries_.state().rows()),
        tenant_(request.tenant),
        queue_(queue),
        now_us_(query::log_time_us(rows_.read(), request.context->clock)) {}

  Removal by_age(std::int64_t seconds) const {
    return older_than(seconds,
                      [](const broker::ChangedPartition& partition) { return partition.last_offset; });
  }

  // An upper bound, because a group that has not reached a partition yet may still want its messages.
  Removal completed_by_age(std::int64_t seconds) const {
    return older_than(seconds, [this](const broker::ChangedPartition& partition) {
      const auto log_start = static_cast<std::int64_t>(partition.log_start);
      const auto completion = machine::completion_of(rows_.read(), partition.pid, log_start, {});
      return std::min(completion.acknowledged, completion.committed.value_or(INT64_MAX));
    });
  }

  Removal by_count(std::int64_t messages_max) const {
    return beyond([messages_max](std::int64_t, std::int64_t) { return messages_max; });
  }

  // An estimate, which takes the messages of a partition to be of one size.
  Removal by_size(std::int64_t bytes_max) const {
    return beyond([bytes_max](std::int64_t messages, std::int64_t bytes) {
      if (bytes <= bytes_max) return messages;
      const double share = static_cast<double>(bytes_max) / static_cast<double>(bytes);
      return static_cast<std::int64_t>(share * static_cast<double>(messages)) + 1;
    });
  }

  Removal dead_letters_by_age(std::int64_t seconds) const {
    Removal out{.stored = dead_letters()};
    query::each_row(rows_, store::kDlq, store::kDlq.prefix(tenant_, queue_),
                    [&](const store::Stored<store::DlqKey, store::DeadLetterRow>& stored) {
                      if (stored.row<store::DeadLetterHead>().failed_at > now_us_ - seconds * kSecondUs)
                        return false;
                      ++out.removes;
                      return true;
                    });
    return out;
  }

  Removal dead_letters_by_count(std::int64_t count_max) const {
    const std::int64_t stored = dead_letters();
    return {std::max<std::int64_t>(0, stored - count_max), stored};
  }

 private:
  // `last_eligible` returns the last offset of a partition that the limit applies to.
  Removal older_than(std::int64_t seconds,
                     FunctionRef<std::int64_t(const broker::ChangedPartition&)> last_eligible) const {
    Removal out;
    broker::ChangedEntry page{
        .queue = queue_, .since_us = std::nullopt, .after = "", .locate_us = now_us_ - seconds * kSecondUs};
    do {
      const broker::ChangedResponse response = queries_.changed(tenant_, {&page, 1});
      for (const broker::ChangedPartition& partition : response.entries[0].partitions) {
        const auto first = static_cast<std::int64_t>(partition.log_start);
        // If the log cannot tell their age, all messages count as old.
        const auto old_end = static_cast<std::int64_t>(partition.located.value_or(INT64_MAX));
        out.removes += std::max<std::int64_t>(0, std::min(old_end, last_eligible(partition) + 1) - first);
        out.stored += partition.last_offset + 1 - first;
      }
      page.after = response.entries[0].next.value_or("");
    } while (!page.after.empty());
    return out;
  }

  // `kept` returns how many messages a partition with this many messages and bytes may keep.
  Removal beyond(FunctionRef<std::int64_t(std::int64_t, std::int64_t)> kept) const {
    Removal out;
    query::each_partition(rows_, tenant_, queue_, [&](Pid, const store::Partition& partition) {
      const std::int64_t messages = partition.last_offset + 1 - partition.log_start;
      out.removes += std::max<std::int64_t>(0, messages - kept(messages, partition.retained_bytes));
      out.stored += messages;
      return true;
    });
    return out;
  }

  std::int64_t dead_letters() const {
    const auto view = rows_.read();
    const store::Queue* queue = view->find_queue(tenant_, queue_);
    return queue != nullptr ? view->counters(queue->id).dead_letters : 0;
  }

  broker::QueryService& queries_;
  const store::SharedStore& rows_;
  const std::string tenant_, queue_;
  const std::int64_t now_us_;
};

Reply<RetentionPreview> preview_retention(Request& request, Query<RetentionChanges> in) {
  if (auto error = request.check_path_names()) return *error;
  const std::string& queue = request.param("queue");
  const store::QueueRow row =
      request.broker().queries().state().queue_options(request.tenant, queue).value_or(store::QueueRow());
  const RemovalCounter counter(request, queue);

  RetentionPreview out;
  using Count = Removal (RemovalCounter::*)(std::int64_t) const;
  const auto add = [&](std::string_view option, std::int64_t before, std::int64_t after, Count count) {
    if (after <= 0 || (before > 0 && after >= before)) return;
    const Removal removal = (counter.*count)(after);
    out.limits.push_back({option, after, removal.removes, removal.stored});
  };

  if (in.retention_enabled.value_or(row.retention_enabled)) {
    add("retentionSeconds", row.retention_enabled ? row.retention_seconds : 0,
        in.retention_seconds.value_or(row.retention_seconds), &RemovalCounter::by_age);
    add("completedRetentionSeconds", row.retention_enabled ? row.completed_retention_seconds : 0,
        in.completed_retention_seconds.value_or(row.completed_retention_seconds),
        &RemovalCounter::completed_by_age);
  }
  add("maxWaitTimeSeconds", row.max_wait_time_seconds, in.max_wait_time_seconds.value_or(0),
      &RemovalCounter::by_age);
  add("retentionMessages", row.retention_messages, in.retention_messages.value_or(0),
      &RemovalCounter::by_count);
  add("retentionBytes", row.retention_bytes, in.retention_bytes.value_or(0), &RemovalCounter::by_size);
  add("deadLetterRetentionSeconds", row.dead_letter_retention_seconds,
      in.dead_letter_retention_seconds.value_or(0), &RemovalCounter::dead_letters_by_age);
  add("maxDeadLetters", row.max_dead_letters, in.max_dead_letters.value_or(0),
      &RemovalCounter::dead_letters_by_count);
  return out;
}

}  // namespace

std::vector<Route> routes() {
  return {route<preview_retention>(Method::get, "/api/v1/resources/queues/:queue/retention", kRead,
                                   in_path(Action::read), Cost::scan)
              .consistent()
              .describe("previewRetention", "Count what a change of retention would remove",
                        "The parameters are queue options, as for `configure`. Nothing is changed. A queue "
                        "that does not exist counts as empty.")};
}

}  // namespace queen::api::retention_routes
