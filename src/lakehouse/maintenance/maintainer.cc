#include "maintenance/maintainer.h"

#include <algorithm>
#include <array>
#include <map>
#include <utility>

#include "base/backoff.h"
#include "lake/inference.h"
#include "maintenance/erase_job.h"
#include "maintenance/indexer.h"
#include "maintenance/jobs.h"
#include "maintenance/rebuild.h"
#include "maintenance/sweep.h"
#include "sink_format/columns_row.h"
#include "table/table_writer.h"

namespace queen::sink {
namespace {

// How often the KV row with an operator's requests for a table is read.
constexpr std::int64_t kPolicyPollUs = 10 * kSecondUs;
constexpr std::int64_t kTurnPollUs = 100'000, kTurnPollUsMax = 10 * kSecondUs;

// With more queues than this, the periodic passes of idle ones are spread over several intervals.
constexpr std::size_t kQueuesMaintainedOnTime = 300;

// So many small files slow queries down, so they are merged without waiting for the interval.
constexpr std::uint64_t kWindowsBeforePassMax = 256;

// The longest that the table of a deleted queue goes without maintenance, so that changed settings take
// effect.
constexpr std::int64_t kTableIdleMaxUs = 7 * (86'400 * kSecondUs);

// Records a failure of table maintenance in the queue's status. `message` may name a tenant's queue, so the
// node's list of jobs, which all tenants share, gets a fixed text instead.
void record_failure(QueueContext& context, const std::string& message) {
  context.record_error("maintenance_failed", message);
  if (Job* job = context.sink.shared.job) job->fail("a pass failed; see the status of the sink");
}

// Visits the KV rows under `prefix`, one for each queue: either the operator's settings for its table
// (TablePolicy) or the progress of the table's maintenance (MaintenanceState). Both are parsed as the latter,
// so for the former only the queue's name is valid.
Task<CallOutcome<void>> each_maintenance_row(
    BrokerCalls& calls, std::string prefix,
    std::function<void(const MaintenanceState&, std::uint64_t version)> visit) {
  machine::KvOp list = kv_list(std::move(prefix));
  for (bool more = true; more;) {
    const auto response = co_await calls.kv_one(list);
    if (!response) co_return std::unexpected(response.error());
    if (response->rows.empty()) break;
    for (const machine::KvFound& row : response->rows)
      if (const auto state = parse_maintenance_state(row.value); state && !state->queue.empty())
        visit(*state, row.version);
    list.after = response->rows.back().key;
    more = response->truncated;
  }
  co_return {};
}

// Returns `columns`, in which the successors up to `filled_revision` have replaced their columns, and with
// the text siblings that `misfits` call for.
lake::Columns next_columns(const lake::Columns& columns, int filled_revision, const Misfits& misfits) {
  if (!columns.is_tree()) return columns;
  lake::Columns promoted = lake::promote_successors(
      columns, [&](const lake::Column& one) { return one.since <= filled_revision; });

  // A column with misfits may have found no room for its successor. The census before a refill adds that.
  if (promoted.revision != columns.revision && lake::room_for_successors(columns) == 0 &&
      misfits.values() > 0 && columns.rules != lake::TreeRules::v1)
    promoted.refill_before = promoted.revision;
  return misfits.empty()
             ? promoted
             : lake::with_text_siblings(promoted, [&misfits](int id) { return misfits.count_of(id); });
}

lake::Columns columns_after(const Census& census, const lake::Columns& columns) {
  const bool counts_all = census.is_of_whole_table && census.survey.complete();
  const lake::Columns inferred =
      lake::infer_from_table(columns, census.survey, counts_all ? std::optional(census.rows) : std::nullopt);
  return lake::with_room_for_older_rows(inferred, census.trial);
}

}  // namespace

class Maintainer::Pass {
 public:
  Pass(Maintainer& owner, MaintenanceStart from)
      : owner_(owner), job_(owner.job_), schedule_(owner.context_.schedule), from_(std::move(from)) {}

  Task<void> run() {
    const bool enabled = job_.sink.unit.maintenance;
    if (enabled) {
      const bool loaded = co_await load_documents();
      if (!loaded) co_return;
      co_await check_idle();
    }

    const bool periodic = job_.now_us() >= schedule_.pass_at_us;
    if (!periodic && !owner_.context_.maintenance_wanted) co_return;

    // Only one queue of a sink is maintained at a time. A deleted queue does not wait for its turn, because
    // its task is blocked until this maintenance ends, and must notice if the queue is created again.
    for (Backoff backoff(kTurnPollUs, kTurnPollUsMax); !job_.sink.maintenance.available();) {
      if (job_.interrupt.any() || owner_.context_.absent) co_return;
      co_await job_.interrupt.pause(job_.sink.queues < kQueuesMaintainedOnTime ? kTurnPollUs
                                                                               : backoff.next());
    }
    const AsyncSemaphore::Permit permit = co_await job_.sink.maintenance.acquire();

    owner_.context_.maintenance_wanted = false;
    schedule_.passed_k = from_.pointer.k;
    if (periodic) schedule_.pass_at_us = job_.now_us() + job_.sink.node.maintenance_interval_us;
    if (Job* listed = job_.sink.shared.job) listed->ran();
    if (enabled) status().running = true;

    const bool has_table = co_await load_table();
    if (has_table && !from_.awaited) follow_declarations();
    if (has_table && periodic) co_await check_files();
    if (has_table && enabled) co_await mark_and_sweep();
    if (enabled) co_await prepare_window();
    if (enabled) status().error = error_;
  }

