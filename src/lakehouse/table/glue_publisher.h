// Points a queue's tables in AWS Glue at their committed metadata (docs/guides/glue.md), in the background,
// so that no commit waits for Glue. The history table has one entry, and a table of latest rows another.
//
// An attempt reads the entry, then the table's pointer, and then updates the entry if its version is
// unchanged. In that order it cannot move the entry back, so it needs no lease and may outlast the run that
// started it. Creation and deletion have no version, so the owner checks the entry again once late requests
// have ended.
#pragma once

#include <memory>

#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

// Keeps a queue's entries in AWS Glue pointing at its committed Iceberg metadata. Used on the sink's
// executor. Does nothing if the sink has no Glue database. Await stop() before destroying it.
class GluePublisher {
 public:
  // `context` must outlive this object.
  explicit GluePublisher(QueueContext& context);
  ~GluePublisher();

  // Starts a background update of an entry in AWS Glue if `pointer`, the sink's last commit, or the latest
  // table has changed, or a periodic check is due. The task that copies the queue calls it after each step of
  // its work.
  void follow(const Committed& pointer);
  // Returns whether an update of Glue is running, or updates have been failing for less than
  // GlueSettings::wait_us.
  bool busy() const;
  // Returns the monotonic time until which follow() need not be called, unless there is a commit.
  std::int64_t next_duty_us() const;
  // Gives each running update of Glue a second to end, and then cancels it.
  Task<void> stop();

 private:
  class Entry;
  class HistoryEntry;
  class LatestEntry;

  void show_errors();

  QueueContext& context_;
  // Null without a Glue database.
  std::unique_ptr<HistoryEntry> history_;
  std::unique_ptr<LatestEntry> latest_;
};

}  // namespace queen::sink
