// Commits the windows of a queue, so that each record reaches the lake exactly once.
//
// A window has a number k and an interval of log time, which does not overlap that of the window before. It
// is closed only when no further record can appear in the interval, so its bounds determine its records. The
// bucket has no transactions, so the decisions are made in two rows of the broker's KV store:
//
//   1. intent          KV      window k has these bounds and this format
//   2. data objects    bucket  their keys and bytes follow from the intent and the log
//   3. manifest        bucket  lists the objects, and shows that all of them were uploaded
//   4. table metadata  bucket  named by its hash; no reader finds it before step 5
//   5. commit pointer  KV      the lake ends with window k
//   6. checkpoint      bucket  optional; saves the next owner from rereading the log
//
// The rule is that nothing of a window is uploaded before its intent is stored, and that a stored intent is
// carried out before any other window begins. A maintenance window, which adds no records, differs: its files
// are uploaded first, and its intent refers to them (see commit_maintenance()).
//
// Crashes. Before step 1 the bucket has nothing of the window, and the next owner may choose any bounds.
// After step 5 it begins at the pointer's end, and drops older records that it rereads. In between, it finds
// an intent with k = pointer.k + 1 and *redoes* that window: it commits the manifest if the upload is
// complete, and otherwise writes the same records to the same keys. Without the intent, a crash after the
// upload of [100, 200) could be followed by a window [100, 230) under another key, and the bucket would have
// the records of [100, 200) twice.
//
// Former owners. A node may go on after its lease has passed to another. Both rows are written only together
// with a check of the lease's version (ownership/lease.h), so that node can neither store an intent nor move
// the pointer. Its PUTs cannot be checked in this way, but they all belong to a stored intent, and so carry
// what the next owner writes to the same keys. A redo produces other bytes only if it is made by another
// build, or if the log has lost records since. It then waits QUEEN_S3_REDO_WAIT_MS for the earlier PUTs to
// end, which an owner sends only while its lease is valid. After that it keeps the objects that it finds,
// adds the others, and lists the records that are in none as lost.
//
// Restores. The two rows are in the same log as the records, so a backup brings back an old pointer, and
// window k + 1 would be written a second time with other bounds. Therefore a new owner writes nothing if the
// bucket has a window that neither row explains (restore.h), until the operator has the pointer moved to the
// end of the lake (continuation.h). If instead the bucket is replaced by an older copy, no window commits,
// because step 5 requires the manifest of window k - 1 (bucket/last_window.h).
//
// See docs/formats/bucket.md for the keys and documents.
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

// Belongs to one run of a queue. Call it on the sink's executor, one step at a time. Each step retries
// transient errors, and returns a RunStop if the run must end.
class CommitSequence {
 public:
  CommitSequence(QueueContext& context, Lease& lease) : context_(context), lease_(lease) {}
  void restored(const Restored& restored);
  // Takes the place of upload() if an earlier attempt has uploaded the whole window, with this manifest.
  void adopt(const Manifest& manifest);

  Task<std::optional<RunStop>> write_start(std::int64_t t_start);
  Task<std::optional<RunStop>> write_skipped(std::uint64_t records);
  // Clears Committed::unreported_from.
  Task<std::optional<RunStop>> end_continuation();
  Task<std::optional<RunStop>> write_baseline(Baseline baseline);
  // Logs and stores ranges that may be lost, replacing the queue's earlier report. `ranges` is not empty.
  Task<std::optional<RunStop>> write_unknown_loss(OffsetRanges ranges);
  // Adds the losses that the engine has found since the last commit to the queue's stored total. Those that
  // an earlier run has counted are left out, so that a loss which is found again counts once.
  Task<std::optional<RunStop>> count_lost(const WindowEngine& engine);
  // Lowers the number of losses that are counted but in no manifest to `uncommitted`, the number that this
  // run has found. The excess would otherwise be taken for a later loss, which would not be counted. Call it
  // once this run has examined every partition.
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

  // Commits a maintenance window, between two ordinary ones. With Redo::yes, an earlier run has stored the
  // intent.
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
  // The objects of `finished_` that were written first: those that a redo kept, and the first new one. See
  // check_before_commit().
  std::vector<ManifestObject> first_uploads_;
  Committed pointer_;  // as stored; `k` is 0 if there is none
  LossCount lost_;
  WindowFormat format_;                  // of the last intent that this run wrote
  std::optional<ValueDecoder> decoder_;  // for the same intent, until its upload
  TableWriter table_{context_, lease_};
  std::int64_t restored_at_us_ = 0;  // monotonic
  OffsetRanges redo_lost_;           // the lost ranges in the intent of the window being redone
  std::uint64_t redo_records_ = 0;   // record count of the first attempt at the window being redone
  std::optional<std::uint64_t> checkpoint_k_;
};

}  // namespace queen::sink