 private:
  using Rebuild = MaintenanceSchedule::Rebuild;

  MaintenanceStatus& status() { return *owner_.context_.row.maintenance; }
  std::string state_key() const { return maintenance_state_key(job_.sink.unit.sink, job_.queue); }

  void report(const RunStop& stop) {
    if (stop.state != QueueState::failed) return;
    if (error_.empty()) error_ = stop.why;
    record_failure(job_, stop.why);
  }
  template <class T>
  bool succeeded(const JobResult<T>& result) {
    if (!result) report(result.error());
    return result.has_value();
  }

  // Reads the KV rows with the operator's policy for the table, the progress of its maintenance, and its
  // user-defined columns. Returns false if the call fails. A corrupt row counts as absent, which is safe:
  // without it, nothing expires and nothing is deleted.
  Task<bool> load_documents() {
    std::vector<machine::KvOp> ops{kv_get(table_policy_key(job_.queue)), kv_get(state_key()),
                                   kv_get(columns_key(job_.queue))};
    schedule_.knows_requests = true;
    const auto read = co_await job_.sink.calls.kv(std::move(ops));
    if (!read || read->ops.size() != 3) {
      schedule_.knows_requests = false;
      co_return false;
    }
    if (!read->ops[0].row) schedule_.policy = {};

    if (const auto& row = read->ops[2].row) {
      columns_row_ = row->value;
      if (std::exchange(schedule_.columns_version, row->version) != row->version)
        owner_.context_.maintenance_wanted = true;
    }
    if (const auto& row = read->ops[0].row) {
      policy_ = parse_table_policy(row->value).value_or(TablePolicy());
      policy_version_ = row->version;
      // An operator's request to drop or merge the table's files covers the records up to the time of the
      // request, which may not all be in S3 yet. So run maintenance when the request changes, and again once
      // the sink has copied everything up to that time.
      const bool reached = row->updated_at <= from_.complete_through;
      if (std::exchange(schedule_.policy, {row->version, reached}) != std::pair(row->version, reached))
        owner_.context_.maintenance_wanted = true;
      if (!reached) schedule_.poll_at_us = std::min(schedule_.poll_at_us, job_.now_us() + kSecondUs);
    }

    if (const auto& row = read->ops[1].row) {
      state_ = parse_maintenance_state(row->value).value_or(MaintenanceState());
      if (state_.marked_at == 0) state_.marked_at = row->updated_at;
    }
    state_.queue = job_.queue;
    if (state_.swept_k > from_.pointer.k) state_.swept_k = 0;
    status().swept_k = state_.swept_k;
    co_return true;
  }

  // Writes the progress of the table's maintenance to its KV row. If that fails, later maintenance repeats
  // the work.
  Task<void> store_state() {
    std::vector<machine::KvOp> ops{kv_put(state_key(), encode(state_), std::nullopt)};
    const auto written = co_await owner_.lease_.write_fenced(std::move(ops));
    if (written) status().swept_k = state_.swept_k;
  }

  Task<bool> load_table() {
    if (from_.pointer.dropped) co_return true;
    TableStore store(job_, owner_.lease_);
    auto stored = co_await store.load(from_.pointer.table);
    if (stored) table_ = std::move(stored->table);
    if (!stored) report(stored.error().stop);
    co_return stored.has_value();
  }

  Task<void> check_files() {
    std::vector<std::string>& known = owner_.context_.row.missing_files;
    auto missing = co_await find_missing_files(job_, owner_.lease_, table_, known, schedule_);
    if (!succeeded(missing)) co_return;
    if (!missing->empty() && *missing != known)
      job_.log.error("table_file_missing", {{"key", missing->front()}});
    known = std::move(*missing);
  }

  // Returns how long garbage collection waits between choosing a snapshot and deleting the objects that were
  // unreferenced at that snapshot. It is at least the grace period for readers. A collection lists every
  // file, so a large table waits longer, to average about one S3 LIST in ten seconds.
  std::int64_t sweep_delay_us() const {
    constexpr std::uint64_t kFilesPerStep = 10'000;
    constexpr std::int64_t kStepUs = 100 * kSecondUs;
    const std::uint64_t files = table_.snapshot_id() == 0 ? 0 : table_.metadata.snapshots.back().total.files;
    return std::max(delete_grace_us(job_.sink.node),
                    static_cast<std::int64_t>(files / kFilesPerStep) * kStepUs);
  }

