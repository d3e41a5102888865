#include "sink_runtime/monitoring/status.h"

#include <fmt/format.h>

#include <boost/describe/enum_to_string.hpp>
#include <set>

#include "json/writer.h"
#include "lake/record_writer.h"

namespace queen::sink {
namespace {

std::string table_json(const TableStatus& table) {
  JsonObject out;
  out.text_or_null("metadata", table.metadata).add("snapshot", table.snapshot);
  return out.add("windowsOmitted", table.windows_omitted).text_or_null("error", table.error).str();
}

std::string queue_json(const std::string& name, const QueueRow& row) {
  JsonObject out;
  out.text("name", name).add("ownedHere", row.owned_here).text_or_null("heldBy", row.held_by);
  out.text("state", name_of(row.state)).add("k", row.k).time("tEnd", row.t_end);
  out.time("completeThrough", row.complete_through).time("safeTime", row.safe_time);
  out.raw("lagSeconds", row.lag_us ? fmt::format("{}", static_cast<double>(*row.lag_us) / 1e6) : "null");
  out.add("redo", row.redo).add("bufferedBytes", row.buffered_bytes).add("partitions", row.partitions);
  out.add("windowsCommitted", row.windows_committed).add("records", row.records).add("bytes", row.bytes);
  out.add("recordsLost", row.records_lost).add("recordsSkipped", row.records_skipped);
  out.raw("table", row.table ? table_json(*row.table) : "null");
  out.add("misfits", row.misfits).text_or_null("columnsWarning", row.columns_warning);
  out.add("undecoded", row.undecoded);

  if (!row.missing_files.empty()) out.text("missingFile", row.missing_files.front());
  if (row.glue) {
    JsonObject glue;
    glue.text("table", row.glue->table).add("snapshot", row.glue->snapshot);
    out.raw("glue", glue.text_or_null("error", row.glue->error).str());
  }
  if (row.maintenance) out.text_or_null("maintenanceError", row.maintenance->error);
  if (row.latest) {
    JsonObject latest;
    latest.text("phase", boost::describe::enum_to_string(row.latest->phase, ""))
        .add("healthy", row.latest->healthy);
    latest.text_or_null("reason", row.latest->reason).time("completeThrough", row.latest->complete_through);
    out.raw("latest", latest.str());
  }

  std::string error = "null";
  if (row.last_error) {
    JsonObject last;
    error = last.time("at", row.last_error->at_us).text("message", row.last_error->message).str();
  }
  return out.raw("lastError", error).str();
}

std::string bucket_json(const UnitSettings& settings, const BucketState& bucket) {
  JsonObject out;
  out.raw("reachable", !bucket.reachable ? "null" : *bucket.reachable ? "true" : "false");
  out.text_or_null("error", bucket.error).time("checkedAt", bucket.checked_at_us);
  out.text("name", settings.bucket).text("endpoint", settings.endpoint).text("region", settings.region);
  return out.text("prefix", settings.prefix).str();
}

std::string unknown_losses_json(const UnknownLosses& losses) {
  std::string list = "[";
  for (const auto& [key, loss] : losses) {
    JsonObject out;
    out.text("key", key).text("queue", loss.queue).add("ranges", loss.ranges);
    out.text("partition", loss.partition).add("from", loss.from).add("to", loss.to);
    list += (list.size() > 1 ? "," : "") + out.str();
  }
  return list + "]";
}

std::string health_json(const HealthStatus& health, const UnknownLosses& losses) {
  JsonObject out;
  out.add("ok", health.ok);
  if (health.ok) return out.add("queues", health.queues).str();
  out.text("queue", health.queue).add("staleMs", health.stale_us / 1000);
  out.add("limitMs", health.limit_us / 1000);
  if (!health.kv_error.empty()) out.text("kvError", health.kv_error);
  if (!losses.empty()) out.raw("lossUnknown", unknown_losses_json(losses));
  return out.str();
}

std::string assignment_json(const AssignmentState& assignment) {
  JsonObject out;
  out.add("nodes", assignment.nodes).add("queues", assignment.queues).add("share", assignment.share);
  return out.add("held", assignment.held)
      .text_or_null("givingBack", assignment.handing_off.value_or(""))
      .str();
}

}  // namespace

ColumnsStatus describe_columns(const Committed& pointer) {
  ColumnsStatus out{.automatic = pointer.columns.automatic};
  const lake::Columns tree = lake::with_table_names(lake::as_tree(pointer.columns));
  const std::vector<lake::ColumnPath> paths = lake::paths_of(tree);
  // A queue whose payloads are never objects has no columns, and nothing for an operator to do.
  if (!tree.empty()) out.unplaced_rows = pointer.misfits.unplaced_rows();

  std::set<int> repaired;
  for (const lake::ColumnPath& path : paths) {
    if (path.column->replaces == 0) continue;
    const auto former =
        std::ranges::find(paths, path.column->replaces, [](auto& one) { return one.column->id; });
    out.repairs.push_back({.column = former->name, .successor = path.name});
    lake::each_column({former->column, 1}, [&](const lake::Column& column) { repaired.insert(column.id); });
  }

  for (const lake::ColumnPath& path : paths) {
    const std::uint64_t misfits = pointer.misfits.count_of(path.column->id);
    if (misfits <= out.misfits || repaired.contains(path.column->id)) continue;
    out.misfit_column = path.name;
    out.misfits = misfits;
  }
  return out;
}

std::string_view name_of(QueueState state) {
  return boost::describe::enum_to_string(state, "");
}

void QueueRow::advance_to(const QuietTime& quiet) {
  safe_time = std::max(safe_time.value_or(0), quiet.safe_time);
  complete_through = std::max(complete_through.value_or(0), quiet.complete_through);
  lag_us = std::max<std::int64_t>(0, *safe_time - *complete_through);
}

void StatusBoard::set_quiet_time(const QuietTime& quiet) {
  const MutexLock lock(mutex_);
  quiet_ = quiet;
}

void StatusBoard::set_queue(const std::string& queue, const QueueRow& row) {
  const MutexLock lock(mutex_);
  queues_[queue] = row;
}

void StatusBoard::forget_queue(const std::string& queue) {
  const MutexLock lock(mutex_);
  if (const auto row = queues_.extract(queue)) attempt_errors_.erase(row.mapped().key_segment);
}

void StatusBoard::set_bucket(BucketState bucket) {
  const MutexLock lock(mutex_);
  bucket_ = std::move(bucket);
}

void StatusBoard::record_attempt(const s3::Attempt& attempt, const std::string& error, std::int64_t wall_us) {
  if (attempt.error != nullptr && attempt.error->failure == s3::Failure::cancelled) return;
  const std::string_view segment = queue_segment_of(attempt.key);
  const MutexLock lock(mutex_);
  bucket_.error = error;
  bucket_.checked_at_us = wall_us;
  // No response (status 0) marks the bucket as unreachable, and any response for a queue's object marks it as
  // reachable. A response to another request, such as the startup test, is left for its sender to judge.
  if (attempt.status == 0 || !segment.empty()) bucket_.reachable = attempt.status != 0;
  if (!error.empty() && !segment.empty()) attempt_errors_[std::string(segment)] = {wall_us, error};

  if (attempt.op == "list" || attempt.op == "delete") return;
  const bool probe = segment.empty();
  if (attempt.error != nullptr) {
    ++failures_.count;
    if (failures_.first == 0) failures_.first = failures_.count;
    failures_.probe_decides = failures_.probe_decides || probe || !attempt.error->retriable;
    failures_.error = error;
    return;
  }

  // Creating and aborting a multipart upload succeed even if no part does, so their success does not show
  // that the bucket works again.
  const bool progress = attempt.op != "multipart_create" && attempt.op != "multipart_abort";
  if (probe ? failures_.probe_decides : progress) failures_ = {.count = failures_.count};
}

BucketFailures StatusBoard::failures() const {
  const MutexLock lock(mutex_);
  return failures_;
}

void StatusBoard::forget_failures() {
  const MutexLock lock(mutex_);
  failures_ = {.count = failures_.count};
}

void StatusBoard::record_kv_call(bool puts, const std::string& error, Clock& clock) {
  const MutexLock lock(mutex_);
  std::optional<KvFailures>& failures = puts ? failed_puts_ : failed_reads_;
  if (error.empty()) return failures.reset();

  const std::int64_t now_us = clock.mono_us();
  if (!failures) failures = KvFailures{.first_us = now_us};
  failures->last_us = now_us;
  failures->error = {.at_us = clock.wall_us(), .message = error};
}

void StatusBoard::forget_kv_calls() {
  const MutexLock lock(mutex_);
  failed_puts_.reset();
  failed_reads_.reset();
}

const StatusBoard::KvFailures* StatusBoard::lasting_kv_failures() const {
  const auto have_lasted = [](const std::optional<KvFailures>& calls) {
    return calls && calls->last_us - calls->first_us >= kKvFailingUs;
  };
  if (have_lasted(failed_puts_)) return &*failed_puts_;
  return have_lasted(failed_reads_) ? &*failed_reads_ : nullptr;
}

bool StatusBoard::kv_is_failing() const {
  const MutexLock lock(mutex_);
  return lasting_kv_failures() != nullptr;
}

// Marks the sink and its queues as unhealthy if its calls to the KV store keep failing. Without that store no
// queue can be claimed or committed, so only those that another node holds can be healthy.
void StatusBoard::add_kv_failures(Snapshot& snapshot) const {
  const KvFailures* failures = lasting_kv_failures();
  if (failures == nullptr) return;

  snapshot.health.ok = false;
  snapshot.health.kv_error = failures->error.message;
  for (auto& [name, row] : snapshot.queues) {
    if (row.state == QueueState::held || row.state == QueueState::missing) continue;
    row.failing = true;
    row.healthy = false;
    row.last_error = failures->error;
  }
}

void StatusBoard::set_yielding(bool yielding) {
  const MutexLock lock(mutex_);
  yielding_ = yielding;
}

void StatusBoard::set_assignment(AssignmentState assignment) {
  const MutexLock lock(mutex_);
  assignment_ = std::move(assignment);
}

void StatusBoard::add_unknown_loss(const std::string& key, const UnknownLoss& loss) {
  const MutexLock lock(mutex_);
  unknown_losses_[key] = loss;
}

void StatusBoard::set_unknown_losses(UnknownLosses losses) {
  const MutexLock lock(mutex_);
  unknown_losses_ = std::move(losses);
}

void StatusBoard::add_loss_count(std::string_view key, std::string_view json) {
  const MutexLock lock(mutex_);
  loss_counts_.add(key, json);
}

void StatusBoard::set_skipped_counts(LossCounts counts) {
  const MutexLock lock(mutex_);
  skipped_counts_ = std::move(counts);
}

void StatusBoard::health_begin(const std::string& queue, std::int64_t now_us) {
  const MutexLock lock(mutex_);
  lags_.try_emplace(queue, Lag{now_us, 0});
}

void StatusBoard::health_report(const std::string& queue, std::int64_t lag_us, std::int64_t now_us) {
  const MutexLock lock(mutex_);
  const auto lag = lags_.find(queue);
  if (lag != lags_.end() && now_us >= lag->second.reported_at_us) lag->second = {now_us, lag_us};
}

void StatusBoard::health_forget(const std::string& queue) {
  const MutexLock lock(mutex_);
  lags_.erase(queue);
}

HealthStatus StatusBoard::stale_health(const std::string& queue, std::int64_t stale_us) const {
  return {
      .ok = false, .queues = lags_.size(), .queue = queue, .stale_us = stale_us, .limit_us = stale_us_max_};
}

// Shows the last failed request to the bucket if it is newer than the error that the queue's task reported.
void StatusBoard::add_attempt_error(QueueRow& row) const {
  const auto attempt = attempt_errors_.find(row.key_segment);
  if (attempt == attempt_errors_.end()) return;
  if (!row.last_error || row.last_error->at_us < attempt->second.at_us) row.last_error = attempt->second;
}

std::int64_t StatusBoard::stale_us_of(const std::string& queue, const Lag& lag, const Snapshot& snapshot,
                                      std::int64_t now_us) const {
  const auto row = snapshot.queues.find(queue);
  if (row == snapshot.queues.end() || !row->second.is_asleep) return lag.stale_us(now_us);
  return Lag{std::max(lag.reported_at_us, quiet_.seen_us), *row->second.lag_us}.stale_us(now_us);
}

void StatusBoard::add_queue_health(Snapshot& snapshot, std::int64_t now_us) const {
  HealthStatus& health = snapshot.health;
  for (const auto& [name, lag] : lags_)
    if (const std::int64_t us = stale_us_of(name, lag, snapshot, now_us); health.ok && us > stale_us_max_)
      health = stale_health(name, us);

  for (auto& [name, row] : snapshot.queues) {
    if (!row.missing_files.empty()) {
      row.healthy = false;
      if (std::exchange(health.ok, false)) health.queue = name;
    }

    const auto lag = lags_.find(name);
    if (lag == lags_.end()) continue;
    const std::int64_t stale_us = stale_us_of(name, lag->second, snapshot, now_us);
    const bool stale = stale_us > stale_us_max_;
    row.healthy = !row.failing && !stale && row.missing_files.empty();
    if (row.failing && health.ok) health = stale_health(name, stale_us);

    // Nothing measures the lag of a queue that has failed or is stuck before its first commit. Such a queue
    // shows its last reported lag plus the age of that report instead.
    if (row.failing || (stale && !row.lag_us)) row.lag_us = stale_us;
  }
}

void StatusBoard::add_losses(Snapshot& snapshot) const {
  // A deleted queue has no status entry. Its lost records must stay visible, so an entry is made up for it.
  QueueRow deleted;
  deleted.state = QueueState::missing;
  const auto row_of = [&](const std::string& queue) -> QueueRow& {
    return snapshot.queues.try_emplace(queue, deleted).first->second;
  };

  for (const auto& [key, loss] : unknown_losses_) {
    if (snapshot.health.ok) snapshot.health.queue = loss.queue;
    snapshot.health.ok = false;
    row_of(loss.queue).healthy = false;
  }
  for (const auto& [queue, records] : loss_counts_.unacknowledged()) row_of(queue).records_lost = records;
  for (const auto& [queue, records] : skipped_counts_.unacknowledged())
    row_of(queue).unacknowledged_skipped = records;
}

StatusBoard::Snapshot StatusBoard::snapshot(std::int64_t now_us) const {
  const MutexLock lock(mutex_);
  Snapshot out{.queues = queues_,
               .bucket = bucket_,
               .assignment = assignment_,
               .health = {.queues = lags_.size(), .limit_us = stale_us_max_},
               .unknown_losses = unknown_losses_};
  if (yielding_ && failures_.first != 0)
    out.bucket = {.reachable = false, .error = failures_.error, .checked_at_us = bucket_.checked_at_us};

  for (auto& [name, row] : out.queues) {
    if (row.is_asleep) row.advance_to(quiet_);
    add_attempt_error(row);
  }
  add_queue_health(out, now_us);
  add_kv_failures(out);
  add_losses(out);
  return out;
}

std::string unit_json(const UnitState& unit, const UnitSettings* settings, const NodeState& node,
                      const StatusBoard::Snapshot& now) {
  JsonObject out;
  out.text("tenant", unit.tenant).text("source", unit.source).text_or_null("cluster", unit.workspace);
  out.text("phase", unit.phase).text_or_null("error", unit.error).add("restarts", unit.restarts);
  out.text_or_null("lastExit", unit.last_exit).add("uptimeMs", unit.uptime_us / 1000);
  out.add("backoffMs", unit.backoff_us / 1000);

  const bool running = unit.phase == "running";
  out.add("ok", settings != nullptr && now.health.ok && now.bucket.reachable.value_or(true));
  if (settings != nullptr) out.text("sink", settings->sink);
  out.text("instance", node.node.instance).text("version", node.version).add("running", running);
  if (settings != nullptr) {
    out.raw("bucket", bucket_json(*settings, now.bucket));
    out.text("format", lake::name_of(settings->kind.format));
    out.text("compression", lake::name_of(settings->kind.codec));
    out.text("layout", name_of(settings->layout)).text("align", name_of(settings->align));
    out.text("table", name_of(settings->table));
  }

  out.raw("health", health_json(now.health, now.unknown_losses))
      .raw("placement", assignment_json(now.assignment));
  JsonObject memory;
  memory.add("bufferedBytes", node.buffered_bytes).add("limitBytes", node.node.memory_bytes);
  out.raw("memory", memory.str());

  std::string rows = "[";
  for (const auto& [name, row] : now.queues) {
    if (rows.size() > 1) rows += ',';
    rows += queue_json(name, row);
  }
  return out.raw("queues", rows + "]").str();
}

}  // namespace queen::sink
