#include "mirror/commit/window_columns.h"

#include <fmt/format.h>

#include "base/strings.h"
#include "crypto/envelope.h"
#include "lake/inference.h"
#include "lake/omitted_keys.h"
#include "lake/schema_misfits.h"
#include "sink_format/columns_row.h"
#include "sink_runtime/bucket/bucket_calls.h"
#include "sink_runtime/bucket/stored_window.h"
#include "sink_runtime/context/on_builder.h"

namespace queen::sink {
namespace {

// The sink's KV namespace is exempt from the tenant's quotas, so it needs a limit of its own.
constexpr std::int64_t kTenantTreeBytesMax = 64 * kMiB;

using RowValue = JobResult<std::optional<std::string>>;

Task<RowValue> read_row_value(QueueContext& context, Lease& lease, std::string key) {
  const auto attempt = [&]() -> Attempt<RowValue> {
    if (lease.lost()) co_return std::unexpected(lost_lease());
    auto response = co_await context.sink.calls.kv_one(kv_get(key));
    if (response && !response->row) co_return RowValue();
    if (response) co_return RowValue(std::move(response->row->value));
    const auto again = retry_of_call(context, "kv_failed", "kv columns", response.error());
    if (!again) co_return again.error();
    co_return *again;
  };
  co_return co_await context.interrupt.retry<RowValue>(context.sink.random, attempt);
}

void warn_about_columns(QueueContext& context, std::string warning) {
  if (warning != context.logged_columns_warning) context.log.warn("columns_ignored", {{"reason", warning}});
  context.logged_columns_warning = warning;
  context.row.columns_warning = std::move(warning);
}

// Returns how long the next window may wait for successors. Its records are read again afterwards, so the log
// must keep them, with time to spare.
std::int64_t patience_us(const QueueContext& context, const Committed& pointer) {
  constexpr std::int64_t kPatienceUsMax = 600 * kSecondUs;
  const UnitSettings& unit = context.sink.unit;
  if (!unit.maintenance || unit.table != TableFormat::iceberg || pointer.k == 0 || pointer.dropped) return 0;

  const std::int64_t spare_us = context.sink.calls.hold_us(context.queue, unit.sink) / 2;
  return std::min(kPatienceUsMax, spare_us - context.row.lag_us.value_or(0));
}

}  // namespace

Task<WindowColumns> read_declared_columns(QueueContext& context, Lease& lease, const Committed& pointer,
                                          const SchemaBytes& schema_bytes) {
  const std::string key = columns_key(context.queue);
  const RowValue row = co_await read_row_value(context, lease, key);
  if (!row) co_return std::unexpected(row.error());

  const ColumnRules rules{.mode = context.sink.unit.columns, .schema_bytes = schema_bytes};
  DeclaredColumns declared = declared_columns(pointer, *row, rules);
  if (declared.warning.empty()) {
    context.row.columns_warning.clear();
  } else if (!declared.is_row_ignored) {
    warn_about_columns(context, std::move(declared.warning));
  } else {
    warn_about_columns(context, fmt::format("the KV row {} is ignored: {}", key, declared.warning));
  }
  co_return std::move(declared.columns);
}

Task<WindowColumns> infer_window_columns(QueueContext& context, Lease& lease, const WindowPlan& plan,
                                         const lake::Columns& declared, const ValueDecoder* decoder,
                                         const SchemaBytes& schema_bytes) {
  // The window's records come from this node's applied state, and a producer commits its announcement no
  // later than the records that it describes. So the same state has it by now.
  const std::vector<std::string> announcements = context.sink.calls.announced_types(context.queue);
  const lake::TreeRules rules = context.sink.calls.upgrade_complete() ? lake::TreeRules::v2 : declared.rules;
  const std::uint64_t older_rows = context.row.table ? context.row.table->rows : 0;
  const auto infer = [&] {
    lake::Survey survey = survey_of(plan, decoder, announcements, rules, declared);
    survey.skip_rows(older_rows);
    if (!declared.automatic) return Result<lake::Columns>(lake::follow_schemas(declared, survey));

    const auto convert = [&](lake::Extractor& extractor) { convert_on_trial(plan, decoder, extractor); };
    return Result<lake::Columns>(
        lake::with_room_for_misfits(declared, lake::infer_columns(declared, survey), survey, convert));
  };
  auto inferred = co_await on_builder(context.sink, infer);
  if (!inferred) co_return std::unexpected(RunStop{QueueState::failed, inferred.error().what});
  if (inferred->revision == declared.revision) co_return *std::move(inferred);

  // A column that waited for a wider type would lack values under its name, so that has twice the room.
  const bool widens =
      std::max(lake::newest_successor_since(*inferred), inferred->refill_before) == inferred->revision;
  const int room = widens ? 2 : 1;
  if (schema_bytes() > room * kKeptSchemaBytesMax) {
    warn_about_columns(context, wait_for_snapshots("new columns", kKeptSchemaBytesMax));
    co_return lake::with_any_key_omitted(declared);
  }

  const RowValue tree_bytes = co_await read_row_value(context, lease, std::string(kTreeBytesKey));
  if (!tree_bytes) co_return std::unexpected(tree_bytes.error());
  if (to_number<std::int64_t>(tree_bytes->value_or("0")).value_or(0) > room * kTenantTreeBytesMax) {
    warn_about_columns(context,
                       fmt::format("new columns wait, because those of the tenant's tables take more than "
                                   "{} MiB; drop columns, or the tables of deleted queues",
                                   kTenantTreeBytesMax / std::int64_t{kMiB}));
    co_return lake::with_any_key_omitted(declared);
  }
  co_return *std::move(inferred);
}

Task<WindowColumns> keep_columns_whole(QueueContext& context, const Committed& pointer,
                                       const WindowPlan& plan, const lake::Columns& declared,
                                       lake::Columns columns, const ValueDecoder* decoder) {
  if (columns.rules == lake::TreeRules::v1 || pointer.k == 0 || pointer.dropped) co_return columns;

  // Older rows may have the fields that get a column when these begin, when a field is no longer ignored, or
  // when there was no room for it.
  const bool are_in_older_rows =
      !pointer.columns.automatic || lake::has_unfilled_columns(pointer.columns) ||
      columns.fill_before > declared.fill_before ||
      (pointer.misfits.unplaced_rows() > 0 && lake::has_late_fields(columns, pointer.columns));
  bool lacks_values = are_in_older_rows && lake::hide_new_columns(columns, pointer.columns.revision);

  lake::Columns marked = columns;
  if (lake::has_successors(columns)) {
    if (marked == pointer.columns) marked = lake::next_tree(marked);
    const auto mark = [&, stored_misfits = pointer.misfits] {
      const Misfits misfits = misfits_of(plan, decoder, columns);
      const auto in_window = [&misfits](int id) { return misfits.count_of(id); };
      const auto stored = [&stored_misfits](int id) { return stored_misfits.count_of(id); };
      const auto convert = [&](lake::Extractor& extractor) { convert_on_trial(plan, decoder, extractor); };

      const bool is_replaced = lake::mark_lacking_columns(marked, in_window, stored);
      return Result<bool>(lake::mark_columns_without_room(marked, convert) || is_replaced);
    };
    const auto is_marked = co_await on_builder(context.sink, mark);
    if (!is_marked) co_return std::unexpected(RunStop{QueueState::failed, is_marked.error().what});
    lacks_values = lacks_values || *is_marked;
  }
  if (!lacks_values) co_return columns;

  const std::int64_t now_us = context.now_us(), latest_us = now_us + patience_us(context, pointer);
  context.columns_deadline_us = std::min(context.columns_deadline_us.value_or(latest_us), latest_us);
  if (now_us < *context.columns_deadline_us)
    co_return std::unexpected(
        RunStop{.state = QueueState::claiming, .why = "", .awaited_columns = std::move(columns)});
  if (const Status valid = lake::validate_columns(marked); !valid)
    co_return std::unexpected(RunStop{QueueState::failed, valid.error().what});
  co_return marked;
}

Task<JobResult<void>> note_fields_with_values(QueueContext& context, const WindowPlan& plan,
                                              const lake::Columns& columns, const ValueDecoder* decoder) {
  if (!context.fields_with_values || columns.empty()) co_return {};
  const auto find = [&] { return Result<std::set<int>>(columns_with_values(plan, decoder, columns)); };
  auto found = co_await on_builder(context.sink, find);
  if (!found) co_return std::unexpected(RunStop{QueueState::failed, found.error().what});
  if (context.fields_with_values) context.fields_with_values->merge(*found);
  co_return {};
}

Task<JobResult<std::string>> read_tree_row(QueueContext& context, Lease& lease, int revision,
                                           const Committed* pointer) {
  const BrokerCalls& calls = context.sink.calls;
  const std::string key = tree_key(context.sink.unit.sink, context.queue, revision);
  const RowValue row = co_await read_row_value(context, lease, key);
  if (!row) co_return std::unexpected(row.error());
  if (!*row) co_return std::string();

  const std::optional<std::string> key_id = crypto::key_id_of(**row);
  const bool seals = calls.encrypts(context.queue);
  if (const auto missing = key_id || seals ? calls.missing_key() : std::nullopt)
    co_return RunStop{QueueState::failed, *missing};

  std::optional<std::string> tree = open_tree_row(calls.cipher(), context.sink.tenant, **row);
  if (!tree && pointer != nullptr) {
    const auto manifest = co_await read_manifest(context, lease, pointer->manifest);
    if (!manifest) co_return manifest.error();
    if (manifest->columns.revision == revision) tree = lake::encode_columns(manifest->columns);
  }
  if (!tree)
    co_return RunStop{QueueState::failed,
                      fmt::format("the KV row {} needs the encryption key {}", key, *key_id)};
  if (pointer == nullptr) co_return *std::move(tree);

  if (std::string value = tree_row_value(context, *tree); crypto::key_id_of(value) != key_id) {
    std::vector<machine::KvOp> ops{kv_put(key, std::move(value), std::nullopt)};
    std::ignore = co_await lease.write_fenced(std::move(ops));  // the next run tries again
  }
  co_return *std::move(tree);
}

std::string tree_row_value(const QueueContext& context, std::string tree) {
  const crypto::PayloadCipher* cipher = context.sink.calls.cipher();
  if (cipher == nullptr || !context.sink.calls.encrypts(context.queue)) return tree;
  return seal_tree_row(*cipher, context.sink.tenant, tree);
}

void put_tree_row(const QueueContext& context, int revision, std::string tree,
                  std::vector<machine::KvOp>& ops) {
  ops.push_back(kv_increment(std::string(kTreeBytesKey), std::ssize(tree)));
  ops.push_back(kv_put(tree_key(context.sink.unit.sink, context.queue, revision),
                       tree_row_value(context, std::move(tree)), std::nullopt));
}

void delete_tree_row(const QueueContext& context, int revision, std::string_view tree,
                     std::vector<machine::KvOp>& ops) {
  ops.push_back(kv_increment(std::string(kTreeBytesKey), -std::ssize(tree)));
  ops.push_back(kv_delete(tree_key(context.sink.unit.sink, context.queue, revision), std::nullopt));
}

}  // namespace queen::sink