  // Returns whether garbage collection must wait, because the AWS Glue catalog may still lead readers to the
  // files that it would delete. The wait ends one grace period after Glue is seen to name a snapshot without
  // those files. It also has a time limit, because erasures of client data wait for the deletion. The limit
  // counts from a stored time, so it does not restart when another node takes over the queue.
  bool waits_for_glue() {
    if (job_.sink.glue == nullptr) return false;
    const std::uint64_t reached_k = owner_.context_.glue_k >= state_.marked_k ? state_.marked_k : 0;
    if (std::exchange(schedule_.glue_marked_k, reached_k) != reached_k) schedule_.glue_reached_at = from_.now;

    if (reached_k != 0 && from_.now - schedule_.glue_reached_at >= delete_grace_us(job_.sink.node))
      return false;
    return from_.now - sweep_delay_us() - job_.sink.unit.glue.wait_us < state_.marked_at;
  }

  // Collects a table's garbage in two phases. One call records (marks) the current Iceberg snapshot, if the
  // table has changed. A later call, once readers have had a grace period to finish, deletes the objects that
  // were already unreferenced at that snapshot.
  Task<void> mark_and_sweep() {
    const Committed& pointer = from_.pointer;
    const bool changed = pointer.table != state_.table || pointer.inventory != state_.inventory;
    if (state_.marked_k == 0 && !changed) co_return;

    if (state_.marked_k != 0) {
      if (waits_for_glue() || from_.now - sweep_delay_us() < state_.marked_at) co_return;
      // Write version-hint.text, which tells readers the current Iceberg metadata file, once more. A delayed
      // PUT may have put back an old version, which names metadata that is about to be deleted. A live queue
      // corrects that with a later second write, but work on a deleted queue ends too soon for that.
      if (owner_.context_.absent && !pointer.dropped) {
        TableStore store(job_, owner_.lease_);
        const bool hinted = co_await store.write_hint(pointer.table);
        if (!hinted) co_return;
      }

      SweepRequest request{.mark = state_, .pointer = pointer, .uuid = table_.metadata.uuid};
      const auto swept = co_await sweep(job_, owner_.lease_, std::move(request), status().objects_deleted);
      if (!swept) report(swept.error().stop);
      if (!swept && !(swept.error().damaged && changed)) co_return;
      state_.swept_k = std::max(state_.swept_k, swept.value_or(0));
    }

    state_.marked_k = changed ? pointer.k : 0;
    // The grace period starts when this state is stored: on loading, 0 is replaced by the KV row's update
    // time.
    state_.marked_at = 0;
    state_.table = pointer.table;
    state_.inventory = pointer.inventory;
    co_await store_state();
  }

  // Old Iceberg snapshots are dropped only when a new one is added. Returns the log time at which an idle
  // table needs an empty snapshot for that purpose.
  std::int64_t snapshots_expire_at() const {
    const std::vector<iceberg::Snapshot>& snapshots = table_.metadata.snapshots;
    if (snapshots.size() < 2) return INT64_MAX;
    const iceberg::Snapshot& last = snapshots.back();
    // A single old snapshot need not expire if the latest one removed no file, since it then keeps no extra
    // file from being deleted. The exception is after a repair of the table (operation "delete"): the old
    // snapshot's damaged list of files blocks garbage collection until it expires.
    if (snapshots.size() == 2 && last.removed.files == 0 && last.operation != "delete") return INT64_MAX;
    return (std::min(last.timestamp_ms, from_.complete_through / 1000) + 1) * 1000 +
           snapshot_age_us(job_.sink);
  }

  // The table of a deleted queue may be recorded as needing no maintenance until some time. Checks that this
  // still holds, and otherwise clears the record and requests maintenance.
  Task<void> check_idle() {
    const bool idle = from_.queue_missing && from_.now < state_.idle_until &&
                      state_.idle_k == from_.pointer.k && state_.idle_policy == policy_version_;
    schedule_.idle_k = idle ? state_.idle_k : 0;
    if (idle || std::exchange(state_.idle_until, 0) == 0) co_return;
    owner_.context_.maintenance_wanted = true;
    co_await store_state();
  }

  // Records until when the table of a deleted queue needs no maintenance, so that it can be left alone until
  // then. Called after maintenance has found nothing to do.
  Task<void> become_idle(Draft& draft) {
    if (!from_.queue_missing || !job_.sink.unit.all_queues || state_.idle_until != 0) co_return;
    if (owner_.context_.latest.is_busy) co_return;
    const bool requested = repairs() || std::max({policy_.drop_before, policy_.compact_before,
                                                  policy_.decode_at}) > from_.complete_through;
    if (requested || !error_.empty() || !owner_.context_.row.missing_files.empty()) co_return;

    // The table needs no maintenance until the first of these is due: expiring old Iceberg snapshots,
    // deleting unreferenced objects, merging small files, or removing a file that has passed its retention.
    std::int64_t until = std::min(from_.now + kTableIdleMaxUs, snapshots_expire_at());
    if (state_.marked_k != 0)
      until = std::min(until, (state_.marked_at != 0 ? state_.marked_at : from_.now) + sweep_delay_us());
    // The table's last files are merged once their hour or day has ended.
    for (const Align unit : {Align::hour, Align::day})
      if (const std::int64_t end = *next_boundary(unit, from_.pointer.t_end - 1);
          end > from_.complete_through)
        until = std::min(until, end);
    if (policy_.retention_seconds > 0 && !draft.inventory.pages.empty()) {
      const auto page = co_await draft.page(0);
      if (!succeeded(page)) co_return;
      const std::int64_t oldest =
          page->files.empty() ? draft.inventory.pages[0].max_ts : page->files[0].max_ts;
      until = std::min(until, std::min(oldest, from_.now) + policy_.retention_seconds * kSecondUs);
    }
    if (until <= from_.now) co_return;

    state_.idle_until = until;
    state_.idle_k = from_.pointer.k;
    state_.idle_policy = policy_version_;
    co_await store_state();
  }

