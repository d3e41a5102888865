#include "broker/sequencer/applier.h"

#include <fmt/format.h>

#include "machine/model/control_entry.h"

namespace queen::broker {

Applier::Applier(const ReplicaContext& context, Checkpointer& checkpointer, Hooks hooks)
    : context_(context), checkpointer_(checkpointer), hooks_(std::move(hooks)) {
  const auto view = context.store.read();
  for (const auto& [index, term] : machine::applied_skips(view)) skipped_.push_back({index.value, term});
}

Result<std::shared_ptr<const machine::Entry>> Applier::apply(const replica::LogEntry& entry) {
  auto decoded = std::static_pointer_cast<const machine::Entry>(entry.decoded);
  if (!decoded) {
    auto read = machine::decode_entry(entry.entry);
    if (!read)
      return record_failure({.index = entry.index.value,
                             .term = entry.term,
                             .digest = "",
                             .error_class = "node",
                             .error = read.error().what});
    decoded = std::make_shared<const machine::Entry>(std::move(*read));
  }

  CrashPoints* const crash_points = context_.settings.crash_points;
  reach_point(crash_points, CrashPoint::commit_before_apply);
  hooks_.before(*decoded);
  const Status injected = context_.settings.apply_fault ? context_.settings.apply_fault(*decoded) : Status{};
  const auto applied =
      injected ? machine::apply_entry(context_.writer_store, entry.index, entry.term, *decoded, crash_points)
               : Result<machine::Applied>(injected.error());
  if (!applied) {
    // Classify the failure for the operator: an invalid entry fails to apply on every node, but a disk or
    // memory error concerns only this one.
    const Error& error = applied.error();
    const bool deterministic = error.code == Errc::corrupt || error.code == Errc::invalid;
    return record_failure({.index = entry.index.value,
                           .term = entry.term,
                           .digest = machine::entry_digest(*decoded),
                           .error_class = deterministic ? "deterministic" : "node",
                           .error = error.what});
  }

  if (machine::is_skip_marker(*decoded)) {
    const MutexLock lock(mutex_);
    skipped_.push_back({entry.index.value, entry.term});
  } else if (!entry.messages.empty()) {
    hooks_.appended(entry.messages);
  }

  checkpointer_.applied(entry.index, entry.touched, entry.bytes);
  reach_point(crash_points, CrashPoint::apply_store_committed);
  hooks_.after(*decoded, *applied);
  return decoded;
}

void Applier::checkpoint_if_due() {
  if (checkpointer_.bytes_since() >= context_.settings.durable_every_bytes || checkpointer_.due())
    checkpointer_.begin();
  const bool stalls = checkpointer_.running() && checkpointer_.over_budget();
  if (stalls != stalled())
    stalled_since_us_ = stalls ? context_.threads.apply->clock().mono_us() : kNotStalled;
}

void Applier::checkpoint_periodically() {
  const bool long_stall = stall_us() >= kLongStallUs;
  if (std::exchange(long_stall_logged_, long_stall) != long_stall)
    Logger(context_.log).warn("write_stall", {{"stalled", long_stall}});
  checkpointer_.begin_periodic(context_.settings.durable_every_us);
}

std::int64_t Applier::stall_us() const {
  const std::int64_t since_us = stalled_since_us_;
  return since_us == kNotStalled ? 0 : context_.threads.apply->clock().mono_us() - since_us;
}

std::optional<Health::ApplyFailure> Applier::failure() const {
  const MutexLock lock(mutex_);
  return failure_;
}

std::vector<Health::SkippedEntry> Applier::skipped() const {
  const MutexLock lock(mutex_);
  return skipped_;
}

Error Applier::record_failure(Health::ApplyFailure failure) {
  if (const auto& raft = context_.settings.raft; raft && failure.error_class == "deterministic") {
    const std::string group = raft->group == 0 ? "" : fmt::format("g{}/", raft->group);
    Logger(context_.log)
        .error("apply_failed",
               {{"QUEEN_RAFT_APPLY_SKIP", fmt::format("{}{}:{}", group, failure.index, failure.digest)},
                {"reason", "set this on every node if every node fails on the same entry"}});
  }

  const MutexLock lock(mutex_);
  failure_ = failure;
  return {Errc::corrupt, fmt::format("apply failed at index {} term {} digest {}: {}", failure.index,
                                     failure.term, failure.digest, failure.error)};
}

}  // namespace queen::broker
