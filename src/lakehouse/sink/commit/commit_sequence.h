// Makes a window durable by writing its intent, objects, manifest, table metadata, commit pointer and
// checkpoint, in that order. Each step retries transient errors and returns a RunStop if the run must end.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "sink/bucket/stored_window.h"
#include "sink/commit/restore.h"
#include "sink/context/sink_context.h"
#include "sink/decoding/value_decoder.h"
#include "sink/format/manifest.h"
#include "sink/format/object_builder.h"
#include "sink/table/table_writer.h"
#include "sink/window/window_engine.h"

namespace queen::sink {

// Belongs to one run of a queue. Call it on the sink's executor, one step at a time.
class CommitSequence {
 public:
  CommitSequence(QueueContext& context, Lease& lease) : context_(context), lease_(lease) {}
  void restored(const Restored& restored);
  // Uses the finished upload of an earlier attempt in place of upload().
  void adopt(const Manifest& manifest);

  Task<std::optional<RunStop>> write_start(std::int64_t t_start);
  Task<std::optional<RunStop>> write_skipped(std::uint64_t records);
  // Clears Committed::unreported_from.
  Task<std::optional<RunStop>> end_continuation();
  Task<std::optional<RunStop>> write_baseline(Baseline baseline);
  // Logs and stores ranges that may be lost, replacing the queue's earlier report. `ranges` is not empty.
  Task<std::optional<RunStop>> write_unknown_loss(OffsetRanges ranges);
  // Adds the engine's uncommitted losses that were not counted before to the queue's stored total,
  // so a run that detects the same loss again adds nothing.
  Task<std::optional<RunStop>> count_lost(const WindowEngine& engine);
  // Forgets what an earlier run counted beyond `uncommitted`, which would otherwise hide a later loss. Call
  // it once this run has examined every partition.
  void limit_uncommitted_lost(std::uint64_t uncommitted) {
    lost_.uncommitted = std::min(lost_.uncommitted, uncommitted);
  }
  Task<std::optional<RunStop>> write_intent(IntentAction action);
  // Builds and uploads the window. Sets `adopted` if it found and used an earlier finished upload instead.
  Task<std::optional<RunStop>> upload(UploadAction action, bool& adopted);
  Task<std::optional<RunStop>> commit(CommitAction action);
  // Updates metrics and logs the window. Call it after WindowEngine::on_committed().
  void committed(const EngineStatus& status);
  Task<std::optional<RunStop>> write_checkpoint(Checkpoint checkpoint);
  // Returns whether the last committed window has a checkpoint.
  bool checkpointed() const { return checkpoint_k_ == pointer_.k; }
  // Call it after each step. Updates the table's version hint, and adopts windows that the table lacks: a few
  // at a time, or all of them if the run is about to end.
  enum class LastStep : bool { no, yes };
  Task<std::optional<RunStop>> maintain_table(LastStep last);

  // Commits a maintenance window, between two others. With Redo::yes, an earlier run has stored the intent.
  enum class Redo : bool { no, yes };
  Task<std::optional<RunStop>> commit_maintenance(MaintenanceIntent intent, Redo redo);
  const Committed& pointer() const { return pointer_; }

  // Aborts the process if QUEEN_S3_CRASH_AT selects `point`. Returns true if a test's crash hook returned.
  bool maybe_crash(CrashPoint point);
  // Returns an error if this build cannot write the intent's format.
  std::optional<RunStop> check_redo_supported(const Intent& intent) const;

 private:
  Task<bool> put_checkpoint(std::string key, Checkpoint checkpoint);
  // An upload that is complete in the bucket.
  struct Finished {
    std::string key;  // of the manifest
    Manifest manifest;
  };
  // How one window is written.
  struct Upload {
    ObjectSpec spec;
    // Objects of an earlier attempt that stay as they are, by partition; the key is empty for layout
    // `merged`.
    std::map<std::string, StoredObject> kept;
    bool reserved_slot = false;
    std::optional<ValueDecoder> decoder;

    // How many bytes of a built object are not charged to the memory budget. An object is exempt only if it
    // occupies one of the node's shared slots. What decoding has added to its records is never exempt.
    std::uint64_t exempt_bytes(const WindowPlan& plan) const {
      if (reserved_slot) return 0;
      return decoder ? plan.weight : UINT64_MAX;
    }
  };

  bool repeats_objects(const UploadAction& action) const;
  Task<std::optional<RunStop>> wait_for_earlier_attempts(const UploadAction& action);
  Task<std::optional<RunStop>> prepare_redo(const UploadAction& action, Upload& upload);
  Task<std::optional<RunStop>> keep_stored_objects(const UploadAction& action, Upload& upload);
  Task<std::optional<RunStop>> fenced_put(const char* what, std::string key, std::string value,
                                          std::optional<std::uint64_t> expect,
                                          std::uint64_t* version = nullptr,
                                          std::optional<machine::KvOp> also = std::nullopt);
  Task<void> delay_at_boundary(const UploadAction& action);
  Manifest manifest_before_upload(const UploadAction& action, const Upload& upload);
  Task<std::optional<RunStop>> put_objects(UploadAction action, Upload upload);
  Task<std::optional<RunStop>> put_manifest(Manifest manifest, ObjectSpec spec);
  Task<std::optional<RunStop>> store_intent(std::string value);
  Task<std::optional<RunStop>> write_pointer(Committed next, std::optional<LossCount> lost = std::nullopt);
  LossCount loss_count_with(std::uint64_t uncommitted) const;
  void forget_erased_losses(const WindowEngine& engine);
  void loss_count_stored(LossCount count);
  std::uint64_t lost_in(const Manifest& manifest) const;

  QueueContext& context_;
  Lease& lease_;
  std::uint64_t committed_version_ = 0;
  std::uint64_t intent_version_ = 0;
  std::optional<Finished> finished_;
  std::vector<ManifestObject> first_uploads_;  // of that window: the kept objects, and the first new one
  Committed pointer_;                          // as stored; `k` is 0 if there is none
  LossCount lost_;
  WindowFormat format_;                  // of the intent that this run wrote last
  std::optional<ValueDecoder> decoder_;  // of that intent, until its upload
  TableWriter table_{context_, lease_};
  std::int64_t restored_at_us_ = 0;  // monotonic
  OffsetRanges redo_lost_;           // the lost ranges in the intent of the window being redone
  std::uint64_t redo_records_ = 0;   // record count of the first attempt at the window being redone
  std::optional<std::uint64_t> checkpoint_k_;
};

}  // namespace queen::sink
