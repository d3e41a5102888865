#include "cli/lake/restore/target_log.h"

#include <fmt/format.h>

#include "base/ids.h"
#include "base/record_forms.h"
#include "base/text.h"
#include "cli/framework/json_view.h"
#include "json/writer.h"
#include "machine/model/topic.h"

namespace queen::cli {

Expected<bool> TargetLog::has(const lake::ReadRecord& record) {
  // The lake does not say which form a record had, but a batch is in a numbered partition and has UUIDs.
  const auto number = machine::partition_number(record.partition);
  const bool may_be_of_batch = number && Uuid::parse(record.transaction_id);
  if (form_allows(may_be_of_batch ? RecordForm::stored_batch : RecordForm::message, RecordUse::deduplicate))
    return false;

  Bounds& bounds = bounds_[*number];
  const auto is_retained = [&] { return bounds.start <= record.offset && record.offset < bounds.end; };
  if (is_retained() && !page_covers(record))
    if (Outcome read = read_page(record, bounds); !read.ok()) return read;
  if (!is_retained()) return false;

  if (const auto found = page_ids_.find(record.offset); found != page_ids_.end())
    return found->second == record.transaction_id;

  // Compaction has removed the record at this offset. If that was this record, storing it again would
  // override the later records of its key.
  return Outcome(
      Exit::user,
      fmt::format("queue {} is compacted, and no longer shows whether it has had the record at offset "
                  "{} of partition {}, of {}. Restore --from the time at which its backup was "
                  "taken, or --into a new queue",
                  queue_, record.offset, record.partition, iso_micros(record.ts)));
}

bool TargetLog::page_covers(const lake::ReadRecord& record) const {
  return record.partition == page_partition_ && record.offset >= page_from_ &&
         page_ids_.lower_bound(record.offset) != page_ids_.end();
}

Outcome TargetLog::read_page(const lake::ReadRecord& record, Bounds& bounds) {
  constexpr std::uint64_t kPageBytes = 256 << 10;
  JsonObject wanted;
  wanted.text("queue", queue_).text("partition", record.partition);
  wanted.add("offset", record.offset).add("maxBytes", kPageBytes);
  const auto body = client_.call({.method = "POST",
                                  .path = "/api/v1/fetch",
                                  .body = fmt::format(R"({{"entries":[{}]}})", wanted.str()),
                                  .retry = Retry::idempotent});
  if (!body) return body.error();

  const std::vector<JsonView> entries = JsonView(*body)["entries"].elements();
  const JsonView entry = entries.empty() ? JsonView() : entries.front();
  const std::string error = entry["error"].text();
  const bool has_bounds = !entry.is_null() && (error.empty() || error == "OFFSET_OUT_OF_RANGE");
  if (has_bounds) {
    bounds.start = static_cast<std::uint64_t>(entry["logStartOffset"].integer());
    bounds.end = std::min(bounds.end, static_cast<std::uint64_t>(entry["highWatermark"].integer()));
  }

  page_partition_ = record.partition;
  page_from_ = record.offset;
  page_ids_.clear();
  for (const JsonView& one : entry["records"].elements())
    page_ids_.emplace(static_cast<std::uint64_t>(one["offset"].integer()), one["transactionId"].text());

  if (!page_ids_.empty() || record.offset < bounds.start || record.offset >= bounds.end) return {};
  return {Exit::server,
          fmt::format("the broker did not return offset {} of partition {} of queue {} ({}); run "
                      "this command again",
                      record.offset, record.partition, queue_, error.empty() ? "no error" : error)};
}

}  // namespace queen::cli
