#include "broker/cluster/directory_repair.h"

#include "broker/boot/boot.h"
#include "replica/raft/repair/log_repair.h"

namespace queen::broker {
namespace {

struct RunningRepair final : DirectoryRepair {
  std::optional<Status> result() const override { return repair->result(); }

  OpenedStorage storage;
  std::unique_ptr<replica::BootRepair> repair;
};

}  // namespace

Result<std::unique_ptr<DirectoryRepair>> DirectoryRepair::start(const Settings& settings, disk::Disk& disk,
                                                                Executor& executor, Random& random,
                                                                const Logger& log) {
  if (!settings.raft) return Error{Errc::not_found, "a single node has no peers"};
  const auto state = replica::load_state(disk, settings.directory);
  if (!state) return state.error();
  if (!*state || (*state)->node != settings.raft->self)
    return Error{Errc::not_found, "not this node's directory"};

  auto storage = open_store_only(settings, disk, executor.clock(), log);
  if (!storage) return std::move(storage).error();
  auto running = std::make_unique<RunningRepair>();
  running->storage = std::move(*storage);

  auto repair =
      replica::BootRepair::start({{disk, settings.directory, *settings.raft, log.with_target("raft")},
                                  **state,
                                  *running->storage.store,
                                  running->storage.durable,
                                  log_options(settings, executor.clock()),
                                  executor,
                                  random});
  if (!repair) return std::move(repair).error();
  running->repair = std::move(*repair);
  return std::unique_ptr<DirectoryRepair>(std::move(running));
}

}  // namespace queen::broker