  bool repairs() const { return policy_.repair_at != state_.repaired_at; }

  Task<JobResult<void>> repair(Draft& draft) {
    if (!repairs()) co_return JobResult<void>();
    const auto checked = co_await remove_missing_files(draft);
    if (!checked || repair_failed_ || draft.operation != Operation::append) co_return checked;
    state_.repaired_at = policy_.repair_at;
    co_await store_state();
    co_return checked;
  }

  // Returns whether a census of the whole table should check that no column has its type from a few strays.
  // That is asked whenever the misfits have doubled, and leaves half of the day's budget to fills.
  Task<JobResult<bool>> should_weigh_misfits(Draft& draft) {
    const std::uint64_t misfits = draft.pointer.misfits.values();
    std::uint64_t& weighed = owner_.weighed_misfits_;
    weighed = std::min(weighed, misfits);
    if (from_.awaited || misfits == 0 || misfits < 2 * weighed) co_return false;

    weighed = misfits;
    const auto is_in_doubt = co_await may_have_outnumbered_columns(draft);
    if (!is_in_doubt || !*is_in_doubt) co_return is_in_doubt;

    const auto bytes = co_await measure_files(draft, &LiveFile::parquet);
    if (!bytes) co_return bytes.error();
    co_return state_.fill_bytes + *bytes <= job_.sink.node.fill_bytes_per_day / 2;
  }

  // Looks for the columns and types that older rows need: before a fill, and whenever a quarter more rows
  // have a value without a column. Sets `census_` if there are any.
  Task<JobResult<void>> survey_older_rows(Draft& draft, FileFilter is_outdated, bool requested) {
    const lake::Columns& columns = draft.pointer.columns;
    if (!columns.automatic || columns.rules == lake::TreeRules::v1) co_return {};
    // The type of a column that is hidden until it is filled may be a guess from one window.
    const int unfilled_before =
        std::max({columns.fill_before, columns.refill_before, lake::newest_unfilled_since(columns)});
    const std::uint64_t unplaced = draft.pointer.misfits.unplaced_rows(),
                        known = state_.surveyed_unplaced.value_or(0);

    // The revisions of a table begin again when it is dropped.
    if (state_.surveyed_revision > columns.revision) state_.surveyed_revision.reset();
    const bool is_new_request = requested && schedule_.surveyed_request != policy_.compact_before;
    const bool is_for_fill = state_.surveyed_revision.value_or(0) < unfilled_before || is_new_request;
    // A successor holds all that its column has held, so only the other values can surprise it: a map takes
    // the keys that its struct has left out.
    const bool is_for_successors =
        state_.surveyed_revision.value_or(0) < lake::newest_successor_since(columns);
    const bool is_required = is_for_fill || is_for_successors;
    const bool has_more_unplaced = unplaced > known + known / 4;
    if (is_new_request) owner_.weighed_misfits_ = 0;
    const auto weighs_misfits = co_await should_weigh_misfits(draft);
    if (!weighs_misfits) co_return weighs_misfits.error();
    if (!is_required && !has_more_unplaced && !*weighs_misfits) co_return {};

    // Only the whole table shows which fields are rare enough to give way.
    const bool is_nearly_full = unplaced > 0 && 2 * lake::count_leaves(columns) > lake::kLeavesMax;
    const bool needs_whole_table = *weighs_misfits || ((is_for_fill || has_more_unplaced) && is_nearly_full);
    const FileFilter wanted = [&](const LiveFile& file) {
      return file.parquet() &&
             (needs_whole_table || file.object.misfits.unplaced_rows() > 0 ||
              (is_for_fill && is_outdated(file)) || (is_for_successors && file.object.misfits.values() > 0));
    };
    const auto bytes = co_await measure_files(draft, wanted);
    if (!bytes) co_return bytes.error();
    if (!is_required && state_.fill_bytes + *bytes > job_.sink.node.fill_bytes_per_day) co_return {};

    if (*bytes > 0) {
      auto census = co_await take_census(draft, wanted);
      if (!census) co_return std::move(census.error());
      if (columns_after(**census, columns).revision != columns.revision) {
        census_ = *std::move(census);
        // The change may be another one, and may never be committed.
        if (*weighs_misfits) owner_.weighed_misfits_ = 0;
        co_return {};
      }
    }

    schedule_.surveyed_request = policy_.compact_before;
    state_.surveyed_revision = columns.revision;
    state_.surveyed_unplaced = unplaced;
    if (!is_required) state_.fill_bytes += *bytes;
    if (*bytes > 0) co_await store_state();
    co_return {};
  }

