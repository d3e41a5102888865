#include "sink/commit/column_choice.h"

#include <utility>
#include <vector>

#include "sink/commit/bucket_calls.h"

namespace queen::sink {
namespace {

// A missing document asks for no columns.
Result<lake::Columns> accept_columns(const machine::KvOpOutcome& read, const lake::Columns& current) {
  auto wanted = read.row ? parse_columns_document(read.row->value) : lake::Columns();
  if (!wanted) return wanted;
  if (auto status = lake::check_append_only(current, *wanted); !status) return std::move(status).error();
  return wanted;
}

void set_columns_warning(QueueContext& context, std::string warning) {
  if (warning != context.row.columns_warning && !warning.empty())
    context.log.warn("columns_ignored", {{"reason", warning}});
  context.row.columns_warning = std::move(warning);
}

}  // namespace

Task<tl::expected<lake::Columns, RunStop>> choose_columns(QueueContext& context, Lease& lease,
                                                          lake::Columns current) {
  const std::string key = columns_key(context.queue);
  Backoff backoff;
  while (!lease.lost()) {
    std::vector<machine::KvOp> ops{kv_get(key)};
    const auto response = co_await context.sink.calls.kv(std::move(ops));
    if (response) {
      auto wanted = accept_columns(response->ops.at(0), current);
      set_columns_warning(
          context, wanted ? "" : fmt::format("the KV row {} is ignored: {}", key, wanted.error().what));
      co_return std::move(wanted).value_or(std::move(current));
    }
    const std::string message = format_error("kv columns", response.error());
    context.record_error("kv_failed", message);
    if (!response.error().retriable) co_return tl::unexpected(RunStop{QueueState::failed, message});
    co_await context.interrupt.pause(backoff.next_us(context.sink.random, response.error().retry_after_us));
  }
  co_return tl::unexpected(lost_lease());
}

}  // namespace queen::sink
