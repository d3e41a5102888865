#include "broker/pipeline/push_merger.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/async/executor.h"
#include "base/async/wake_batch.h"
#include "base/invariant.h"
#include "base/table_hash.h"
#include "base/time_units.h"
#include "broker/pipeline/push_flow.h"
#include "machine/model/numbered_topic.h"

namespace queen::broker {
namespace {

constexpr std::size_t kMergedPushesMax = 64;
constexpr std::uint64_t kMergeableBytesMax = 16 << 10;
// A merged command has the deadline of its first push, so that of another may be this much later at most.
constexpr std::int64_t kDeadlineSpreadUs = 10 * kMsUs;

machine::PushCommand& push_in(machine::Command& command) {
  return std::get<machine::PushCommand>(command.body);
}

// Equal for the same partition. A collision only keeps two pushes apart.
std::uint64_t destination_of(const machine::PushBatch& batch) {
  using machine::NumberedTopic;
  const std::string_view name = batch.partition;
  return table_hash(batch.queue.view(), name == NumberedTopic::kUnnamed ? NumberedTopic::kFirst : name);
}

struct MergedPush {
  machine::Command* command;
  Callback<machine::PushOutcome> done;
  std::uint64_t destination;
};

// Pushes that go into one command.
struct PushGroup {
  const Submitter* submitter;
  std::vector<MergedPush> pushes = {};

  bool takes(const Submitter& to, const MergedPush& push) const {
    machine::Command &first = *pushes.front().command, &next = *push.command;
    const std::int64_t later_us = next.deadline_mono_us - first.deadline_mono_us;
    return submitter == &to && pushes.size() < kMergedPushesMax && next.tenant == first.tenant &&
           later_us >= 0 && later_us <= kDeadlineSpreadUs &&
           push_in(next).batch_bytes_max == push_in(first).batch_bytes_max &&
           !std::ranges::contains(pushes, push.destination, &MergedPush::destination);
  }
};

Task<void> run_alone(const Submitter& submitter, MergedPush push) {
  auto result = co_await submitter.run_once(std::move(*push.command));
  if (auto failure = failure_of(result)) co_return push.done(*std::move(failure));
  push.done(std::move(std::get<machine::PushOutcome>(result->body)));
}

void run_each_alone(const Submitter& submitter, std::vector<MergedPush> pushes) {
  for (MergedPush& push : pushes) start(run_alone(submitter, std::move(push)));
}

// The pushes keep their batches, whose bytes the merged command shares.
Task<void> run_together(const Submitter& submitter, std::vector<MergedPush> pushes) {
  machine::Command& first = *pushes.front().command;
  machine::PushCommand body{.batches = {}, .batch_bytes_max = push_in(first).batch_bytes_max};
  body.batches.reserve(pushes.size());
  for (const MergedPush& push : pushes) body.batches.push_back(push_in(*push.command).batches[0]);
  if (next_slice(submitter.context(), first.tenant, body.batches).size() < pushes.size())
    co_return run_each_alone(submitter, std::move(pushes));

  const std::shared_ptr<Executor> home = WakeBatch::home();
  machine::Command merged{first.tenant, submitter.new_request_id(), std::move(body), first.deadline_mono_us};
  auto result = co_await submitter.try_once(std::move(merged));

  // What the requests have in memory is in the caches of their own thread's core.
  if (home) co_await resume_on(*home);
  if (result ? !result->ok() : result.error().code == ErrorCode::retry)
    co_return run_each_alone(submitter, std::move(pushes));
  if (!result) {
    for (MergedPush& push : pushes) push.done(result.error());
    co_return;
  }

  auto& outcomes = std::get<machine::PushOutcome>(result->body).batches;
  INVARIANT(outcomes.size() == pushes.size(), "{} outcomes for {} pushes", outcomes.size(), pushes.size());
  for (std::size_t i = 0; i < pushes.size(); ++i) {
    machine::PushOutcome own;
    own.batches.push_back(std::move(outcomes[i]));
    pushes[i].done(std::move(own));
  }
}

// The groups of this thread that wait for the end of its WakeBatch, oldest first.
std::vector<PushGroup>& open_groups() {
  thread_local std::vector<PushGroup> groups;
  return groups;
}

void submit_open_groups() {
  for (PushGroup& group : std::exchange(open_groups(), {})) {
    if (group.pushes.size() == 1)
      run_each_alone(*group.submitter, std::move(group.pushes));
    else
      start(run_together(*group.submitter, std::move(group.pushes)));
  }
}

}  // namespace

bool is_mergeable(const machine::Command& command) {
  const auto& batches = std::get<machine::PushCommand>(command.body).batches;
  return batches.size() == 1 && batches[0].weight() <= kMergeableBytesMax &&
         command.withheld_labels.empty() && command.leader_term == 0 && !command.origin;
}

// Only the newest group is tried, so the commands keep the order in which the pushes arrived.
void submit_merged(const Submitter& submitter, machine::Command& command,
                   Callback<machine::PushOutcome> done) {
  MergedPush push{&command, std::move(done), destination_of(push_in(command).batches[0])};
  std::vector<PushGroup>& groups = open_groups();
  const bool is_first = groups.empty();

  if (is_first || !groups.back().takes(submitter, push)) groups.push_back({.submitter = &submitter});
  groups.back().pushes.push_back(std::move(push));
  if (is_first) WakeBatch::add(submit_open_groups);
}

}  // namespace queen::broker
