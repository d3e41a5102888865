#include "latest/situation.h"

#include <algorithm>
#include <map>
#include <ranges>

#include "machine/model/erasures.h"
#include "machine/model/sink_keys.h"
#include "query/state/erasure_reads.h"

namespace queen::latest {
namespace {

using FindRow = FunctionRef<std::optional<machine::KvFound>(const std::string& key)>;

void add_counted_loss(std::vector<Loss>& losses, const sink::QueueContext& context, sink::Loss kind,
                      FindRow find) {
  const auto records_in = [](const std::optional<machine::KvFound>& row) {
    return sink::parse_loss_count(row ? row->value : "").value_or(sink::LossCount()).records;
  };
  const auto total = find(sink::loss_total_key(context.sink.unit.sink, context.queue, kind));
  const auto acknowledged = find(sink::loss_acknowledged_key(context.sink.unit.sink, context.queue, kind));
  if (records_in(total) == 0) return;

  losses.push_back(
      {.gap = {.noticed_at = total->updated_at,
               .reason = kind == sink::Loss::removed ? "they left the queue before the lake had them"
                                                     : "they are older than the lake"},
       .acknowledged_at = records_in(acknowledged) >= records_in(total) ? acknowledged->updated_at : 0});
}

// Asks `find` for the same keys each time.
Situation situation_from(sink::QueueContext& context, const History& history, FindRow find) {
  const sink::UnitSettings& unit = context.sink.unit;
  Situation situation{.history = history,
                      .sources = context.sink.calls.checked_tables(context.queue),
                      .is_on_for_sources = unit.holds,
                      .decodes = unit.decodes(context.queue)};

  if (const auto row = find(request_key(context.queue)))
    if (auto request = parse_request(row->value)) situation.request = *std::move(request);
  if (const auto row = find(sink::table_policy_key(context.queue)))
    situation.policy = sink::parse_table_policy(row->value).value_or(sink::TablePolicy());

  const std::string mirrors =
      unit.all_queues ? std::string(machine::kMirrorAllPrefix) : machine::mirror_prefix(context.queue);
  if (const auto row = find(mirrors + unit.sink)) situation.mirrored_from = row->updated_at;

  add_counted_loss(situation.losses, context, sink::Loss::removed, find);
  add_counted_loss(situation.losses, context, sink::Loss::skipped, find);
  if (const auto row = find(sink::unknown_loss_key(unit.sink, context.queue)))
    situation.losses.push_back(
        {.gap = {.noticed_at = row->updated_at, .reason = "the lake may have lost them"}});

  if (const query::ErasureReads* erasures = context.sink.calls.erasures())
    for (const store::ErasureStage stage : store::kErasureStages)
      erasures->each(store::kErasures.prefix(stage, context.sink.tenant, context.queue),
                     [&](const auto&, const auto&) {
                       situation.has_erasures = true;
                       return false;
                     });
  return situation;
}

}  // namespace

Situation applied_situation(sink::QueueContext& context, const History& history) {
  return situation_from(context, history,
                        [&context](const std::string& key) { return context.sink.calls.applied_row(key); });
}

Task<sink::JobResult<Situation>> current_situation(sink::QueueContext& context, History history) {
  std::vector<machine::KvOp> gets;
  std::map<std::string, std::size_t> positions;
  situation_from(context, history, [&](const std::string& key) {
    positions[key] = gets.size();
    gets.push_back(sink::kv_get(key));
    return std::optional<machine::KvFound>();
  });

  const auto read = co_await context.sink.calls.kv(std::move(gets));
  if (!read) co_return sink::RunStop{sink::QueueState::failed, sink::format_error("kv latest", read.error())};
  co_return situation_from(context, history,
                           [&](const std::string& key) { return read->ops.at(positions.at(key)).row; });
}

std::uint64_t last_erasure_index(sink::QueueContext& context) {
  const query::ErasureReads* erasures = context.sink.calls.erasures();
  return erasures != nullptr ? erasures->index_in(machine::kErasedThroughFlag) : 0;
}

OpenErasures::OpenErasures(sink::QueueContext& context, const sink::Committed& history)
    : index_(last_erasure_index(context)),
      abandoned_(history.abandoned),
      expired_before_(history.expired_before) {
  if (index_ == 0) return;
  const query::ErasureReads& reads = *context.sink.calls.erasures();
  const auto add = [this](const store::ErasureKey&, const store::ErasureRow& row) {
    by_partition_[row.partition] = {.before = row.before,
                                    .earlier = {.requested_at = row.requested_at()},
                                    .finding = {.id = sink::erasure_id(row.partition, row.before)}};
    newest_index_ = std::max(newest_index_, row.index);
    return true;
  };

  // One that changes its stage between the two scans is found by a third.
  using enum store::ErasureStage;
  for (const store::ErasureStage stage : {running, kept, running})
    reads.each(store::kErasures.prefix(stage, context.sink.tenant, context.queue), add);

  for (auto& [partition, erasure] : by_partition_) {
    erasure.earlier.before = reads.keys_elsewhere_before(context.sink.tenant, context.queue, partition);
    if (!erasure.earlier.before) continue;
    earlier_before_ =
        std::max({earlier_before_, *erasure.earlier.before, abandoned_.empty() ? 0 : abandoned_.back().to});
    has_generated_names_ = has_generated_names_ || sink::is_generated_name(partition);
  }
}

bool OpenErasures::covers(std::string_view partition, std::int64_t ts) const {
  if (by_partition_.empty()) return false;
  const auto found = by_partition_.find(partition);
  return found != by_partition_.end() && ts < found->second.before &&
         (ts < found->second.earlier.requested_at || !sink::is_abandoned(abandoned_, ts));
}

void OpenErasures::note_removed(std::string_view partition, std::int64_t ts) {
  if (ts < expired_before_) ++by_partition_.find(partition)->second.finding.rows;
}

void OpenErasures::note_key(std::optional<BytesView> key, std::int64_t ts) {
  if (ts >= earlier_before_) return;

  // The history table knows the key for as long as it has the message.
  if (!key) {
    if (ts < expired_before_) oldest_keyless_ = std::min(oldest_keyless_, ts);
    return;
  }

  sink::each_name_of_key(*key, has_generated_names_, [&](std::string_view name) {
    const auto found = by_partition_.find(name);
    if (found != by_partition_.end() && found->second.earlier.may_have(ts, ts, abandoned_))
      found->second.finding.key_remains = true;
  });
}

std::vector<ErasureFinding> OpenErasures::findings(std::span<const ErasureFinding> known) const {
  std::map<std::uint64_t, ErasureFinding> by_id;
  for (const auto& [partition, erasure] : by_partition_) {
    ErasureFinding& finding = by_id[erasure.finding.id] = erasure.finding;
    finding.key_remains =
        finding.key_remains || erasure.earlier.may_have(oldest_keyless_, oldest_keyless_, {});
  }

  for (const ErasureFinding& former : known) {
    const auto open = by_id.find(former.id);
    if (open == by_id.end()) continue;
    open->second.rows = std::max(open->second.rows, former.rows);
    open->second.key_remains = open->second.key_remains || former.key_remains;
  }

  const auto says_something = [](const ErasureFinding& one) { return one.rows > 0 || one.key_remains; };
  return by_id | std::views::values | std::views::filter(says_something) | std::ranges::to<std::vector>();
}

}  // namespace queen::latest
