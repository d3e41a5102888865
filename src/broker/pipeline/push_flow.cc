#include "broker/pipeline/push_flow.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

using PlannedStatus = machine::PushItemOutcome::Status;

std::span<machine::PushBatch> first_slice(std::span<machine::PushBatch> batches) {
  constexpr machine::PushWidth kMax = PushFlow::kSliceMax;
  if (batches.size() <= kMax.queues) return batches;
  std::set<std::string_view> queues;
  std::size_t count = 0;
  for (; count < std::min(batches.size(), kMax.partitions); ++count) {
    queues.insert(batches[count].queue);
    if (queues.size() > kMax.queues) break;
  }
  return batches.first(count);
}

// Returns the first batches whose queues have few enough groups in total, and at least one.
std::span<machine::PushBatch> limit_fan_out(const store::Store& store, std::string_view tenant,
                                            std::span<machine::PushBatch> batches) {
  constexpr std::size_t kSliceFanOutMax = machine::kFanOutMax / 4;
  if (batches.size() < 2) return batches;
  const auto store_lock = store.read_lock();
  if (store.rows(store::Keyspace::groups) * batches.size() <= kSliceFanOutMax) return batches;
  std::map<std::string_view, std::size_t> groups;  // by queue
  std::size_t fan_out = 0, count = 0;
  for (; count < batches.size(); ++count) {
    const auto [at, fresh] = groups.try_emplace(batches[count].queue);
    if (fresh)
      at->second = machine::detail::count_rows(store, store::Keyspace::groups,
                                               store::groups_prefix(tenant, at->first));
    fan_out += at->second;
    if (fan_out > kSliceFanOutMax) break;
  }
  return batches.first(std::max<std::size_t>(count, 1));
}

bool has_duplicate(const machine::PushBatchOutcome& batch) {
  return std::ranges::any_of(batch.items,
                             [](const auto& item) { return item.status == PlannedStatus::duplicate; });
}

}  // namespace

void PushFlow::push(machine::Command command, Callback<PushResponse> done) {
  if (auto error = machine::check_width(std::get<machine::PushCommand>(command.body), kRequestMax))
    return done(tl::unexpected(RequestError{"too_large", std::move(*error)}));
  submit_slice(std::make_unique<Request>(Request{std::move(command), std::move(done), {}}));
}

void PushFlow::submit_slice(std::unique_ptr<Request> request) {
  const machine::Command& whole = request->command;
  auto& push = std::get<machine::PushCommand>(request->command.body);
  const std::size_t committed = request->outcome.batches.size();
  const auto batches =
      limit_fan_out(reads_.store(), whole.tenant, first_slice(std::span(push.batches).subspan(committed)));
  machine::PushCommand slice{
      {std::make_move_iterator(batches.begin()), std::make_move_iterator(batches.end())},
      push.batch_bytes_max};
  machine::Command command{whole.tenant,
                           committed == 0 ? whole.request_id : make_uuid_v7(clock_.wall_us(), random_),
                           std::move(slice), whole.deadline_mono_us};
  submit_(std::move(command),
          [this, request = std::move(request)](RequestResult<machine::Outcome> result) mutable {
            on_slice(std::move(request), std::move(result));
          });
}

void PushFlow::on_slice(std::unique_ptr<Request> request, RequestResult<machine::Outcome> result) {
  const std::size_t total = std::get<machine::PushCommand>(request->command.body).batches.size();
  auto& committed = request->outcome.batches;
  if (!result || !result->code.empty()) {
    RequestError error = result ? RequestError{result->code, result->error} : result.error();
    if (!committed.empty())
      error = {"outcome_unknown", fmt::format("the push was stored for {} of {} partitions, then failed with "
                                              "{} ({}); retry with the same transactionIds",
                                              committed.size(), total, error.code, error.error)};
    return request->done(tl::unexpected(std::move(error)));
  }
  std::ranges::move(std::get<machine::PushOutcome>(result->body).batches, std::back_inserter(committed));
  if (committed.size() < total) return submit_slice(std::move(request));
  if (!std::ranges::any_of(committed, has_duplicate)) return request->done(make_response(request->outcome));
  readers_.post([this, request = std::move(request)] { request->done(make_response(request->outcome)); });
}

// Reads the log for each duplicate, to report the id of its original.
RequestResult<PushResponse> PushFlow::make_response(const machine::PushOutcome& outcome) {
  using enum PushItemResponse::Status;
  PushResponse response;
  for (const auto& batch : outcome.batches) {
    auto& items = response.batches.emplace_back();
    items.reserve(batch.items.size());
    for (const auto& item : batch.items) {
      if (item.status != PlannedStatus::duplicate) {
        items.push_back({item.status == PlannedStatus::queued ? queued : error, std::nullopt, item.offset});
        continue;
      }
      const auto original = reads_.id_of(batch.pid, batch.queue_id, item.offset);
      // Damage must not look like a message that retention removed.
      if (!original)
        return tl::unexpected(RequestError{
            "internal",
            fmt::format("the original of a duplicate, offset {}, cannot be read from the log", item.offset)});
      items.push_back({duplicate, *original, item.offset});
    }
  }
  return response;
}

}  // namespace queen::broker
