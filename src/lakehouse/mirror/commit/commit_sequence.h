// Commits the windows of a queue, so that each record reaches the lake exactly once.
//
// A window has a number k and an interval of log time. It begins where window k - 1 ends, or later only by
// hours or days that have no records, so each record from the sink's start on belongs to exactly one window.
// Log time increases with every entry, also across a change of leader: a new leader applies all inherited
// entries before it stamps new ones, and continues from the last applied timestamp. So no new record can
// appear before the time of the last entry that this node has applied, the *safe time*. A window is closed
// only when the safe time has reached its end and every partition has been read up to that end. Its bounds
// therefore determine its records.
//
// The bucket has no transactions, so the decisions are made in two rows of the broker's KV store:
//
//   1. intent          KV      window k has these bounds and this format
//   2. data objects    bucket  their keys and bytes follow from the intent and the log
//   3. manifest        bucket  lists the objects, and shows that all of them were uploaded
//   4. table metadata  bucket  named by its hash; no reader finds it before step 5
//   5. commit pointer  KV      the lake ends with window k, and its table is the one from step 4
//   6. checkpoint      bucket  optional; saves the next owner from rereading the log
//
// The rule is that nothing of a window is uploaded before its intent is stored, and that a stored intent is
// carried out before any other window begins. A maintenance window, which adds no records, differs: its files
// are uploaded first, and its intent refers to them (see commit_maintenance()).
//
// Readers. The broker's Iceberg catalog reads the location of the table metadata from the pointer, so step 5
// publishes the window and its snapshot together. Afterwards the location is copied to a hint file in the
// bucket, and to Glue if that is configured; those may lag, but never name an uncommitted snapshot.
//
// Crashes. Before step 1 the bucket has nothing of the window, and the next owner may choose any bounds.
// After step 5 it begins at the pointer's end, and drops older records that it rereads. In between, it finds
// an intent with k = pointer.k + 1 and *redoes* that window: it commits the manifest if the upload is
// complete, and otherwise writes the same records to the same keys. Without the intent, a crash after the
// upload of [100, 200) could be followed by a window [100, 230) under another key, and the bucket would have
// the records of [100, 200) twice.
//
// Retention. If the queue has the option retentionSinkHold, or the lake is a local directory, retention keeps
// every record after the pointer's end, for up to a week by default. Records can still leave the log
// uncopied: without that hold, after its time limit, through maxWaitTimeSeconds, or when their queue is
// deleted. A manifest then lists their offsets as lost (loss_check.h).
//
// Former owners. A node may go on after its lease has passed to another. Each write of either row forms one
// atomic, durable command with a check of the lease's version (ownership/lease.h), so that node can neither
// store an intent nor move the pointer. Its PUTs cannot be checked in this way, but those of steps 2 and 3
// belong to a stored intent, and so carry what the next owner writes to the same keys. The files of a
// maintenance window precede their intent, but are named by their hash, so they cannot replace other content
// and at worst stay unreferenced.
//
// A redo produces other bytes only if it is made by another build, or if the log has lost records since. It
// then waits QUEEN_S3_REDO_WAIT_MS, on the assumption that by then every earlier PUT has ended; an owner
// sends them only while its lease is valid. After that it downloads the objects that it finds, decodes them
// to learn their offsets, and keeps them. It adds the other objects, and lists the records that are in none
// as lost. A PUT that comes even later cannot replace an object if the store supports conditional writes, but
// it can add one that no manifest lists.
//
// Restores. The two rows are in the same log as the records, so a backup brings back an old pointer, and
// window k + 1 would be written a second time with other bounds. Therefore a new owner writes nothing if the
// bucket has a window that neither row explains (restore.h), until the operator has the pointer moved to the
// end of the lake (continuation.h). If instead the bucket is replaced by an older copy, no window commits,
// because step 5 requires the manifest of window k - 1 (bucket/last_window.h).
//
// This class orders the steps. commit_rows.h has steps 1 and 5, window_objects.h and redo.h step 2, and
// checkpoint_writer.h step 6. See docs/formats/bucket.md for the keys and documents.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "mirror/commit/commit_rows.h"
#include "mirror/commit/loss_ledger.h"
#include "mirror/commit/restore.h"
#include "mirror/commit/window_objects.h"
#include "mirror/window/window_engine.h"
#include "sink_format/manifest.h"
#include "sink_runtime/context/sink_context.h"
#include "sink_runtime/registry/schema_lookup.h"
#include "table/table_writer.h"

