#include "mirror/commit/commit_sequence.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/invariant.h"
#include "lake/inference.h"
#include "mirror/commit/crash_point.h"
#include "mirror/commit/redo.h"
#include "mirror/commit/window_columns.h"
#include "sink_runtime/bucket/bucket_calls.h"
#include "sink_runtime/bucket/last_window.h"

namespace queen::sink {
namespace {

bool needs_new_fill(const lake::Columns& current, const Misfits& misfits, const lake::Columns& next) {
  const auto is_new = [&current](const lake::RevisionRange& range) {
    return range.before > current.revision;
  };
  const auto is_due = [&](const lake::Refill& refill) {
    return refill.before > current.revision && misfits.count_of(refill.id) > 0;
  };
  return next.is_tree() && next.revision != current.revision &&
         (std::ranges::any_of(lake::unfilled_revisions(next), is_new) ||
          std::ranges::any_of(lake::refills_of(next), is_due));
}

// A redo reads earlier objects, and decoded values may be much larger than their records.
UploadSize size_of(const UploadAction& action, const WindowUpload& upload) {
  constexpr std::uint64_t kSmallWeightMax = 64 << 10;
  const bool is_small = !action.redo && !upload.decoder && action.plan->weight <= kSmallWeightMax;
  return is_small ? UploadSize::small : UploadSize::any;
}

}  // namespace

void CommitSequence::restored(const Restored& restored) {
  rows_.restored(restored);
  ledger_.restored(restored);
  restored_at_us_ = context_.now_us();
  context_.schedule.filled_revision = 0;  // a redo may add objects with other columns
}

// The declared columns decide how values are decoded, and the decoded values which columns are inferred.
Task<JobResult<void>> CommitSequence::choose_parquet_format(const WindowPlan& plan, WindowFormat& format) {
  const SchemaBytes schema_bytes = [this] { return table_.schema_bytes(); };
  auto declared = co_await read_declared_columns(context_, lease_, pointer_, schema_bytes);
  if (!declared) co_return std::move(declared.error());
  format.columns = *declared;

  auto decoder = co_await choose_decoder(context_, lease_, plan, format, schema_lookups_);
  if (!decoder) co_return std::move(decoder.error());
  decoder_ = std::move(*decoder);

  if (format.columns.automatic || (decoder_ && !format.columns.empty())) {
    auto inferred = co_await infer_window_columns(context_, lease_, plan, format.columns,
                                                  decoder_ ? &*decoder_ : nullptr, schema_bytes);
    if (!inferred) co_return std::move(inferred.error());
    format.columns = std::move(*inferred);
  }

  auto whole = co_await keep_columns_whole(context_, pointer_, plan, *declared, format.columns,
                                           decoder_ ? &*decoder_ : nullptr);
  if (!whole) co_return std::move(whole.error());
  format.columns = std::move(*whole);
  context_.columns_deadline_us.reset();
  format.identity_columns = context_.sink.calls.reads_beyond_retention(context_.queue);
  co_return co_await note_fields_with_values(context_, plan, format.columns, decoder_ ? &*decoder_ : nullptr);
}

Task<JobResult<void>> CommitSequence::write_intent(IntentAction action) {
  INVARIANT(action.bounds.k == pointer_.k + 1, "the intent of window {} follows window {}", action.bounds.k,
            pointer_.k);
  INVARIANT(!finished_, "the intent of window {} replaces that of an uploaded window", action.bounds.k);
  INVARIANT(action.lost_ranges <= action.offsets.size(), "{} of {} ranges are lost", action.lost_ranges,
            action.offsets.size());

  context_.set_state(QueueState::intent);
  WindowFormat format{.kind = context_.sink.unit.kind, .layout = context_.sink.unit.layout};
  if (format.kind.format == lake::Format::parquet) {
    auto chosen = co_await choose_parquet_format(*action.plan, format);
    if (!chosen) co_return chosen;
  }

  const std::string writer = lake::writer_string(format.kind, context_.sink.version);
  Intent intent = make_intent(action.bounds, format, writer);
  intent.details = IntentDetails{.bucket = context_.sink.unit.bucket,
                                 .prefix = context_.path.prefix,
                                 .align = std::string(name_of(context_.sink.unit.align)),
                                 .records = action.records,
                                 .offsets = std::move(action.offsets),
                                 .lost_ranges = action.lost_ranges};

  auto written = co_await rows_.write_intent(encode(intent), intent.tree, intent.columns);
  if (!written) co_return written;
  format_ = std::move(format);
  co_return pass_crash_point(context_.sink, CrashPoint::after_intent);
}

Task<JobResult<CommitSequence::Uploaded>> CommitSequence::upload(UploadAction action) {
  INVARIANT(action.plan->bounds.k == pointer_.k + 1, "window {} is uploaded after window {}",
            action.plan->bounds.k, pointer_.k);
  INVARIANT(!finished_, "window {} is uploaded twice", action.plan->bounds.k);

  context_.set_state(QueueState::upload);
  WindowUpload upload;
  upload.spec = {format_, context_.path, context_.sink.unit.align, context_.sink.version};

  // The records to upload count against the memory budget until the last object is built from them, so that
  // an unresponsive bucket cannot exhaust memory.
  context_.report_memory(context_.row.buffered_bytes + action.plan->weight);
  co_await delay_at_boundary(context_, action);

  if (action.redo) {
    auto found = co_await look_for_earlier_upload(action);
    if (!found || *found == Uploaded::earlier) co_return found;
  }

  upload.decoder = std::exchange(decoder_, std::nullopt);
  const WindowSlot slot = co_await context_.sink.acquire_window_slot(size_of(action, upload));
  upload.reserved_slot = slot.reserved;
  JobResult<void> done;
  if (action.redo) done = co_await prepare_redo(action, upload);
  if (done) done = co_await put_window(std::move(action), std::move(upload));
  if (!done) co_return std::move(done.error());
  co_return Uploaded::now;
}

// Lets the earlier attempts at an interrupted upload end, and adopts their window if one has finished it.
// Otherwise restores the window's decoder, and returns Uploaded::now.
Task<JobResult<CommitSequence::Uploaded>> CommitSequence::look_for_earlier_upload(
    const UploadAction& action) {
  auto done = check_redo_supported(context_, *action.redo);
  if (done) done = co_await wait_for_earlier_attempts(context_, lease_, action, restored_at_us_);
  if (!done) co_return std::move(done.error());

  const WindowFormat format = *format_of(*action.redo);
  auto decoder = co_await restore_decoder(context_, lease_, *action.plan, format);
  if (!decoder) co_return std::move(decoder.error());
  decoder_ = std::move(*decoder);

  auto found = co_await find_finished(context_, lease_, pointer_, *action.redo);
  if (!found) co_return std::move(found.error());
  if (!*found) co_return Uploaded::now;

  decoder_.reset();
  adopt(**found);
  co_return Uploaded::earlier;
}

void CommitSequence::adopt(const Manifest& manifest) {
  INVARIANT(!finished_, "window {} is adopted after the upload of window {}", manifest.bounds.k,
            finished_->manifest.bounds.k);
  finished_ = Finished{manifest_key(context_.redo_path, manifest.bounds.k), manifest};
  context_.log.info("redo_from_finished_upload", {{"k", manifest.bounds.k}, {"records", manifest.records}});
}

// Prepares to repeat an interrupted upload. Takes the format and key prefix from the intent, the KV row that
// announced the upload, and decides which objects in the bucket stay. They are overwritten only if this
// attempt produces the same keys and bytes.
Task<JobResult<void>> CommitSequence::prepare_redo(const UploadAction& action, WindowUpload& upload) {
  INVARIANT(action.redo.has_value(), "window {} is redone without an intent", action.plan->bounds.k);
  const Intent& intent = *action.redo;
  ObjectSpec& spec = upload.spec;
  spec.format = *format_of(intent);
  spec.path = context_.redo_path;
  spec.align = *parse_align(intent.details.align);
  ledger_.begin_redo(intent);

  auto kept = co_await choose_kept_objects(context_, lease_, action, spec);
  if (!kept) co_return std::move(kept.error());
  upload.kept = std::move(*kept);
  if (intent.writer == lake::writer_string(spec.format.kind, context_.sink.version)) co_return {};

  // This upload was begun by another build of Queen, whose objects may have other bytes. Note in the upload's
  // KV row that two builds have worked on it. Otherwise a later attempt by the first build would not wait for
  // this attempt's PUTs to end, and one of them could replace a committed object.
  Intent marked = intent;
  marked.details.other_writer = true;
  co_return co_await rows_.write_intent(encode(marked), std::nullopt, "");
}

Task<JobResult<void>> CommitSequence::put_window(UploadAction action, WindowUpload upload) {
  SinkContext& sink = context_.sink;
  WindowFormat& format = upload.spec.format;
  format.message_columns = co_await choose_message_columns(sink, pointer_, *action.plan, upload.kept);

  Manifest manifest = begin_manifest(*action.plan, format, sink.unit.sink, context_.path,
                                     lake::writer_string(format.kind, sink.version));
  if (action.redo) {
    add_earlier_attempt(manifest, action, upload.kept);
    ledger_.forget_erased_in_redo(manifest);
  }

  auto oldest = co_await put_window_objects(context_, lease_, std::move(action), upload, manifest);
  if (!oldest) co_return std::move(oldest.error());
  first_uploads_ = std::move(*oldest);
  co_return co_await put_manifest(std::move(manifest), upload.spec);
}

Task<JobResult<void>> CommitSequence::put_manifest(Manifest manifest, ObjectSpec spec) {
  if (pointer_.manifest != manifest_key(spec.path, manifest.bounds.k - 1))
    manifest.previous = pointer_.manifest;
  manifest.inventory = pointer_.inventory;
  manifest.abandoned = pointer_.abandoned;
  manifest.queue_encrypted = context_.sink.calls.encrypts(context_.queue);
  if (context_.sink.calls.upgrade_complete())
    manifest.records_skipped = std::max(ledger_.skipped(), pointer_.records_skipped);
  manifest.committed_at_us = context_.sink.executor.clock().wall_us();

  const std::string key = manifest_key(spec.path, manifest.bounds.k);
  auto body = std::make_shared<const Bytes>(encode(manifest));
  auto uploaded = co_await put_object(context_, lease_, key, std::move(body), "application/json",
                                      IfExists::overwrite_as_owner);
  if (!uploaded) co_return uploaded;

  finished_ = Finished{key, std::move(manifest)};
  co_return pass_crash_point(context_.sink, CrashPoint::after_upload);
}

Task<JobResult<void>> CommitSequence::commit(CommitAction action) {
  INVARIANT(action.k == pointer_.k + 1, "window {} is committed after window {}", action.k, pointer_.k);
  context_.set_state(QueueState::commit);
  INVARIANT(finished_.has_value(), "window {} has no finished upload to commit", action.k);

  const Manifest& manifest = finished_->manifest;
  Committed next = pointer_;
  next.k = action.k;
  next.t_end = action.t_end;
  next.manifest = finished_->key;
  next.records = manifest.records;
  next.bytes = manifest.bytes;
  next.dropped = false;
  next.records_skipped = manifest.records_skipped;
  if (manifest.message_columns) next.message_columns = true;
  next.advance_columns(manifest.columns, manifest.misfits);
  if (const auto& window = manifest.decoding)
    next.decoding = {std::max(next.decoding.schema_row, window->schema_row),
                     next.decoding.undecoded + window->undecoded};

  // Queries fail or lack values until the older files are filled, so that does not wait.
  if (pointer_.k > 0 && needs_new_fill(pointer_.columns, pointer_.misfits, next.columns))
    context_.maintenance_wanted = true;

  if (context_.sink.unit.table == TableFormat::iceberg) {
    auto table = co_await table_.append(pointer_, manifest);
    if (!table) co_return std::move(table.error());
    next.table = std::move(*table);
  }
  if (auto alive = pass_crash_point(context_.sink, CrashPoint::before_commit); !alive) co_return alive;

  const std::vector<ManifestObject> uploads = std::exchange(first_uploads_, {});
  auto checked = co_await check_before_commit(context_, lease_, pointer_, uploads);
  if (!checked) co_return checked;
  next.committed_at_ms = context_.sink.executor.clock().wall_us() / 1000;

  std::optional<LossCount> lost = ledger_.count_for_window(manifest);
  co_return co_await write_pointer(std::move(next), std::move(lost));
}

void CommitSequence::committed(const EngineStatus& status) {
  INVARIANT(status.k == pointer_.k, "the engine is at window {}, and the pointer at {}", status.k,
            pointer_.k);
  INVARIANT(finished_.has_value(), "window {} was committed without an upload", status.k);

  const Manifest done = std::move(finished_->manifest);
  finished_.reset();
  const std::uint64_t lost = ledger_.end_window(done);

  QueueRow& row = context_.row;
  row.windows_committed += 1;
  row.records += done.records;
  row.bytes += done.bytes;
  context_.sink.shared.metrics.count_window(context_.sink.tenant, context_.queue,
                                            lake::parse_format(done.format).value_or(lake::Format::jsonl),
                                            {.records = done.records,
                                             .bytes = done.bytes,
                                             .misfits = done.misfits.values(),
                                             .undecoded = done.decoding ? done.decoding->undecoded : 0});

  const double lag = static_cast<double>(status.lag_us.value_or(0)) / 1e6;
  context_.log.info("window committed", {{"k", status.k},
                                         {"records", done.records},
                                         {"bytes", done.bytes},
                                         {"t_end", status.t_end.value_or(0)},
                                         {"lag_seconds", lag},
                                         {"lost", lost}});
  for (const LostRange& range : done.lost)
    context_.log.warn(
        "records_lost",
        {{"k", status.k}, {"partition", range.partition}, {"from", range.from}, {"to", range.to}});
}

// Commits a maintenance change to the lake, such as a merge of files. Its files are all in the bucket before
// `intent`, which describes the change, is saved in the KV store, and every attempt writes the same manifest.
// So a retry need not wait for earlier PUTs. A saved change is never abandoned, because a late PUT of its
// manifest could then replace that of another commit with the same number.
Task<JobResult<void>> CommitSequence::commit_maintenance(MaintenanceIntent intent, Redo redo) {
  INVARIANT(!finished_, "maintenance window {} replaces an uploaded window", intent.k);
  JobResult<void> done;
  if (redo == Redo::no) {
    INVARIANT(intent.k == pointer_.k + 1, "maintenance window {} follows window {}", intent.k, pointer_.k);
    done = co_await rows_.write_intent(encode(intent), intent.tree, intent.columns);
  }
  if (!done) co_return done;
  if (auto alive = pass_crash_point(context_.sink, CrashPoint::after_intent); !alive) co_return alive;

  LakePath path = context_.path;
  if (intent.bucket == context_.sink.unit.bucket) path.prefix = intent.prefix;
  Manifest window = maintenance_manifest(intent, pointer_, context_.sink.unit.sink, path);
  window.queue_encrypted = context_.sink.calls.encrypts(context_.queue);

  Committed next = intent.operation == Operation::drop ? Committed() : pointer_;
  next.k = next.maintained_k = intent.k;
  next.t_end = pointer_.t_end;
  next.manifest = manifest_key(path, intent.k);
  next.records = next.bytes = 0;
  next.committed_at_ms = context_.sink.executor.clock().wall_us() / 1000;
  if (intent.misfits) next.misfits = Misfits::of(*intent.misfits);
  next.advance_columns(window.columns, {});
  next.inventory = intent.inventory;
  next.expired_before = intent.expired_before;
  if (intent.operation == Operation::drop) next.dropped = true;

  auto body = std::make_shared<const Bytes>(encode(window));
  done = co_await put_object(context_, lease_, next.manifest, std::move(body), "application/json");
  if (!done) co_return done;
  if (auto alive = pass_crash_point(context_.sink, CrashPoint::after_upload); !alive) co_return alive;

  auto location = co_await table_.append(pointer_, window);
  if (!location) co_return std::move(location.error());
  next.table = std::move(*location);
  if (auto alive = pass_crash_point(context_.sink, CrashPoint::before_commit); !alive) co_return alive;

  done = co_await check_bucket_not_behind(context_, lease_, pointer_);
  if (!done) co_return done;

  std::optional<LossCount> carried = ledger_.count_for_maintenance(intent.k);
  co_return co_await write_pointer(std::move(next), std::move(carried));
}

Task<JobResult<void>> CommitSequence::maintain_table(LastStep last) {
  if (context_.sink.unit.table != TableFormat::iceberg || pointer_.k == 0) co_return {};
  // This runs every few seconds for a queue that does not exist. Avoid loading its Iceberg table each time,
  // once the table and its version-hint.text are up to date.
  const bool current =
      context_.hinted_table == pointer_.table && iceberg::snapshot_of(pointer_.table) == pointer_.k;
  if (context_.absent && current) co_return {};

  do {
    auto table = co_await table_.catch_up(pointer_);
    if (!table) co_return std::move(table.error());
    if (*table != pointer_.table) {
      Committed next = pointer_;
      next.table = std::move(*table);
      auto written = co_await write_pointer(std::move(next));
      if (!written) co_return written;
    }
    co_await table_.publish();
  } while (last == LastStep::yes && table_.adopting() && !context_.interrupt.any());
  co_return {};
}

Task<JobResult<void>> CommitSequence::end_continuation() {
  Committed next = pointer_;
  next.unreported_from.reset();
  return write_pointer(std::move(next));
}

Task<JobResult<void>> CommitSequence::write_pointer(Committed next, std::optional<LossCount> lost) {
  std::vector<machine::KvOp> also;
  if (lost)
    also.push_back(
        kv_put(loss_total_key(context_.sink.unit.sink, context_.queue), encode(*lost), std::nullopt));
  auto written = co_await rows_.write_pointer(std::move(next), std::move(also));
  if (written && lost) ledger_.stored(std::move(*lost));
  co_return written;
}

}  // namespace queen::sink