  // An erasure ends with the columns that have no value left, because their names can be personal data. That
  // holds even if it has found no row: retention may have taken them first.
  Task<JobResult<void>> erase(Draft& draft) {
    const std::vector<TableErasure> earlier = draft.inventory.erasures;
    const auto erased = co_await erase_records(draft);
    const auto ends = [](const TableErasure& one) { return one.rewritten() && one.k == 0; };
    if (draft.operation != Operation::erase || draft.inventory.first_k != 1 ||
        std::ranges::none_of(draft.inventory.erasures, ends))
      co_return erased;

    auto emptied = co_await find_leaves_without_values(draft);
    if (emptied && (emptied->empty() || owner_.context_.fields_with_values)) {
      emptied_leaves_ = *std::move(emptied);
      ends_erasure_ = true;
      co_return erased;
    }

    // The search has failed, or the erasure became due after this pass began, so windows were not watched.
    // The rewritten files are committed, but the erasure stays a microsecond short of its end for a later
    // pass.
    for (TableErasure& erasure : draft.inventory.erasures)
      if (ends(erasure)) erasure.clean_before = erasure.before - 1;
    if (draft.removed.empty() && draft.inventory.erasures == earlier) draft.operation = Operation::append;
    if (!emptied) co_return std::move(emptied.error());
    co_return erased;
  }

  // Has the files rewritten that may have erased names in their footers. That changes nothing for a query, so
  // it follows all fills, and leaves half of the day's budget to them.
  Task<JobResult<void>> plan_purge(Draft& draft) {
    const lake::Columns& columns = draft.pointer.columns;
    if (from_.awaited || columns.purge_before == schedule_.purged_before) co_return {};

    OutdatedFiles outdated(columns, OutdatedFiles::Requested::no);
    outdated.add_erased_names(columns);
    const FileFilter is_outdated = [&outdated](const LiveFile& file) { return outdated.contains(file); };
    const auto bytes = co_await measure_files(draft, is_outdated);
    if (!bytes) co_return bytes.error();

    const std::uint64_t budget = job_.sink.node.fill_bytes_per_day / 2;
    if (*bytes == 0 || *bytes > budget) {
      schedule_.purged_before = columns.purge_before;
    } else if (state_.fill_bytes + *bytes <= budget) {
      draft.fill = outdated;
    }
    co_return {};
  }

  // Decides whether the files that lack values of their columns are filled now, or notes that there are none.
  // A fill is begun only if it can be finished within the day's budget, because a part of one changes nothing
  // for a query.
  Task<JobResult<void>> plan_fill(Draft& draft) {
    const lake::Columns& columns = draft.pointer.columns;
    const bool requested = policy_.compact_before != state_.filled_at;
    const bool must_look = columns.is_tree() && (requested || schedule_.filled_revision != columns.revision);

    const OutdatedFiles outdated(columns, OutdatedFiles::Requested{requested});
    JobResult<std::uint64_t> bytes = 0;
    const FileFilter is_outdated = [&outdated](const LiveFile& file) { return outdated.contains(file); };
    if (must_look) bytes = co_await measure_files(draft, is_outdated);
    if (!bytes) co_return std::unexpected(std::move(bytes.error()));

    if (const std::int64_t today = align_floor(Align::day, from_.now);
        std::exchange(state_.fill_day, today) != today)
      state_.fill_bytes = 0;
    const bool fits = requested || state_.fill_bytes + *bytes <= job_.sink.node.fill_bytes_per_day;
    status().waiting_fill_bytes = fits ? 0 : *bytes;
    if (fits) {
      const auto surveyed = co_await survey_older_rows(draft, is_outdated, requested);
      if (!surveyed || census_) co_return surveyed;
    }
    if (*bytes > 0 && fits) draft.fill = outdated;
    if (*bytes > 0) co_return JobResult<void>();

    // The table may have files that the inventory omits, and those are never filled.
    schedule_.filled_revision = columns.revision;
    if (draft.inventory.first_k <= table_.metadata.windows_omitted + 1) filled_revision_ = columns.revision;
    state_.filled_at = policy_.compact_before;
    if (requested) co_await store_state();
    co_return co_await plan_purge(draft);
  }

  Task<JobResult<void>> compact(Draft& draft) {
    const auto planned = co_await plan_fill(draft);
    if (census_) {
      draft.operation = Operation::summarize;
      co_return planned;
    }
    const auto merged = co_await merge_files(draft, schedule_);
    if (!draft.fill || draft.removed.empty() || policy_.compact_before != state_.filled_at)
      co_return planned ? merged : planned;

    for (const LiveFile& file : draft.removed)
      if (draft.fill->contains(file)) state_.fill_bytes += file.object.bytes;
    co_await store_state();
    co_return merged;
  }

