// Reads what Raft needs from a data directory at startup. Error texts are written for the operator.
#pragma once

#include <string>

#include "base/clock.h"
#include "base/log.h"
#include "replica/raft/settings.h"
#include "replica/raft/state_files.h"
#include "store/view.h"

namespace queen::replica {

// The references are borrowed for one call.
struct RaftDirectory {
  disk::Disk& disk;
  std::string path;
  const RaftSettings& settings;
  Logger log;
};

// Loads raft/state.json, or durably creates it in a directory without data. Call it before the logs are
// opened. Errors: invalid (the directory belongs to the local replicator or to another node), unavailable.
enum class HasData : bool { no, yes };
Result<SavedState> claim_directory(const RaftDirectory& directory, HasData has_data, Random& random);

// Durably records that recovery is about to remove entries that this node may have acknowledged. `synced` is
// as in qlog::TailCut. Errors: full, busy, unavailable.
Status record_doubt(const RaftDirectory& directory, SavedState& state, EntryIndex synced);

// Returns the options with which a member opens its logs. They refer to the first two arguments.
qlog::Options member_log_options(const RaftDirectory& directory, SavedState& state, const store::View& store,
                                 qlog::Options options);

// Returns the membership of the checkpoint in `store`, which is empty if it has none.
Membership checkpoint_membership(const store::View& store);
// Returns the term of an entry that `store` has applied, or 0 if it is unknown.
std::uint64_t applied_term_at(const store::View& store, EntryIndex index);

struct RecoveredRaft {
  SavedState state;
  RecoveredLog log;
  // The cut of this start, unless the node was in doubt before it. The caller of recover_raft() sets it.
  std::optional<qlog::KeptCut> sole_cut = std::nullopt;
};
// Combines `state` with the checkpoint in `store` and the entries above it, and carries out
// RaftSettings::force_recover. Errors: corrupt, invalid (the recovery is refused), unavailable.
Result<RecoveredRaft> recover_raft(RaftDirectory directory, SavedState state, const store::View& store,
                                   qlog::QueueLogs& logs, Clock& clock);

}  // namespace queen::replica
