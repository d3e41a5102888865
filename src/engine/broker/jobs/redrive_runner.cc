#include "broker/jobs/redrive_runner.h"

#include <algorithm>

#include "query/store_scan.h"

namespace queen::broker {
namespace {

// The pause between two searches for new redrives (requests to redeliver dead letters), and after a failed
// command of one.
constexpr std::int64_t kRedrivePollUs = 250'000;
// The pause before each command that redelivers dead letters, which leaves most of the write capacity to
// clients.
constexpr std::int64_t kRedrivePauseUs = 2'000;
// Dead letters are redelivered in steps of one command, for whose planning and sync a push may have to wait.
// So steps are small where commands are fast, and rare where they are slow: a step takes as many dead letters
// as the requested rate allows in kStepIntervalFactor times the duration of the previous step.
constexpr std::int64_t kStepIntervalFactor = 15, kStepIntervalUsMin = 10 * kMsUs;
// Finding the dead letters to redeliver scans all those of the queue, so one scan selects enough for this
// many seconds at the requested rate.
constexpr std::size_t kSelectionSeconds = 60;
// A scan of dead letters holds up other tenants and retention, so a tenant waits this many times the duration
// of its scan before its next scan.
constexpr std::int64_t kScanRestFactor = 4;

static_assert(kDefaultBounds.redrive_step <= machine::RedriveStepCommand::kStep);

}  // namespace

Task<void> RedriveRunner::run(Job& job) {
  Clock& clock = job.clock();
  redrives_.clear();
  for (std::int64_t wait_us = kRedrivePollUs;;) {
    co_await job.rest(wait_us);
    refresh(clock);

    std::int64_t next_us = clock.mono_us() + kRedrivePollUs;
    for (auto& entry : redrives_) {
      Redrive& redrive = entry.second;
      if (redrive.due_mono_us <= clock.mono_us()) {
        auto command = next_step(clock, entry.first, redrive);
        if (!command) continue;

        co_await job.rest(kRedrivePauseUs);
        const std::int64_t sent_us = clock.mono_us();
        const auto result = co_await submit_for(job, submit_(*std::move(command)));
        redrive.step_took_us = clock.mono_us() - sent_us;

        const auto* step = result ? std::get_if<machine::RedriveStepOutcome>(&result->body) : nullptr;
        if (step != nullptr) redrive.taken += step->taken;
        redrive.due_mono_us = clock.mono_us() + (step != nullptr ? step->wait_us : kRedrivePollUs);
      }
      next_us = std::min(next_us, redrive.due_mono_us);
    }
    wait_us = std::max<std::int64_t>(next_us - clock.mono_us(), 1);
  }
}

void RedriveRunner::refresh(Clock& clock) {
  std::erase_if(next_scan_mono_us_, [&](const auto& one) { return one.second <= clock.mono_us(); });
  std::map<Bytes, Redrive> known = std::exchange(redrives_, {});
  query::each_row(store_, store::kRedrives, store::kRedrives.prefix(store::RedriveState::running),
                  [&](const store::RedriveKey& name) {
                    const Bytes key = store::kRedrives.key(name);
                    redrives_.emplace(key, std::move(known[key]));
                  });
}

// Returns the command that redelivers the next dead letters of `redrive`. Returns nullopt if the redrive has
// ended, or its tenant may not yet scan for more dead letters.
std::optional<machine::Command> RedriveRunner::next_step(Clock& clock, const Bytes& key, Redrive& redrive) {
  store::RedriveKey name = store::kRedrives.fields_of(key);
  query::RedriveSelection& selection = redrive.selection;
  if (redrive.taken == selection.oldest.size()) {
    if (next_scan_mono_us_.contains(name.tenant)) return std::nullopt;

    const std::int64_t began_us = clock.mono_us();
    auto row = store::kRedrives.get(store_.read(), name);
    if (!row) return std::nullopt;
    row->filter.to_us = std::min(row->filter.to_us.value_or(store::kNever), row->created_at);
    selection =
        query::select_for_redrive(store_, name.tenant, name.queue, row->filter,
                                  std::min(row->rate * kSelectionSeconds, bounds_.redrive_selection.get()));
    redrive.taken = 0;
    redrive.rate = row->rate;

    const std::int64_t now_us = clock.mono_us();
    next_scan_mono_us_[name.tenant] = now_us + kScanRestFactor * (now_us - began_us);
  }

  const auto left = std::span(selection.oldest).subspan(redrive.taken);
  const std::int64_t interval_us = std::max(kStepIntervalFactor * redrive.step_took_us, kStepIntervalUsMin);
  const auto count = std::clamp(static_cast<std::size_t>(redrive.rate * interval_us / kSecondUs),
                                std::size_t{1}, bounds_.redrive_step.get());
  const auto ids = left.first(std::min(left.size(), count));

  machine::RedriveStepCommand step{std::move(name.queue), name.id, std::vector<Uuid>(ids.begin(), ids.end()),
                                   selection.later + left.size() - ids.size(), selection.skipped};
  return machine::Command{std::move(name.tenant), make_uuid_v7(clock.wall_us(), random_), std::move(step)};
}

}  // namespace queen::broker
