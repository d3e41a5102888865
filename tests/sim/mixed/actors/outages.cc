// Faults that scripts cause, backups, and the waits of stories.
//
// A fault that ends after some time cannot show a deadlock: whatever was refused meanwhile succeeds later. So
// a shortage of disk space or memory ends as it does on a real node, only when the broker has done the work
// that frees something. If that work needs what is short, the shortage never ends and the history fails.
#include "broker/backup/snapshot_source.h"
#include "replica/raft/snapshot/file_tree.h"
#include "replica/raft/snapshot/snapshot_format.h"
#include "sim/mixed/actors/steps.h"

namespace queen::sim::actor {
namespace {

// Shortages

enum class Resource : bool { disk, memory };

void set_short(Stage& stage, Resource resource, bool is_short) {
  constexpr std::uint64_t kAboveWatermarkPct = 95;
  for (SimNode* node : stage.harness.clients.nodes()) {
    if (resource == Resource::memory) node->memory_used_pct = is_short ? kAboveWatermarkPct : 0;
    if (resource == Resource::disk) node->env().disk.set_foreign_pct(is_short ? kAboveWatermarkPct : 0);
  }
}

// Returns what the broker has yet to free of the messages that were pushed before `before_us`; empty if
// nothing.
std::string work_that_frees(const MixedModel& model, std::int64_t before_us) {
  for (const auto& [name, queue] : model.state().queues) {
    for (const auto& [partition, now] : queue.partitions) {
      const PartitionName where{name, partition};
      if (model.oldest_unmirrored_us(where) < before_us) return "the sink in " + name;
      if (model.awaits_expiry(where, before_us)) return "retention by age in " + name;
      if (model.exceeds_limit(where)) return "retention by count or size in " + name;
      if (now.erasure && now.erasure->completed_at == 0) return "an erasure in " + name;
    }
    if (model.exceeds_dead_letter_bounds(name)) return "the dead letters of " + name;
  }
  return "";
}

Task<void> keep_short(Turn turn, Resource resource) {
  Stage& stage = turn.stage;
  const std::int64_t before_us = turn.model().state().time_us + 1;
  const std::int64_t earliest_end_us = turn.now_us() + turn.rng().between(300 * kMsUs, 2 * kSecondUs);
  ++stage.shortages;
  turn.count(resource == Resource::disk ? MixedEvent::disk_short : MixedEvent::memory_short);

  for (Patience patience(stage);;) {
    set_short(stage, resource, true);  // another shortage may have ended
    co_await turn.client.sleep(kPollUs);
    const std::string work = work_that_frees(turn.model(), before_us);
    if (work.empty() && turn.now_us() >= earliest_end_us) break;
    if (patience.is_over())
      turn.client.trace().violate("work that frees a resource is not refused for lack of it",
                                  "still waiting for {}", work);
  }

  set_short(stage, resource, false);
  --stage.shortages;
}

// The script goes on once the nodes have noticed.
template <Resource kResource>
Task<void> run_short(Turn step) {
  const Turn turn{step.stage, step.stage.new_client(), step.where};
  step.stage.tasks.start(keep_short(turn, kResource));
  return step.client.sleep(2 * kPollUs);
}

// The sinks

// It resumes by itself, or with its node's next boot.
Task<void> stop_sink(Turn turn) {
  // Like a restart, a takeover begins anew the time within which cut_sinks_off() must be noticed.
  if (turn.stage.cuts > 0) co_return;

  const std::int64_t us = turn.rng().pick({kSecondUs, 2 * kSecondUs, 2 * kSecondUs});
  for (SimNode* node : turn.stage.harness.clients.nodes())
    for (std::size_t sink = 0; sink < node->sinks(); ++sink) node->freeze_sink(sink, us);
  co_return;
}

// A change of the columns takes a few milliseconds from its intent to its commit, so few faults meet one.
Task<void> interrupt_new_tree(Turn turn) {
  const auto is_changing = [&turn] {
    return turn.queue().intent_tree > turn.queue().pointer.columns.revision;
  };
  for (int polls = 0; polls < 1'500 && !is_changing(); ++polls) co_await turn.client.sleep(kMsUs);
  if (!is_changing()) co_return;

  turn.stage.harness.mixed_counts.add(MixedEvent::new_tree_interrupted);
  co_await stop_sink(turn);
}

bool sinks_say_healthy(const Stage& stage) {
  for (SimNode* node : stage.harness.clients.nodes())
    for (std::size_t sink = 0; sink < node->sinks(); ++sink)
      if (!node->sink_healthy(sink)) return false;
  return true;
}

// Fails every request of the sinks to the bucket or to KV, until they must have noticed. That takes
// a while after the last restart, so the time counts from the end of the other faults.
Task<void> cut_sinks_off(Turn turn) {
  constexpr std::int64_t kCutUs = 40 * kSecondUs, kStuckUs = 35 * kSecondUs;
  Harness& harness = turn.stage.harness;
  const bool from_bucket = turn.rng().chance(50);
  const auto fail_requests = [&](bool fail) {
    if (from_bucket) {
      harness.bucket.faults.rejected_pct = fail ? 100 : 0;
      harness.bucket.faults.denies = false;
    } else {
      for (SimNode* node : harness.clients.nodes()) node->sink_port().faults.kv_refused = fail;
    }
  };

  ++turn.stage.cuts;
  for (std::int64_t since_us = turn.now_us(); turn.now_us() < since_us + kCutUs;) {
    fail_requests(true);  // the end of the other faults resets it
    if (!turn.stage.is_quiet()) since_us = turn.now_us();
    co_await turn.client.sleep(kPollUs / 2);
  }

  const std::int64_t stuck_since_us = turn.model().oldest_unmirrored_us(turn.where);
  const std::int64_t now_us = kEpochUs + turn.now_us();
  if (stuck_since_us < now_us - kStuckUs) {
    turn.count(MixedEvent::sink_stuck);
    if (sinks_say_healthy(turn.stage))
      turn.client.trace().violate("nothing that is stuck reports itself healthy",
                                  "the sink cannot reach its {}", from_bucket ? "bucket" : "keys");
  }
  fail_requests(false);
  --turn.stage.cuts;
}

Task<void> begin_cut(Turn step) {
  if (step.queue().mirrored && step.stage.cuts == 0) {
    const Turn turn{step.stage, step.stage.new_client(), step.where};
    step.stage.tasks.start(cut_sinks_off(turn));
  }
  co_return;
}

// Backups

// Moves the snapshot in `directory` to a disk of its own. Returns null if that fails.
std::unique_ptr<disk::RamDisk> download(disk::Disk& from, const std::string& directory) {
  auto to = std::make_unique<disk::RamDisk>();
  Status done = to->make_dirs(kDataDirectory);
  if (done)
    done = replica::walk_tree(from, directory, [&](const replica::TreeEntry& entry) -> Status {
      const std::string path = fmt::format("{}/{}", kDataDirectory, entry.relative);
      if (entry.kind != replica::TreeEntry::Kind::file) return to->make_dirs(path);
      const auto bytes = disk::read_file(from, entry.path, UINT32_MAX);
      return bytes ? disk::replace_file(*to, path, *bytes) : Status(bytes.error());
    });
  if (replica::clear_tree(from, directory)) ignore(from.remove_dir(directory), "the next boot removes it");
  return done ? std::move(to) : nullptr;
}

// Follows the backup route. The call is not a client's, because a snapshot may outlast any timeout.
void begin_backup(Stage& stage, SimNode& node, std::shared_ptr<MixedBackup> backup, const Uuid& id) {
  const std::string directory =
      fmt::format("{}/backup-{}", replica::snapshots_directory(node.directory()), id.str());
  if (!node.env().disk.make_dirs(directory)) return;
  queen::start(node.broker().admin().snapshots()->create(directory),
               [&stage, &node, backup, directory,
                alive = node.alive()](RequestResult<broker::GroupSnapshot> snapshot) {
                 if (!*alive) return;
                 backup->disk = download(node.env().disk, directory);
                 if (!snapshot || !backup->disk) return;
                 stage.harness.trace.note("client", "has a backup of entry {}", snapshot->index.value);
                 backup->snapshot = *std::move(snapshot);
                 backup->ended = stage.model;
                 stage.backup = backup;
               });
}

Task<void> back_up(Turn turn) {
  const std::vector<SimNode*> nodes = turn.stage.harness.clients.nodes();
  SimNode& node = *nodes[turn.rng().below(nodes.size())];
  if (!*node.alive() || !node.up() || node.powered_off()) co_return;
  const auto backup = std::make_shared<MixedBackup>(MixedBackup{turn.model(), turn.model()});
  if (nodes.size() == 1 && turn.rng().chance(50)) {
    backup->disk = node.env().disk.copy();
    backup->disk->end_process();
    turn.stage.backup = backup;
    co_return;
  }
  node.calls().post([&stage = turn.stage, &node, backup, id = turn.client.uuid(), alive = node.alive()] {
    if (*alive) begin_backup(stage, node, backup, id);
  });
  std::function<bool()> done = [&] { return turn.stage.backup == backup; };
  if (turn.rng().chance(70)) co_await await_state(turn, std::move(done));
}

// The waits of stories

Task<void> await_mirror(Turn turn) {
  const std::int64_t now_us = turn.model().state().time_us;
  return await_state(turn, [turn, now_us] { return turn.model().oldest_unmirrored_us(turn.where) > now_us; });
}

Task<void> await_removal(Turn turn) {
  return await_state(turn, [turn, start = turn.partition().start] { return turn.partition().start > start; });
}

Task<void> await_compaction(Turn turn) {
  return await_state(turn, [turn, end = turn.partition().end] { return turn.partition().ids_start >= end; });
}

Task<void> await_base(Turn turn) {
  return await_state(turn, [turn, end = turn.partition().end] { return turn.partition().start + 1 >= end; });
}

Task<void> await_pass(Turn turn) {
  for (int polls = 0; polls < 1'000; ++polls) {
    if (turn.partition().base && turn.partition().base->pass.records > 0) co_return;
    co_await turn.client.sleep(2 * kMsUs);
  }
}

Task<void> await_expiry(Turn turn) {
  return await_state(turn,
                     [turn] { return !turn.queue().mirrored || turn.queue().pointer.expired_before > 0; });
}

constexpr Actor kOutages[] = {
    {"stop-sink", 1, stop_sink},
    {"back-up", 1, back_up},
    {"interrupt-new-tree", 1, interrupt_new_tree, Theme::columns},
    {"fill-disk", 1, run_short<Resource::disk>, Theme::shortages},
    {"fill-memory", 1, run_short<Resource::memory>, Theme::shortages},
    {"cut-sinks-off", 0, begin_cut, Theme::shortages},
    {"wait", 0, [](Turn turn) { return turn.client.sleep(600 * kMsUs); }},
    {"await-mirror", 0, await_mirror},
    {"await-removal", 0, await_removal},
    {"await-compaction", 0, await_compaction},
    {"await-base", 0, await_base},
    {"await-pass", 0, await_pass},
    {"await-expiry", 0, await_expiry},
};

}  // namespace

std::span<const Actor> outages() {
  return kOutages;
}

}  // namespace queen::sim::actor
