#include "broker/pipeline/pipeline.h"

#include "broker/boot/store_check.h"
#include "broker/dedup/dedup_budget.h"
#include "broker/sequencer/growth.h"
#include "replica/local/local_replicator.h"

namespace queen::broker {
namespace {

// Returns whether the command commits a Kafka transaction that has records. Such a commit adds no data, but
// its log entry is a copy of all of the transaction's records.
bool commits_staged(const machine::Command& command) {
  const auto* step = std::get_if<machine::ProducerCommand>(&command.body);
  return step != nullptr && step->commit_bytes > 0;
}

// Attaches to a command its permit, a share of the byte budget for commands in progress. Most commands
// release it once the planner has turned them into a log entry. The commit of a Kafka transaction keeps it
// until the response, because its entry copies all of the transaction's records and nothing else accounts for
// that memory.
void give_permit(Pending& pending, Admission::Permit permit) {
  if (!commits_staged(pending.command)) {
    pending.permit = std::move(permit);
    return;
  }
  pending.done = [done = std::move(pending.done),
                  held = std::move(permit)](RequestResult<machine::Outcome> result) mutable {
    held = Admission::Permit();
    done(std::move(result));
  };
}

}  // namespace

Pipeline::Pipeline(const ReplicaContext& context, Hooks hooks)
    : context_(context),
      disk_limit_(
          context.disk, context.settings.directory,
          {context.settings.disk_high_pct, context.settings.disk_low_pct, context.settings.reserve_bytes},
          context.log),
      memory_(context.settings.memory, context.log),
      held_(context.store, {context.settings.memory.consumer_bytes_max,
                            context.settings.memory.tenant_bytes_max, [this] { return memory_.reached(); }}),
      ids_(context),
      admission_({context.settings.admit_bytes_max, context.settings.admit_hold_us}, *context.threads.timers,
                 context.random, context.log),
      checkpointer_(
          context.writer_store, context.checkpoint, context.logs, *context.threads.apply,
          *context.threads.checkpoint, [this](const Error& cause) { on_checkpoint_error(cause); },
          context.log, context.settings.crash_points),
      sequencer_(context, checkpointer_, disk_limit_, memory_, held_, ids_,
                 sequencer_hooks(std::move(hooks))) {
  if (!context.settings.raft) return;
  cluster_ = std::make_unique<ClusterReplica>(
      context, sequencer_, checkpointer_, disk_limit_,
      [this](Pending&& pending) { admit_to(std::move(pending), &Pipeline::submit_here); });
}

Sequencer::Hooks Pipeline::sequencer_hooks(Hooks hooks) {
  if (!context_.settings.raft) return {std::move(hooks.planning), std::move(hooks.apply), nullptr, nullptr};
  return {std::move(hooks.planning), std::move(hooks.apply),
          [this](const replica::LogEntry& entry, const machine::Entry& decoded) {
            cluster_->router().on_applied(entry, decoded);
          },
          [this, on_leadership = std::move(hooks.leadership)](bool leading) {
            cluster_->router().on_leadership(leading);
            on_leadership(leading);
          }};
}

void Pipeline::start(const OpenedStorage& recovered, Executors& executors, Executors& stages) {
  ids_.open();
  checkpointer_.on_volume_full([this] { disk_limit_.volume_full(); });
  checkpointer_.limit_memory([this] { return memory_.checkpoint_budget_bytes(); });
  checkpointer_.start(EntryIndex{recovered.durable.durable_index});

  const EntryIndex next{recovered.last.value + 1};
  if (cluster_)
    return sequencer_.start(next, cluster_->replicator_factory(*recovered.raft, executors, stages));

  // Boot has replayed the entries that follow the last checkpoint. Report the last of them in each log to the
  // checkpointer, so that the next checkpoint covers those logs.
  for (const auto& [log, tail] : context_.logs.recovery().replayed_tails)
    checkpointer_.applied(EntryIndex{tail}, {log}, 0);
  // The checkpointer treats the index in the latest call as the last applied entry. The calls above were not
  // in index order, so end with the highest index.
  checkpointer_.applied(recovered.last, {}, 0);
  sequencer_.start(next, replica::local_replicator());
}

void Pipeline::submit_to_leader(Pending&& pending) {
  if (cluster_) return cluster_->router().submit(std::move(pending));
  sequencer_.submit(std::move(pending));
}

void Pipeline::admit_to(Pending&& pending, void (Pipeline::*next)(Pending&&)) {
  const bool growing = pending.command.grows();
  // In a cluster, only the leader's sequencer checks the disk limit, because a follower has to store whatever
  // the leader accepts.
  if (growing && !cluster_ && disk_limit_.reached())
    return pending.done(
        RequestError{ErrorCode::storage_full,
                     disk_limit_.error_text("disk usage of the data directory is above the high watermark")});
  if (memory_.refuses_growth() && grows_memory(pending.command))
    return pending.done(RequestError{ErrorCode::memory_pressure, memory_.error_text()});

  if (!growing && !commits_staged(pending.command)) return (this->*next)(std::move(pending));
  const std::uint64_t bytes = machine::estimated_bytes(pending.command);
  if (auto permit = admission_.try_enter(bytes)) {
    give_permit(pending, std::move(*permit));
    return (this->*next)(std::move(pending));
  }

  admission_.enter(bytes, [this, next, pending = std::move(pending)](auto permit) mutable {
    if (permit) {
      give_permit(pending, std::move(*permit));
      return (this->*next)(std::move(pending));
    }
    pending.done(stopping_ ? RequestError{ErrorCode::retry, "this node is stopping"}
                           : RequestError{ErrorCode::overloaded,
                                          "too many writes are waiting for the disk; retry later"});
  });
}

void Pipeline::close_admission() {
  stopping_ = true;
  admission_.close();
}

void Pipeline::stop() {
  const ReplicaThreads& threads = context_.threads;
  if (cluster_) cluster_->stop();
  sequencer_.stop();
  threads.writer->stop();
  threads.syncer->stop();
  threads.admin_readers->stop();
  // The reader threads stop after the sequencer, because its last responses may read messages.
  threads.readers->stop();
  threads.apply->stop();
  threads.checkpoint->stop();
}

void Pipeline::close() {
  if (sequencer_.stopped_cause().empty()) {
    if (auto written = checkpointer_.finish(); !written)
      context_.log.error("last_checkpoint_failed", {{"reason", written.error().what}});
  }
  if (auto closed = context_.logs.close(); !closed)
    context_.log.error("close_failed", {{"reason", closed.error().what}});
}

std::int64_t Pipeline::log_time_offset_us() const {
  const auto leaders = cluster_ ? cluster_->router().leader_clock_offset_us() : std::nullopt;
  return leaders.value_or(sequencer_.clock_lead_us());
}

ReplicaGauges Pipeline::gauges() const {
  ReplicaGauges out;
  const auto logs = context_.logs.stats();
  const auto map = context_.checkpoint.usage();

  // Read the indexes from the last stage of the pipeline to the first, so that `durable` never appears to be
  // ahead of `applied`, nor `applied` ahead of `committed`.
  out.durable = checkpointer_.durable().value;
  out.applied = sequencer_.applied().value;
  out.committed = sequencer_.replicator().committed().value;
  out.log_index =
      cluster_ ? cluster_->replication().status().last.value : sequencer_.replicator().next_index().value - 1;
  out.inflight = sequencer_.in_flight();

  out.log_files = logs.files;
  out.log_bytes = logs.bytes;
  out.map_used_pct = map.map_bytes == 0 ? 0 : map.used_bytes * 100 / map.map_bytes;
  out.storage_full = disk_limit_.reached();
  out.disk_used_pct = disk_limit_.used_pct();
  out.disk_high_pct = disk_limit_.thresholds().high_pct;
  out.disk_free_bytes = disk_limit_.free_bytes();
  out.syncs = logs.syncs;
  out.sync_us = logs.sync_us;

  out.stall_us = sequencer_.applier().stall_us();
  out.plan_step_us = sequencer_.plan_steps().longest_us();
  out.apply_step_us = sequencer_.apply_steps().longest_us();

  out.memory_pressure = memory_.reached();
  out.memory_used_bytes = memory_.used_bytes();
  out.memory_limit_bytes = context_.settings.memory.limit_bytes;
  out.tenant_limit_bytes = context_.settings.memory.tenant_bytes_max;

  const IdIndex::Stats ids = ids_.stats();
  out.dedup_row_bytes = append_row_bytes(context_.store);
  out.dedup_filter_bytes = ids.filter_bytes;
  out.dedup_indexed_ids = ids.ids;
  out.dedup_lookups = ids.lookups;
  return out;
}

void Pipeline::on_checkpoint_error(const Error& cause) {
  if (cause.code == Errc::corrupt) abort_on_corruption(context_.store, cause);
  sequencer_.poison(Error{cause.code, "store checkpoint failed: " + cause.what});
}

}  // namespace queen::broker
