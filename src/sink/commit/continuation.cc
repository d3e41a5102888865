#include "sink/commit/continuation.h"

#include <fmt/format.h>

#include <charconv>
#include <numeric>

#include "base/text.h"
#include "iceberg/file_names.h"
#include "machine/model/system_namespaces.h"
#include "sink/commit/stored_window.h"
#include "sink/decoding/schema_lookup.h"
#include "sink/format/live_files.h"

namespace queen::sink {
namespace {

// Reads `w-<k>-<tStart>-<tEnd>` at the start of an object's name. What it lacks is 0.
WindowBounds bounds_in_key(std::string_view key) {
  key.remove_prefix(key.rfind('/') + 1);
  const auto next = [&key](auto& number) {
    key.remove_prefix(key.find('-') + 1);
    std::from_chars(key.data(), key.data() + key.size(), number);
  };
  WindowBounds bounds;
  next(bounds.k);
  next(bounds.t_start);
  next(bounds.t_end);
  return bounds;
}

// `wanted` was set as the successor of `seen`, while the lake had gone on to `current`. Returns it as the
// successor of `current`, with the columns that were added meanwhile, which its author did not mean to drop.
Result<lake::Columns> rebase_columns(lake::Columns wanted, const lake::Columns& seen,
                                     const lake::Columns& current) {
  for (std::size_t i = 0; i < current.size(); ++i) {
    const auto replaces = [&added = current[i]](const lake::Column& column) {
      return column.name == added.name || (column.pointer == added.pointer && column.type == added.type);
    };
    if (!seen.index_of(current.field_id(i)) && std::ranges::none_of(wanted, replaces))
      wanted.insert(wanted.begin() + static_cast<std::ptrdiff_t>(std::min(i, wanted.size())), current[i]);
  }
  const auto next = lake::evolve_columns(current, std::move(wanted));
  return next ? parse_columns_document(encode_columns_document(*next)) : next;  // checks the limits
}

class Continuation {
 public:
  Continuation(QueueContext& context, Lease& lease, const Restored& stored)
      : context_(context),
        lease_(lease),
        stored_(stored),
        pointer_(stored.point.committed.value_or(Committed())) {}

  Task<std::optional<RunStop>> run() {
    const std::uint64_t stored_k = pointer_.k;
    auto stop = co_await find_last_window();
    const bool moves = pointer_.k > stored_k;
    if (!stop && moves && stored_k == 0) stop = co_await check_not_refilled();
    if (!stop && moves) stop = co_await read_last_window();
    if (!stop && moves) stop = co_await read_maintenance();
    if (!stop && moves) stop = co_await read_hint();
    if (!stop) stop = co_await find_unfinished_window();
    abandoned_.to = unfinished_ ? unfinished_->bounds.t_end : pointer_.t_end;
    if (!stop && (moves || unfinished_)) stop = co_await find_end_of_backup();
    if (!stop && (moves || unfinished_)) stop = replace_documents();
    if (!stop && moves) stop = co_await count_losses();
    if (!stop && moves) stop = co_await update_columns();
    if (!stop && (moves || unfinished_)) stop = co_await drop_old_policy();
    if (stop && stop->state != QueueState::failed) co_return stop;
    if (stop) {
      ops_.clear();
      stop->continuable = true;  // so that the next request is noticed at once
    }
    // A request that fails is used up too, so that the queue's status shows why.
    ops_.push_back(kv_delete(continue_key(unit().sink, context_.queue), std::nullopt));
    const auto written = co_await lease_.write_fenced(std::move(ops_));
    if (!written) co_return RunStop{QueueState::fenced, format_error("kv continue", written.error())};
    if (!stop && (moves || unfinished_))
      context_.log.info("lake_continued", {{"from_k", stored_k},
                                           {"k", pointer_.continued_k},
                                           {"abandoned_from", iso_micros(abandoned_.from)},
                                           {"abandoned_to", iso_micros(abandoned_.to)}});
    co_return stop;
  }

 private:
  const UnitSettings& unit() const { return context_.sink.unit; }

