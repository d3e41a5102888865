// Carries out QUEEN_RAFT_APPLY_SKIP at startup: replaces entries that no node can apply by skip markers. See
// "Skip markers" in docs/internals/cluster.md. Error texts are written for the operator.
//
// The log is truncated and written again, and a crash in between would lose acknowledged entries. The new end
// of the log is therefore first saved in a journal, and a start that finds the journal repeats the rewrite.
#pragma once

#include <string>

#include "replica/raft/recovery.h"

namespace queen::replica {

enum class LogRewritten : bool { no, yes };

// Rewrites the log so that the entries named in RaftSettings::apply_skip, and the later entries with commands
// in the same terms, become placeholders. If a crash interrupted such a rewrite, finishes that instead.
// `store` is as of the checkpoint, and `logs` were just opened. After `yes`, which is durable, open the logs
// again and repeat the call. Errors: invalid (the skip is refused; nothing was changed), corrupt, full,
// unavailable.
Result<LogRewritten> skip_entries(RaftDirectory directory, const store::View& store, qlog::QueueLogs& logs);

// Returns the path of the journal file, which exists while skip_entries() is rewriting the log.
std::string skip_journal_path(const std::string& directory);

}  // namespace queen::replica