  bool changes_columns() const {
    return next_columns(declared_, filled_revision_, from_.pointer.misfits) != from_.pointer.columns;
  }

  Task<JobResult<void>> run_job(Operation job, Draft& draft) {
    if (job == Operation::erase) return erase(draft);
    if (job == Operation::expire) return expire_files(draft);
    return job == Operation::repair ? repair(draft) : compact(draft);
  }

  // Runs the table's jobs (erase, expire, repair, merge) until one has something to commit. They take turns
  // to go first, so neither one that always has work nor one that fails keeps the others from running.
  Task<void> run_jobs(Draft& draft) {
    constexpr std::array kJobs{Operation::erase, Operation::expire, Operation::repair, Operation::compact};
    const auto unused = [&draft] { return draft.operation == Operation::append && draft.removed.empty(); };
    co_await report_erasures(draft, state_.swept_k);
    for (std::size_t tried = 0; tried < kJobs.size() && unused(); ++tried) {
      const Operation job = kJobs[schedule_.next_job++ % kJobs.size()];
      if (from_.awaited && job != Operation::compact) continue;
      // While a request to drop the table is pending, nothing is merged. A file that had both old records and
      // those of a recreated queue could not be dropped.
      if (job == Operation::compact && policy_.drop_before > draft.inventory.expired_before) continue;
      succeeded(co_await run_job(job, draft));
    }

    if (unused()) schedule_.next_job = 0;
    if (unused() && (draft.new_entries >= draft.bounds().unsummarized_entries || draft.new_losses ||
                     snapshots_expire_at() <= from_.complete_through || changes_columns()))
      draft.operation = Operation::summarize;
  }

  // Requests that the sink's list of live data files be rebuilt from the Iceberg table, and returns true, if
  // an erasure of client data or a fill is due and the list may lack the oldest files, which it would then
  // miss. That happens if a commit's manifest was lost before maintenance began.
  bool schedule_rebuild(const Draft& draft) {
    const bool table_has_more = draft.inventory.first_k > 1 && table_.snapshot_id() == from_.pointer.k &&
                                table_.metadata.windows_omitted == 0;
    if (!table_has_more ||
        !(lake::has_successors(draft.pointer.columns) || lake::has_unfilled_columns(draft.pointer.columns) ||
          has_due_erasures(job_, draft.complete_through))) {
      schedule_.rebuild = Rebuild::no;
      return false;
    }
    if (schedule_.rebuild == Rebuild::failed) return false;
    schedule_.rebuild = Rebuild::due;
    owner_.context_.maintenance_wanted = true;
    return true;
  }

  // Rebuilds the sink's list of live data files from the Iceberg table, so that an erasure of client data
  // sees every file. Returns whether the new list can be used. It cannot if files are missing from the
  // bucket, because only an operator may accept their loss. The erasure then uses the old list, and is
  // reported as incomplete.
  Task<bool> rebuild_for_erasure(Draft& draft) {
    const auto rebuilt = co_await rebuild_inventory(draft, table_);
    const bool usable = succeeded(rebuilt) && draft.operation == Operation::repair && draft.removed.empty();
    schedule_.rebuild = usable || draft.stopped() ? Rebuild::no : Rebuild::failed;
    co_return usable;
  }

  // If the table's user-defined columns are to change, maintenance commits the new schema. An idle queue
  // commits no records, so the change would otherwise never reach its table.
  void follow_declarations() {
    if (!columns_row_ || from_.pointer.dropped) return;
    const ColumnRules rules{.mode = job_.sink.unit.columns, .has_records = false, .schema_bytes = [this] {
                              return table_.metadata.schema_bytes();
                            }};
    declared_ = declared_columns(from_.pointer, columns_row_, rules).columns;
  }

  Task<void> prepare_window() {
    Draft draft(job_, owner_.lease_, from_.pointer, from_.complete_through);
    draft.policy = policy_;
    const CheckIndex check{repairs()};
    if (repairs()) {
      const auto rebuilt = co_await rebuild_inventory(draft, table_);
      repair_failed_ = !succeeded(rebuilt);
      if (draft.operation == Operation::append) schedule_.rebuild = Rebuild::failed;
    } else if (schedule_.rebuild == Rebuild::due) {
      const bool rebuilt = co_await rebuild_for_erasure(draft);
      if (!rebuilt) co_return;
    }

    // Look for other maintenance work only if no repair of the table was prepared above. Until some work is
    // chosen, `operation` has its default value, `append`.
    if (draft.operation == Operation::append) {
      auto opened = co_await draft.open();
      if (opened) opened = co_await check_new_windows(draft, table_);
      if (!succeeded(opened) || schedule_rebuild(draft)) co_return;
      co_await run_jobs(draft);
    }

    draft.inventory.other_prefix |= state_.other_prefix;
    if (draft.inventory.other_prefix && !std::exchange(state_.other_prefix, true)) co_await store_state();
    succeeded(co_await index_files(draft, check));
    if (draft.stopped()) co_return;
    if (draft.operation == Operation::append) co_return co_await become_idle(draft);

    const auto root = co_await draft.store();
    if (!succeeded(root)) co_return;
    owner_.prepared_ = Prepared{.operation = draft.operation,
                                .inventory = *root,
                                .through_k = draft.pointer.k,
                                .expired_before = draft.inventory.expired_before,
                                .files_removed = draft.removed.size(),
                                .files_written = draft.added.size(),
                                .first_upload = draft.first_upload,
                                .declared = declared_,
                                .filled_revision = filled_revision_,
                                .misfits = misfits_of(draft.inventory),
                                .former_misfits = draft.pointer.misfits,
                                .census = census_,
                                .emptied_leaves = emptied_leaves_,
                                .ends_erasure = ends_erasure_};
    for (const LiveFile& file : draft.added) owner_.prepared_->bytes_written += file.object.bytes;
    for (const LiveFile& file : draft.removed) std::erase(owner_.context_.row.missing_files, file.object.key);
  }