  Task<std::optional<RunStop>> find_last_window() {
    const std::string first = manifest_key(context_.path, pointer_.k);
    const std::string folder = first.substr(0, first.rfind('/') + 1);
    const KeysVisitor visit = [this](const auto& keys, std::string&) -> Task<bool> {
      for (const std::string& key : keys)
        if (const std::uint64_t k = bounds_in_key(key).k;
            k < INT64_MAX && key == manifest_key(context_.path, k))
          pointer_.k = std::max(pointer_.k, k);
      co_return true;
    };
    const auto listed = co_await each_page(context_, lease_, folder, first, visit);
    if (!listed) co_return listed.error();
    if (*listed != Listed::done) co_return cannot_read(folder, "the bucket cannot be listed");
    co_return std::nullopt;
  }

  // A manifest is written last, so its window is whole even if it was never committed.
  Task<std::optional<RunStop>> read_last_window() {
    const std::string key = manifest_key(context_.path, pointer_.k);
    const auto last = co_await read_manifest(context_, lease_, key);
    if (!last) co_return last.error();
    if (last->bounds.k != pointer_.k || last->bounds.t_end < pointer_.t_end ||
        last->queue != context_.queue || last->sink != unit().sink)
      co_return cannot_read(key, "it is not a later window of this sink and queue");
    pointer_.t_end = last->bounds.t_end;
    pointer_.manifest = key;
    pointer_.records = last->records;
    pointer_.bytes = last->bytes;
    pointer_.committed_at_ms = last->committed_at_us / 1000;
    if (last->format == lake::name_of(lake::Format::parquet) && pointer_.columns != last->columns) {
      pointer_.columns = last->columns;
      pointer_.misfits.clear();
    }
    pointer_.message_columns = last->message_columns;
    pointer_.inventory = last->inventory;
    pointer_.dropped = last->operation == Operation::drop;
    co_return std::nullopt;
  }

  // The first window that names the inventory is the one that committed it.
  Task<std::optional<RunStop>> read_maintenance() {
    if (pointer_.inventory.empty()) co_return std::nullopt;
    const auto inventory = co_await read_inventory(context_, lease_, pointer_.inventory);
    if (!inventory) co_return inventory.error();
    pointer_.expired_before = inventory->expired_before;
    std::uint64_t& k = pointer_.maintained_k;
    if (stored_.point.committed && stored_.point.committed->inventory == pointer_.inventory)
      co_return std::nullopt;
    for (k = std::min(inventory->through_k + 1, pointer_.k); k < pointer_.k; ++k) {
      const auto window = co_await read_manifest(context_, lease_, manifest_key(context_.path, k));
      if (!window) co_return window.error();
      if (window->inventory == pointer_.inventory) break;
    }
    co_return std::nullopt;
  }

  // The table writer checks this table, and adds the windows that it lacks.
  Task<std::optional<RunStop>> read_hint() {
    constexpr std::uint64_t kVersionHintBytesMax = 1024;
    const std::string table = table_key(context_.path), key = iceberg::version_hint_of(table);
    const auto hint = co_await get_object(context_, lease_, key, kVersionHintBytesMax);
    if (!hint) co_return hint.error();
    const std::string metadata = iceberg::hinted_metadata(table, hint->value_or(""));
    if (iceberg::snapshot_of(metadata) && is_table_file_key(context_.path, metadata))
      pointer_.table = iceberg::location_of(unit().bucket, metadata);
    if (pointer_.dropped) pointer_.table.clear();
    co_return std::nullopt;
  }

  // Objects without a manifest get the intent of another writer, whose redo keeps them.
  Task<std::optional<RunStop>> find_unfinished_window() {
    const auto key = co_await find_later_object(context_, lease_, pointer_.k + 1, pointer_.t_end);
    if (!key) co_return key.error();
    const WindowBounds bounds = bounds_in_key(*key);
    if (key->empty() || (stored_.point.intent && stored_.point.intent->bounds == bounds))
      co_return std::nullopt;
    const bool follows =
        bounds.k == pointer_.k + 1 && bounds.t_start >= pointer_.t_end && bounds.t_start < bounds.t_end;
    if (!follows || !key->starts_with(window_prefix(context_.path, unit().align, bounds)) ||
        !key->ends_with(lake::extension(unit().kind)))
      co_return cannot_read(
          *key, "it has no manifest, and is not of the next window with the current settings; remove it");
    WindowFormat format{unit().kind, unit().layout};
    if (format.kind.format == lake::Format::parquet) format.columns = pointer_.columns;
    if (unit().decodes(context_.queue) && pointer_.decoding.schema_row > 0)
      format.decoding = Decoding{context_.sink.schemas->source(), pointer_.decoding.schema_row,
                                 json_bytes_max(context_.sink.node)};
    unfinished_ = make_intent(bounds, format, lake::writer_string(format.kind, context_.sink.version));
    unfinished_->details = {unit().bucket, context_.path.prefix, std::string(name_of(unit().align)), 0, {},
                            true};
    co_return std::nullopt;
  }

