// Applies committed entries to the store.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <optional>

#include "broker/health.h"
#include "broker/maintenance/checkpointer.h"
#include "broker/node_context.h"
#include "machine/apply/apply.h"
#include "replica/log_entry.h"

namespace queen::broker {

// Use it on the apply thread. failure() and skipped() are thread-safe.
class Applier {
 public:
  // Run for each entry, before its responses are sent.
  struct Hooks {
    std::function<void(const machine::Entry&)> before;
    std::function<void(const machine::Applied&)> after;
  };
  // The references outlive it.
  Applier(const NodeContext& node, Checkpointer& checkpointer, Hooks hooks);

  // Returns the decoded entry. Errors: corrupt; the store may be partly updated, and the node must stop.
  // `planned` may be null; see machine::apply_entry().
  Result<std::shared_ptr<const machine::Entry>> apply(const replica::LogEntry& entry,
                                                      const store::WriteSet* planned);

  // The entry that could not be applied, if any.
  std::optional<Health::ApplyFailure> failure() const;
  std::vector<Health::SkippedEntry> skipped() const;

 private:
  Error record_failure(Health::ApplyFailure failure);

  const NodeContext node_;
  Checkpointer& checkpointer_;
  const Hooks hooks_;
  mutable std::mutex mutex_;  // guards the next two
  std::optional<Health::ApplyFailure> failure_;
  std::vector<Health::SkippedEntry> skipped_;
};

}  // namespace queen::broker