  Maintainer& owner_;
  QueueContext& job_;
  MaintenanceSchedule& schedule_;
  const MaintenanceStart from_;
  TablePolicy policy_;
  std::uint64_t policy_version_ = 0;
  MaintenanceState state_;
  std::optional<std::string> columns_row_;
  lake::Columns declared_ = from_.awaited.value_or(lake::as_tree(from_.pointer.columns));
  int filled_revision_ = 0;
  std::shared_ptr<const Census> census_;
  std::set<int> emptied_leaves_;
  bool ends_erasure_ = false;
  iceberg::Table table_;
  bool repair_failed_ = false;
  std::string error_;  // the first error in this round of table maintenance
};

Maintainer::Maintainer(QueueContext& context, Lease& lease)
    : context_(context), lease_(lease), job_(context.sink, context.queue), passes_(context.sink.executor) {
  job_.mirroring = &context;
  if (context.sink.unit.maintenance && !context.row.maintenance) context.row.maintenance.emplace();
}

bool Maintainer::table_current(const Committed& pointer) const {
  return pointer.dropped ||
         (context_.hinted_table == pointer.table && iceberg::snapshot_of(pointer.table) == pointer.k);
}

bool Maintainer::idle(const Committed& pointer) const {
  if (context_.sink.unit.table != TableFormat::iceberg || pointer.k == 0) return true;
  return table_current(pointer) && (!context_.sink.unit.maintenance || context_.schedule.idle_k == pointer.k);
}

bool Maintainer::due(const Committed& pointer) {
  if (context_.sink.unit.table != TableFormat::iceberg || pointer.k == 0) return false;
  auto& status = context_.row.maintenance;
  if (status) {
    status->last_k = pointer.maintained_k;
    status->expired_before = pointer.expired_before;

    std::uint64_t& passed_k = context_.schedule.passed_k;
    if (passed_k == 0) passed_k = pointer.k;
    if (pointer.k >= passed_k + kWindowsBeforePassMax) context_.maintenance_wanted = true;
  }

  if (passes_.running() > 0 || prepared_ || job_.interrupt.any()) return false;
  // Maintenance waits until version-hint.text points readers to the latest Iceberg snapshot. It may start the
  // countdown to deleting the files of older snapshots, and no new reader may begin with one of those after
  // that.
  if (!table_current(pointer)) return false;
  const MaintenanceSchedule& schedule = context_.schedule;
  return context_.now_us() >= schedule.pass_at_us ||
         (status && (context_.maintenance_wanted || context_.now_us() >= schedule.poll_at_us));
}

std::int64_t Maintainer::next_duty_us(const Committed& pointer) const {
  const SinkContext& sink = context_.sink;
  if (sink.unit.table != TableFormat::iceberg || pointer.k == 0) return INT64_MAX;
  if (prepared_ || !table_current(pointer)) return 0;
  if (is_running()) return INT64_MAX;

  const MaintenanceSchedule& schedule = context_.schedule;
  const auto& [policy_version, is_policy_reached] = schedule.policy;
  const bool has_request = !schedule.knows_requests || (policy_version != 0 && !is_policy_reached);
  if (context_.row.maintenance && (context_.maintenance_wanted || has_request)) return 0;

  const auto intervals = static_cast<std::int64_t>(2 * (sink.queues / kQueuesMaintainedOnTime));
  if (intervals == 0) return schedule.pass_at_us;
  return schedule.pass_at_us + random_delay_us(sink.random, intervals * sink.node.maintenance_interval_us);
}

void Maintainer::start(MaintenanceStart from) {
  context_.schedule.poll_at_us = context_.now_us() + kPolicyPollUs;
  context_.fields_with_values.reset();
  if (has_due_erasures(context_, from.complete_through)) context_.fields_with_values.emplace();
  passes_.start(run_pass(std::move(from)));
}

Task<void> Maintainer::run_pass(MaintenanceStart from) {
  try {
    Pass pass(*this, std::move(from));
    co_await pass.run();
  } catch (const std::exception& thrown) {
    record_failure(job_, std::string("maintenance threw an exception: ") + thrown.what());
  }
  if (!prepared_ || prepared_->emptied_leaves.empty()) context_.fields_with_values.reset();
  if (context_.row.maintenance) context_.row.maintenance->running = prepared_.has_value();
  context_.publish();
  context_.wake();
}

MaintenanceIntent Maintainer::window(const Committed& pointer, std::int64_t complete_through) const {
  // While the drop of a deleted queue's table was being prepared, the queue may have been recreated and have
  // committed new records. The table must keep those, so only its old files are removed then.
  const bool revived = prepared_->operation == Operation::drop && pointer.k > prepared_->through_k;
  const SinkContext& sink = context_.sink;
  MaintenanceIntent intent{.k = pointer.k + 1,
                           .operation = revived ? Operation::expire : prepared_->operation,
                           .bucket = sink.unit.bucket,
                           .prefix = context_.path.prefix,
                           .writer = lake::writer_string(sink.unit.kind, sink.version),
                           .inventory = prepared_->inventory,
                           .at = complete_through,
                           .expired_before = prepared_->expired_before};
  if (intent.operation == Operation::drop) return intent;

  // A window that has committed since the pass began has read the declarations itself, and perhaps newer
  // ones.
  const lake::Columns& declared = pointer.k == prepared_->through_k ? prepared_->declared : pointer.columns;
  lake::Columns next = next_columns(declared, prepared_->filled_revision, pointer.misfits);
  if (prepared_->census && next.automatic) next = columns_after(*prepared_->census, next);

  std::set<int> emptied = prepared_->emptied_leaves;
  std::erase_if(emptied, [this](int id) { return context_.fields_with_values->contains(id); });
  if (!emptied.empty()) next = lake::without_leaves(next, emptied);
  if (prepared_->ends_erasure) next = lake::with_former_names_purged(next);

  if (next != pointer.columns) {
    intent.columns = lake::encode_columns(next);
    if (next.is_tree()) intent.tree = next.revision;
  }

  Misfits misfits = pointer.misfits;
  misfits.subtract(prepared_->former_misfits);
  misfits.add(prepared_->misfits);
  if (misfits != pointer.misfits) intent.misfits = misfits.document();
  return intent;
}

void Maintainer::committed(const MaintenanceIntent& intent) {
  const Prepared done = *std::exchange(prepared_, std::nullopt);
  MaintenanceStatus& status = *context_.row.maintenance;
  status.files_removed += done.files_removed;
  status.files_written += done.files_written;
  status.bytes_written += done.bytes_written;
  context_.maintenance_wanted = true;
  context_.fields_with_values.reset();
  // Revisions begin again after a drop.
  if (intent.operation == Operation::drop)
    context_.schedule.filled_revision = context_.schedule.purged_before = 0;
  context_.log.info("maintenance_committed",
                    {{"k", intent.k},
                     {"operation", boost::describe::enum_to_string(intent.operation, "")},
                     {"removed", done.files_removed},
                     {"added", done.files_written}});
}

void Maintainer::discard_window() {
  if (!std::exchange(prepared_, std::nullopt)) return;
  context_.row.maintenance->running = false;
  context_.schedule.merged_before = 0;
  context_.maintenance_wanted = true;
}

Task<void> Maintainer::stop() {
  if (passes_.running() == 0) co_return;
  interrupt();
  context_.sink.store.store().cancel_keys(queue_prefixes(context_.path));
  co_await passes_.join();
}

Task<CallOutcome<std::vector<std::string>>> maintained_queues(BrokerCalls& calls, std::string sink,
                                                              std::int64_t now_us) {
  // For each queue whose table has settings from the operator, the version of the KV row that holds them.
  std::map<std::string, std::uint64_t> policies;
  std::vector<std::string> queues;
  const auto add_policy = [&](const MaintenanceState& policy, std::uint64_t version) {
    policies[policy.queue] = version;
  };
  const auto add_state = [&](const MaintenanceState& state, std::uint64_t) {
    const auto policy = policies.extract(state.queue);
    const bool dropped = state.table.empty() && !state.inventory.empty() && state.marked_k == 0;
    const bool idle = now_us < state.idle_until && state.idle_policy == (policy ? policy.mapped() : 0);
    if (!dropped && !idle) queues.push_back(state.queue);
  };

  auto listed = co_await each_maintenance_row(calls, std::string(kTablePolicyPrefix), add_policy);
  if (listed) listed = co_await each_maintenance_row(calls, maintenance_state_prefix(sink), add_state);
  if (!listed) co_return std::unexpected(listed.error());

  // The queues left in `policies` have table settings from the operator, but no stored maintenance progress,
  // so they have never been maintained. They need maintenance only if the sink has committed something for
  // them.
  for (const auto& policy : policies) {
    const auto pointer = co_await calls.kv_one(kv_get(committed_key(sink, policy.first)));
    if (!pointer) co_return std::unexpected(pointer.error());
    if (pointer->row) queues.push_back(policy.first);
  }
  co_return queues;
}

}  // namespace queen::sink