namespace queen::sink {

// Uploads and commits one queue's windows of records, from the claim of the queue's lease until its release.
// Call it on the sink's executor, one method at a time. Each retries transient errors, and fails if work on
// the queue must end.
class CommitSequence {
 public:
  CommitSequence(QueueContext& context, Lease& lease) : context_(context), lease_(lease) {}
  void restored(const Restored& restored);
  const Committed& pointer() const { return rows_.pointer(); }
  LossLedger& ledger() { return ledger_; }

  Task<JobResult<void>> write_intent(IntentAction action);
  // upload() encodes and uploads the window's data objects and manifest, unless it finds that an earlier
  // attempt had finished the upload, and adopts that instead.
  enum class Uploaded : bool { now, earlier };
  Task<JobResult<Uploaded>> upload(UploadAction action);
  // Prepares to commit the records that `manifest` lists, which an interrupted attempt has already uploaded
  // in full. Call it instead of upload().
  void adopt(const Manifest& manifest);
  Task<JobResult<void>> commit(CommitAction action);
  // Updates the metrics and writes a log line for the window that was just committed. Call it after
  // WindowEngine::on_committed().
  void committed(const EngineStatus& status);

  // Call maintain_table() after each step of copying the queue. It updates the Iceberg table's
  // version-hint.text, and adds committed windows that the table lacks: a few at a time, or all of them with
  // LastStep::yes.
  enum class LastStep : bool { no, yes };
  Task<JobResult<void>> maintain_table(LastStep last);
  std::int64_t hint_due_us() const { return table_.hint_due_us(); }

  // commit_maintenance() commits a merge, expiry or other change of the table's files, between two windows of
  // records. With Redo::yes it finishes a commit whose announcement, `intent`, is already in the KV store.
  enum class Redo : bool { no, yes };
  Task<JobResult<void>> commit_maintenance(MaintenanceIntent intent, Redo redo);

  // Clears the note in the queue's commit row that, after a restore, some lost records may not be reported in
  // a manifest yet (Committed::unreported_from).
  Task<JobResult<void>> end_continuation();

 private:
  // A window whose data objects and manifest are all in the bucket, but which is not yet committed.
  struct Finished {
    std::string key;  // bucket key of the window's manifest
    Manifest manifest;
  };

  Task<JobResult<void>> choose_parquet_format(const WindowPlan& plan, WindowFormat& format);
  Task<JobResult<Uploaded>> look_for_earlier_upload(const UploadAction& action);
  Task<JobResult<void>> prepare_redo(const UploadAction& action, WindowUpload& upload);
  Task<JobResult<void>> put_window(UploadAction action, WindowUpload upload);
  Task<JobResult<void>> put_manifest(Manifest manifest, ObjectSpec spec);
  Task<JobResult<void>> write_pointer(Committed next, std::optional<LossCount> lost = std::nullopt);

  QueueContext& context_;
  Lease& lease_;
  CommitRows rows_{context_, lease_};
  const Committed& pointer_ = rows_.pointer();
  LossLedger ledger_{context_, lease_, pointer_};
  TableWriter table_{context_, lease_};
  LookupHistory schema_lookups_;
  std::int64_t restored_at_us_ = 0;  // monotonic time at which this node recovered the queue's state

  // From a window's intent until its upload: its file format, and what decodes its binary values to JSON.
  WindowFormat format_;
  std::optional<ValueDecoder> decoder_;
  // From its upload until its commit.
  std::optional<Finished> finished_;
  // The window's oldest data objects. Just before committing, the sink checks that they are still in the
  // bucket.
  std::vector<ManifestObject> first_uploads_;
};

}  // namespace queen::sink