  // The backup ends with the log's last record that is older than the lake's end.
  Task<std::optional<RunStop>> find_end_of_backup() {
    for (ChangedRequest request{abandoned_.from, ""};;) {
      const auto page = co_await context_.sink.calls.changed(context_.queue, request);
      if (!page) co_return RunStop{QueueState::fenced, format_error("discovery", page.error())};
      for (const ChangedRow& row : page->partitions) {
        auto stop = co_await find_end_of_backup(row);
        if (stop) co_return stop;
      }
      if (!page->next) co_return std::nullopt;
      request.after = *page->next;
    }
  }

  Task<std::optional<RunStop>> find_end_of_backup(const ChangedRow& row) {
    const auto in_backup = [this](std::int64_t ts) {
      if (ts < abandoned_.to) abandoned_.from = std::max(abandoned_.from, ts + 1);
      return ts < abandoned_.to;
    };
    if (in_backup(row.last_write_at) || row.created_at >= abandoned_.to) co_return std::nullopt;
    for (auto low = row.log_start, high = static_cast<std::uint64_t>(row.last_offset + 1); low < high;) {
      if (context_.interrupt.any()) co_return RunStop{QueueState::drained, ""};
      const std::uint64_t middle = std::midpoint(low, high);
      std::vector<FetchRequest> probe{{row.name, middle, 1}};
      const auto read = co_await context_.sink.calls.fetch(context_.queue, std::move(probe));
      if (!read) co_return RunStop{QueueState::fenced, format_error("fetch", read.error())};
      const RecordList& records = read->entries.front().records;
      if (records.empty() || in_backup(records.front().ts))
        low = middle + 1;
      else
        high = middle;
    }
    co_return std::nullopt;
  }

  std::optional<RunStop> replace_documents() {
    pointer_.continued_k = pointer_.k;
    pointer_.abandoned.push_back(abandoned_);
    if (abandoned_.to > context_.sink.started_at_us)
      return RunStop{QueueState::failed,
                     fmt::format("the lake cannot be continued: another broker wrote it until {}, after this "
                                 "node had started, and messages "
                                 "pushed here before that would be left out. Stop that broker; then start a "
                                 "new lake, or accept this by restarting the nodes",
                                 iso_micros(abandoned_.to))};
    const std::string intent = intent_key(unit().sink, context_.queue);
    ops_.push_back(unfinished_ ? kv_put(intent, encode(*unfinished_), std::nullopt)
                               : kv_delete(intent, std::nullopt));
    ops_.push_back(kv_delete(maintenance_state_key(unit().sink, context_.queue), std::nullopt));
    if (pointer_.k > 0)
      ops_.push_back(kv_put_required(committed_key(unit().sink, context_.queue), encode(pointer_),
                                     std::nullopt, stored_.committed_version));
    return std::nullopt;
  }

  // `queenctl lake restore` leaves its cursors in this namespace. They do not name their queues.
  Task<std::optional<RunStop>> check_not_refilled() {
    machine::KvOp list = kv_list("");
    list.ns = machine::kRestoreNamespace;
    list.limit = 1;
    const auto read = co_await context_.sink.calls.kv_one(std::move(list));
    if (!read) co_return RunStop{QueueState::fenced, format_error("kv continue", read.error())};
    if (read->rows.empty()) co_return std::nullopt;
    co_return RunStop{
        QueueState::failed,
        "the lake cannot be continued: this broker never wrote it and has been filled by `queenctl lake "
        "restore`, so records could be in it twice. Set another QUEEN_S3_PREFIX"};
  }

