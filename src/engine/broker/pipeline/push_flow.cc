#include "broker/pipeline/push_flow.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>

#include "base/invariant.h"
#include "broker/pipeline/push_encoder.h"

namespace queen::broker {
namespace {

static_assert(kDefaultBounds.push_slice_fan_out <= machine::kFanOutMax);

using PlannedStatus = machine::PushItemOutcome::Status;

std::span<machine::PushBatch> first_slice(std::span<machine::PushBatch> batches, const Bounds& bounds) {
  batches = batches.first(std::min(batches.size(), bounds.push_slice_partitions.get()));
  if (batches.size() <= bounds.push_slice_queues) return batches;
  std::set<std::string_view> queues;
  std::size_t count = 0;
  for (; count < batches.size(); ++count) {
    queues.insert(batches[count].queue);
    if (queues.size() > bounds.push_slice_queues) break;
  }
  return batches.first(count);
}

// Returns the leading batches whose queues have at most `fan_out_max` consumer groups in total, counted once
// for each batch. The result has at least one batch.
std::span<machine::PushBatch> limit_fan_out(const store::SharedStore& store, std::string_view tenant,
                                            std::span<machine::PushBatch> batches, std::size_t fan_out_max) {
  if (batches.size() < 2) return batches;
  const auto view = store.read();
  if (view->rows(store::Keyspace::groups) * batches.size() <= fan_out_max) return batches;

  std::size_t fan_out = 0, count = 0;
  for (; count < batches.size(); ++count) {
    if (const store::Queue* queue = view->find_queue(tenant, batches[count].queue))
      fan_out += static_cast<std::size_t>(view->counters(queue->id).groups);
    if (fan_out > fan_out_max) break;
  }
  return batches.first(std::max<std::size_t>(count, 1));
}

// Returns the leading batches that one command may have, at least one.
std::span<machine::PushBatch> next_slice(const ReplicaContext& context, std::string_view tenant,
                                         std::span<machine::PushBatch> batches) {
  const Bounds& bounds = context.settings.bounds;
  return limit_fan_out(context.store, tenant, first_slice(batches, bounds), bounds.push_slice_fan_out);
}

// A push to many partitions is committed as several smaller commands. Given that its first `done` batches are
// committed, moves the next ones into a new command. Returns nullopt if the whole push fits in one.
std::optional<machine::Command> take_slice(machine::Command& command, std::size_t done,
                                           const Submitter& submitter) {
  auto& push = std::get<machine::PushCommand>(command.body);
  const auto batches = next_slice(submitter.context(), command.tenant, std::span(push.batches).subspan(done));
  if (batches.size() == push.batches.size()) return std::nullopt;

  repack_for_entry(batches);
  machine::PushCommand body{{std::move_iterator(batches.begin()), std::move_iterator(batches.end())},
                            push.batch_bytes_max};
  return machine::Command{.tenant = command.tenant,
                          .request_id = done == 0 ? command.request_id : submitter.new_request_id(),
                          .body = std::move(body),
                          .deadline_mono_us = command.deadline_mono_us,
                          .withheld_labels = command.withheld_labels};
}

bool has_duplicate(const machine::PushBatchOutcome& batch) {
  return std::ranges::any_of(batch.items,
                             [](const auto& item) { return item.status == PlannedStatus::duplicate; });
}

PushResponse push_response(std::span<const machine::PushBatchOutcome> batches) {
  using enum PushItemResponse::Status;
  PushResponse response;
  response.batches.reserve(batches.size());
  for (const auto& batch : batches) {
    auto& items = response.batches.emplace_back();
    items.reserve(batch.items.size());
    for (const auto& item : batch.items) {
      const auto status = item.status == PlannedStatus::duplicate ? duplicate : error;
      items.push_back({item.status == PlannedStatus::queued ? queued : status, std::nullopt, item.offset});
    }
  }
  return response;
}

// Gives the first of `duplicates` (pushed items whose transaction id was already stored) the message id of
// the stored original. Does the same for the following duplicates whose originals are in the same append, so
// that the append is decompressed only once. `duplicates` is sorted by offset. Returns how many of them it
// has handled.
RequestResult<std::size_t> read_originals(const query::Reader& reader, const machine::PushBatchOutcome& batch,
                                          std::span<PushItemResponse* const> duplicates) {
  const std::uint64_t first = duplicates.front()->offset;
  const query::Messages append =
      duplicates.size() > 1 ? reader.whole_append(batch.pid, batch.queue_id, first) : query::Messages();
  std::size_t count = 0;
  for (PushItemResponse* item : duplicates) {
    const auto found = std::ranges::lower_bound(append.messages, item->offset, {}, &query::Message::offset);
    if (found == append.messages.end()) break;
    if (found->offset == item->offset) item->message_id = found->id;
    ++count;
  }
  if (count > 0) return count;

  const auto original = reader.id_of(batch.pid, batch.queue_id, first);
  // If the original of a duplicate cannot be read, the push fails. A response without the original's id would
  // make damage look like a message that retention has removed.
  if (!original)
    return RequestError{
        ErrorCode::internal,
        fmt::format("the original of a duplicate, offset {}, cannot be read from the log", first)};
  duplicates.front()->message_id = *original;
  return std::size_t{1};
}

// Builds the response to a push with duplicates, whose original message ids it reads from the log. It runs on
// the reader threads, and yields to their other work after each append.
Task<RequestResult<PushResponse>> response_with_originals(
    const query::Reader& reader, Pool& readers, std::span<const machine::PushBatchOutcome> batches) {
  PushResponse response = push_response(batches);
  for (std::size_t i = 0; i < batches.size(); ++i) {
    std::vector<PushItemResponse*> duplicates;
    for (PushItemResponse& item : response.batches[i])
      if (item.status == PushItemResponse::Status::duplicate) duplicates.push_back(&item);
    std::ranges::sort(duplicates, {}, &PushItemResponse::offset);

    for (std::size_t done = 0; done < duplicates.size();) {
      co_await resume_on(readers);
      const auto count = read_originals(reader, batches[i], std::span(duplicates).subspan(done));
      if (!count) co_return count.error();
      done += *count;
    }
  }
  co_return response;
}

}  // namespace

Task<RequestResult<PushResponse>> push_in_slices(const Submitter& submitter, const query::Reader& reader,
                                                 machine::Command& command) {
  auto& push = std::get<machine::PushCommand>(command.body);
  if (auto error = machine::check_width(push, kPushWidthMax))
    co_return RequestError{ErrorCode::too_large, std::move(*error)};

  const std::size_t total = push.batches.size();
  decltype(machine::PushOutcome::batches) committed;
  while (committed.size() < total) {
    auto part = take_slice(command, committed.size(), submitter);
    machine::Command& slice = part ? *part : command;
    auto result = co_await submitter.run_once(std::move(slice));
    if (auto failure = failure_of(result)) {
      if (committed.empty()) co_return *std::move(failure);
      co_return RequestError{ErrorCode::outcome_unknown,
                             fmt::format("the push was stored for {} of {} partitions, then failed with "
                                         "{} ({}); retry with the same transactionIds",
                                         committed.size(), total, failure->code, failure->error)};
    }

    auto& outcomes = std::get<machine::PushOutcome>(result->body).batches;
    if (committed.empty())
      committed = std::move(outcomes);
    else
      std::ranges::move(outcomes, std::back_inserter(committed));
  }

  if (std::ranges::none_of(committed, has_duplicate)) co_return push_response(committed);
  co_return co_await response_with_originals(reader, *submitter.context().threads.readers, committed);
}

// If the planner rejects the command, as when one queue is full, it has changed nothing. Nor has it after
// `retry`, as when the ids of one partition cannot be looked up. Any other error is about the node or the
// log.
Task<RequestResult<MergedResponse>> push_at_once(const Submitter& submitter, const query::Reader& reader,
                                                 machine::Command& command) {
  auto& batches = std::get<machine::PushCommand>(command.body).batches;
  const std::size_t pushes = batches.size();
  if (next_slice(submitter.context(), command.tenant, batches).size() < pushes)
    co_return MergedResponse{.must_separate = true};

  auto result = co_await submitter.try_once(std::move(command));
  if (result ? !result->ok() : result.error().code == ErrorCode::retry)
    co_return MergedResponse{.must_separate = true};
  if (!result) co_return std::move(result).error();

  const std::span<const machine::PushBatchOutcome> outcomes =
      std::get<machine::PushOutcome>(result->body).batches;
  INVARIANT(outcomes.size() == pushes, "{} outcomes for {} pushes", outcomes.size(), pushes);
  MergedResponse out{.response = push_response(outcomes)};
  for (std::size_t i = 0; i < pushes; ++i) {
    if (!has_duplicate(outcomes[i])) continue;
    auto own = co_await response_with_originals(reader, *submitter.context().threads.readers,
                                                outcomes.subspan(i, 1));
    if (own)
      out.response.batches[i] = std::move(own->batches.front());
    else
      out.failures.emplace(i, std::move(own).error());
  }
  co_return out;
}

}  // namespace queen::broker