  // What the old broker lost after the backup stays out of the lake, even if this log has it. An inventory
  // does not say which of its losses are that new, so it gives the total.
  Task<std::optional<RunStop>> count_losses() {
    const Committed old = stored_.point.committed.value_or(Committed());
    const bool only_new = old.inventory == pointer_.inventory;
    LossCount count{context_.queue, only_new ? stored_.lost.records - stored_.lost.uncommitted : 0, 0,
                    pointer_.k};
    for (LiveFiles files(pointer_, only_new ? old.k : 0); !files.done();) {
      if (context_.interrupt.any()) co_return RunStop{QueueState::drained, ""};
      const auto text = co_await get_manifest_text(context_, lease_, files.next_key());
      if (!text) co_return text.error();
      const auto page = files.read(*text);
      if (!page) break;  // `lake verify` and maintenance report it
      count.records += count_of(page->lost);
    }
    if (count.records > stored_.lost.records)
      ops_.push_back(kv_put(loss_total_key(unit().sink, context_.queue), encode(count), std::nullopt));
    co_return std::nullopt;
  }

  // The columns document has to follow the lake's columns, or the sink would ignore it.
  Task<std::optional<RunStop>> update_columns() {
    const lake::Columns seen = stored_.point.committed.value_or(Committed()).columns;
    if (seen == pointer_.columns) co_return std::nullopt;
    const std::string key = columns_key(context_.queue);
    const auto read = co_await context_.sink.calls.kv_one(kv_get(key));
    if (!read) co_return RunStop{QueueState::fenced, format_error("kv continue", read.error())};
    const machine::KvFound row = read->row.value_or(machine::KvFound());
    auto next = parse_columns_document(row.value);
    if (next && row.updated_at >= abandoned_.to)
      next = rebase_columns(*next, seen, pointer_.columns);
    else if (!next || !lake::check_evolution(pointer_.columns, *next))
      next = pointer_.columns;
    if (!next)
      co_return RunStop{QueueState::failed,
                        "the lake cannot be continued until the typed columns that were set after the "
                        "restore fit those of its table: " +
                            next.error().what};
    ops_.push_back(kv_put_required(key, encode_columns_document(*next), std::nullopt, row.version));
    co_return std::nullopt;
  }

  // The retention of the backup may have been raised since, and would delete what the operator meant to keep.
  Task<std::optional<RunStop>> drop_old_policy() {
    const std::string key = table_policy_key(context_.queue);
    const auto read = co_await context_.sink.calls.kv_one(kv_get(key));
    if (!read) co_return RunStop{QueueState::fenced, format_error("kv continue", read.error())};
    const auto& row = read->row;
    if (!row || row->updated_at >= context_.sink.started_at_us) co_return std::nullopt;
    ops_.push_back(kv_delete(key, row->version));
    if (const auto policy = parse_table_policy(row->value); policy && policy->retention_seconds > 0)
      context_.log.warn("table_retention_turned_off",
                        {{"retention_seconds", std::uint64_t{policy->retention_seconds}}});
    co_return std::nullopt;
  }

  QueueContext& context_;
  Lease& lease_;
  const Restored& stored_;
  Committed pointer_;
  AbandonedSpan abandoned_{pointer_.t_end};
  std::optional<Intent> unfinished_;
  std::vector<machine::KvOp> ops_;
};

}  // namespace

Task<std::optional<RunStop>> continue_lake(QueueContext& context, Lease& lease, const Restored& stored) {
  Continuation continuation(context, lease, stored);
  co_return co_await continuation.run();
}

Task<void> wait_for_continuation(QueueContext& context, std::int64_t us) {
  for (const std::int64_t until = context.now_us() + us; context.now_us() < until;) {
    co_await context.interrupt.pause(2 * kSecondUs);
    if (context.interrupt.any()) co_return;
    const auto read =
        co_await context.sink.calls.kv_one(kv_get(continue_key(context.sink.unit.sink, context.queue)));
    if (read && read->row) co_return;
  }
}

}  // namespace queen::sink
