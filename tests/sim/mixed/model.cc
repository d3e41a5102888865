#include "sim/mixed/model.h"

#include <algorithm>

#include "base/hash.h"
#include "base/strings.h"
#include "qlog/format/record.h"
#include "sim/models/shapes.h"
#include "sim/runtime/registry.h"

namespace queen::sim {
namespace {

// An id is this prefix, the number of its record, perhaps kAvroMark or a shape and an account, `*` and the
// padding of its payload.
constexpr std::string_view kIdPrefix = "msg-";
constexpr std::size_t kIdDigits = 4;
constexpr std::int64_t kErasureRequestUsMax = 2 * kSecondUs;  // twice its timeout
constexpr const char* kErasedRule = "an erased message is not returned";

std::string name_of(const PartitionName& where, std::int64_t offset) {
  return fmt::format("{}/{} offset {}", where.queue, where.partition, offset);
}

bool concerns(const MixedModel::Request& request, const PartitionName& where) {
  const std::string& partition = request.where.partition;
  return request.where.queue == where.queue &&
         (partition.empty() || where.partition.empty() || partition == where.partition);
}

bool names_partition(const MixedModel::Request& request) {
  return !request.where.partition.empty();
}

bool lacks_history(const std::vector<RetentionRules>& rules) {
  return !std::ranges::all_of(rules, &RetentionRules::history);
}

}  // namespace

MixedModel::MixedModel(Harness& harness, const MixedPlan& plan)
    : harness_(&harness), state_(empty_state(plan)) {
  avro_ = plan.avro;
  shape_ = plan.shape;
  lake_option_ = plan.lake_option;
  has_accounts_ = plan.has(Theme::latest);
  has_limits_ = plan.has(Theme::limits);
  for (const MixedPlan::Queue& queue : plan.queues)
    for (const std::string& partition : queue.partitions) partitions_[{queue.name, partition}];
}

// The backup may have whatever was sent until it ended. The bucket has what happened later, on any node.
MixedModel MixedModel::restored(const MixedModel& began, const MixedModel& ended) const {
  MixedModel out = began;
  out.restored_ = true;
  out.state_.index = 0;
  out.booted_us_ = kEpochUs + harness_->scheduler.now_us();
  out.accepted_losses_ = ended.accepted_losses_;
  out.field_meanings = field_meanings;
  out.lake_pasts = lake_pasts;
  for (auto& [where, partition] : out.partitions_) partition.before_restore = ended.messages(where);

  // A Kafka record that was on its way may have shown since which of its two partitions it was meant for.
  for (std::size_t i = 0; i < std::min(out.records_.size(), records_.size()); ++i) {
    if (out.records_[i].offset) continue;
    out.records_[i].where = records_[i].where;
    out.records_[i].other_partition = records_[i].other_partition;
  }

  // Nodes that ran since have used further ids.
  for (std::size_t i = began.records_.size(); i < records_.size(); ++i) {
    Record& record = out.records_.emplace_back(records_[i]);
    record.fate = Record::Fate::unknown;
    record.offset.reset();
    record.deleted = false;
  }

  const auto reopen = [&out](const Request& request) {
    out.requests_.emplace_back(request).ended_us = INT64_MAX;
  };
  std::ranges::for_each(std::span(ended.requests_).subspan(began.requests_.size()), reopen);
  for (const Request& request : requests_)
    if (request.kind == Request::Kind::erase || request.kind == Request::Kind::expire_table) reopen(request);
  return out;
}

std::string MixedModel::sending(const PartitionName& where, Record::Kind kind, std::size_t padding) {
  const bool is_json = kind == Record::Kind::trace || kind == Record::Kind::state;
  const bool avro = avro_ && !is_json && records_.size() % 4 != 0;
  std::string mark(avro ? kAvroMark : "");
  if (!avro && !is_json && !shape_.empty()) mark = fmt::format("{}{}", kShapeMark, shape_);
  // Some messages lack the key of a latest table.
  if (const std::uint64_t account = xxh3_64(std::to_string(records_.size())) % 8;
      has_accounts_ && !avro && !is_json && account > 0)
    mark += fmt::format("{}{}", kAccountMark, account);

  const std::string id = fmt::format("{}{:0{}}{}*{}", kIdPrefix, records_.size(), kIdDigits, mark, padding);
  records_.push_back({id, where, kind, log_time_us()});
  return id;
}

void MixedModel::change_shape(Rng& rng) {
  sim::change_shape(rng, shape_);
}

// An erasure that is repeated after a restore takes the copy if it takes the original.
std::string MixedModel::copying(const PartitionName& where, std::int64_t offset) {
  const std::string id = sending(where, Record::Kind::message, 0);
  const auto original = messages(where).find(offset);
  records_.back().sent_us = original != messages(where).end() ? records_[original->second.record].sent_us : 0;
  return id;
}

void MixedModel::produced(const std::string& id, std::int32_t partition, const std::string& key,
                          bool tombstone) {
  Record& record = record_of(id);
  record.key = key;
  record.tombstone = tombstone;
  record.other_partition = record.where.partition == key ? std::to_string(partition) : key;
}

const MixedModel::Record* MixedModel::find_record(std::string_view id) const {
  const auto number = to_number<std::size_t>(id.substr(kIdPrefix.size(), kIdDigits));
  if (!number || *number >= records_.size()) return nullptr;
  return id.starts_with(records_[*number].id.substr(0, kIdPrefix.size() + kIdDigits + 1)) ? &records_[*number]
                                                                                          : nullptr;
}

MixedModel::Record& MixedModel::record_of(std::string_view id) {
  return records_.at(static_cast<std::size_t>(find_record(id) - records_.data()));
}

void MixedModel::locate(Record& record, std::int64_t offset) {
  const Messages& known = messages(record.where);
  if (record.offset.value_or(offset) != offset)
    harness_->trace.violate("a message is stored once", "{} is at {} and at {}", record.id,
                            name_of(record.where, offset), *record.offset);
  if (known.contains(offset) && &records_[known.at(offset).record] != &record)
    harness_->trace.violate("one message per offset", "{} is {} and {}", name_of(record.where, offset),
                            record.id, records_[known.at(offset).record].id);
  if (record.fate == Record::Fate::refused)
    harness_->trace.violate("a refused record is not stored", "{}", record.id);
  record.offset = offset;
}

void MixedModel::stored(const std::string& id, std::optional<std::int64_t> offset) {
  Record& record = record_of(id);
  record.fate = Record::Fate::stored;
  record.accepted_us = std::min(record.accepted_us, log_time_us());
  if (offset && !may_be_deleted(record)) locate(record, *offset);
}

void MixedModel::refused(const std::string& id) {
  Record& record = record_of(id);
  record.fate = Record::Fate::refused;
  if (record.offset) harness_->trace.violate("a refused record is not stored", "{}", record.id);
}

std::size_t MixedModel::began(Request request) {
  request.began_us = log_time_us();
  requests_.push_back(std::move(request));
  return requests_.size() - 1;
}

bool MixedModel::is_open(const Request& request, Request::Kind kind, const PartitionName& where) const {
  return request.kind == kind && request.ended_us >= state_.time_us && request.where.queue == where.queue &&
         (request.where.partition.empty() || request.where.partition == where.partition);
}

bool MixedModel::is_open(Request::Kind kind, const PartitionName& where,
                         FunctionRef<bool(const Request&)> matches) const {
  return std::ranges::any_of(
      requests_, [&](const Request& request) { return is_open(request, kind, where) && matches(request); });
}

bool MixedModel::has_deletions(const std::string& queue) const {
  using enum Request::Kind;
  return std::ranges::any_of(requests_, [&](const Request& request) {
    return request.where.queue == queue &&
           (request.kind == deletion || request.kind == forced_deletion || request.kind == delete_group);
  });
}

bool MixedModel::has_had_history(const std::string& queue) const {
  return std::ranges::any_of(requests_, [&](const Request& request) {
    return request.where.queue == queue && request.retention.history;
  });
}

// Returns whether its partition may have been deleted since it was sent, perhaps before any state showed it.
bool MixedModel::may_be_deleted(const Record& record) const {
  return std::ranges::any_of(requests_, [&](const Request& request) {
    return (request.kind == Request::Kind::deletion || request.kind == Request::Kind::forced_deletion) &&
           request.ended_us >= record.sent_us && concerns(request, record.where);
  });
}

// DeleteRecords is not among these: like retention, it removes messages and leaves their leases.
bool MixedModel::may_end_lease(const PartitionName& where, const std::string& group,
                               std::int64_t since_us) const {
  using enum Request::Kind;
  return std::ranges::any_of(requests_, [&](const Request& request) {
    const Request::Kind kind = request.kind;
    const bool of_group = (kind == unblock || kind == move || kind == delete_group) && request.group == group;
    const bool of_all =
        kind == purge || kind == forced_purge || kind == erase || kind == deletion || kind == forced_deletion;
    return (of_group || of_all) && request.ended_us >= since_us && concerns(request, where);
  });
}

// Returns the record with this payload. Returns null after a violation, and for a tombstone that no node has
// shown.
MixedModel::Record* MixedModel::record_in(const PartitionName& where, std::int64_t offset,
                                          BytesView payload) {
  const MessageContent content = MessageContent::of(payload);
  BytesView value = content.value;
  if (value.empty() && !content.headers.empty()) value = (*content.headers.begin()).value.value_or("");
  if (value.empty()) {  // the reader has only the value of a tombstone
    const auto known = messages(where).find(offset);
    if (known == messages(where).end()) return nullptr;
    if (records_[known->second.record].tombstone) return &records_[known->second.record];
    if (has_deletions(where.queue)) return nullptr;
  }

  const std::size_t at = value.find(kIdPrefix);
  const Record* found = at == value.npos ? nullptr : find_record(value.substr(at));
  const bool is_intact = found != nullptr && value == MessageContent::of(payload_of(found->id)).value &&
                         found->tombstone == content.value.empty();
  const bool is_in_place = is_intact && (found->where == where ||
                                         (found->where.queue == where.queue && has_deletions(where.queue) &&
                                          found->other_partition == where.partition));
  if (is_in_place) return &record_of(found->id);
  harness_->trace.violate("payloads are as sent", "{}: {:.80}", name_of(where, offset), value);
  return nullptr;
}

// Like record_in(), for a message of the partition that has the name now.
MixedModel::Record* MixedModel::identify(const PartitionName& where, std::int64_t offset, BytesView payload) {
  Record* record = record_in(where, offset, payload);
  if (record == nullptr) return nullptr;
  if (record->deleted)
    harness_->trace.violate("a deleted message is not returned", "{} at {}", record->id,
                            name_of(where, offset));

  if (record->where != where && !record->offset) std::swap(record->where.partition, record->other_partition);
  locate(*record, offset);
  return record;
}

void MixedModel::notice_deletions(const NodeState& next) {
  for (auto& [name, old] : state_.queues) {
    const QueueState& queue = next.queues.at(name);
    for (const auto& [partition, before] : old.partitions)
      if (before.pid && before.pid != queue.partitions.at(partition).pid)
        forget_partition({name, partition}, queue);

    if (old.kind == QueueKind::absent || old.options.uuid == queue.options.uuid) continue;
    if (!is_open(Request::Kind::forced_deletion, {name, ""},
                 [](const Request& request) { return request.where.partition.empty(); }))
      harness_->trace.violate("only a request deletes", "{}", name);
    count(MixedEvent::queue_deleted);
    QueueState absent;
    static_cast<LakeState&>(absent) = old;
    absent.partitions = std::move(old.partitions);
    old = std::move(absent);
  }
}

// Under `--lake`, only force may cost the table a message.
void MixedModel::left_unmirrored(Message& message, bool forced) {
  if (lake_option_ && state_.upgraded && !forced) {
    message.awaited = true;
    return count(MixedEvent::remnant_mirrored);
  }
  message.lost = true;
}

// Marks the partition's awaited messages as lost if something may have ended their wait since the last state.
void MixedModel::excuse_awaited(const PartitionName& where, const QueueState& queue, std::int64_t time_us) {
  using enum Request::Kind;
  if (!lake_option_) return;
  const bool by_force = is_open(give_up, where) || is_open(forced_purge, where) ||
                        is_open(forced_deletion, where, names_partition);
  std::int64_t hold_us = INT64_MAX;
  for (const Request& request : requests_)
    if (request.kind == configure && request.where.queue == where.queue && request.retention.hold_us > 0)
      hold_us = std::min(hold_us, request.retention.hold_us);

  // Messages that wait together may end their wait a sixteenth early. An erasure that is repeated after a
  // restore takes a remnant whole.
  const auto excuse = [&](Message& message) {
    const bool has_waited = time_us - message.ts_us >= hold_us - hold_us / 16;
    const bool may_end = by_force || has_waited || (restored_ && is_open(erase, where));
    if (message.awaited && message.ts_us >= queue.pointer.t_end && may_end) message.lost = true;
  };
  Partition& known = partitions_.at(where);
  for (auto& [offset, message] : known.messages) excuse(message);
  for (auto& [offset, message] : known.deleted) excuse(message);
}

// `queue` is the state in which the partition is gone.
void MixedModel::forget_partition(const PartitionName& where, const QueueState& queue) {
  Trace& trace = harness_->trace;
  trace.note("model", "{}/{} is deleted", where.queue, where.partition);
  count(MixedEvent::partition_deleted);
  const bool forced = is_open(Request::Kind::forced_deletion, where);
  if (!forced && !is_open(Request::Kind::deletion, where))
    trace.violate("only a request deletes", "{}/{}", where.queue, where.partition);

  QueueState& old_queue = state_.queues.at(where.queue);
  PartitionState& old = old_queue.partitions.at(where.partition);
  Partition& known = partitions_.at(where);
  for (auto& [offset, message] : known.messages) {
    const bool is_retained = old_queue.mirrored && offset >= old.start;
    const bool may_be_removed =
        is_open(Request::Kind::erase, where) || is_open(Request::Kind::forced_purge, where);
    if (is_retained && message.ts_us >= old_queue.pointer.t_end) left_unmirrored(message, may_be_removed);
    if (is_retained && message.ts_us >= queue.pointer.t_end && !forced && !may_be_removed)
      trace.violate("only force removes what the sink has not committed", "{}", name_of(where, offset));
    known.deleted.emplace_back(offset, message);
  }
  for (Record& record : records_)
    if (record.where == where && record.offset) record.deleted = true;

  for (Erasure& erasure : known.erasures) erasure.row.end_offset = 0;
  known = {.erasures = std::move(known.erasures),
           .erased_as_key = known.erased_as_key,
           .deleted = std::move(known.deleted),
           .deleted_us = harness_->scheduler.now_us()};

  std::optional<store::ErasureRow> erasure = std::move(old.erasure);
  if (erasure) erasure->end_offset = 0;
  old = PartitionState();
  old.erasure = std::move(erasure);
}

void MixedModel::appended(const PartitionName& where, const LogRecord& record,
                          std::optional<std::int64_t> bytes_in_batch) {
  const auto offset = static_cast<std::int64_t>(record.offset);
  // A new topic does not know the batch that a Kafka producer repeats.
  if (Record* again = record_in(where, offset, record.payload);
      again != nullptr && again->deleted && again->key) {
    again->deleted = false;
    again->offset.reset();
  }

  const Record* sent = identify(where, offset, record.payload);
  if (sent == nullptr || messages(where).contains(offset)) return;
  const Bytes stored = !record.encrypted
                           ? record.payload
                           : harness_->cipher->encrypt_with_nonce({crypto::Purpose::payload, kDefaultTenant},
                                                                  record.payload, {});
  qlog::MessageFrame frame;
  frame.transaction_id = record.transaction_id;
  frame.payload = stored;
  partitions_.at(where).messages[offset] = {
      static_cast<std::size_t>(sent - records_.data()), record.ts_us,
      bytes_in_batch.value_or(static_cast<std::int64_t>(qlog::encoded_bytes(frame)))};
  harness_->trace.note("model", "{} is {}", name_of(where, offset), sent->id);
  count(MixedEvent::stored);
  if (record.encrypted) count(MixedEvent::stored_encrypted);
}

bool MixedModel::covers(const store::ErasureRow& erasure, const Record& record) const {
  if (record.offset && std::cmp_less(*record.offset, erasure.end_offset)) return true;
  if (erasure.derived_kept && record.kind != Record::Kind::message) return false;
  if (record.accepted_us >= erasure.requested_at()) return false;
  if (record.kind != Record::Kind::timer && record.kind != Record::Kind::staged) return true;

  // The steps of an erasure scan these once. One that arrives while the request runs may come after the scan,
  // and then becomes a later message.
  return std::ranges::none_of(requests_, [&](const Request& request) {
    const bool may_be_its_request = request.kind == Request::Kind::erase && request.where == record.where &&
                                    erasure.requested_at() - request.began_us < kErasureRequestUsMax;
    return may_be_its_request && request.began_us <= record.accepted_us &&
           request.ended_us >= erasure.requested_at();
  });
}

std::string MixedModel::erased_id_in(BytesView text, const PartitionName& where,
                                     const store::ErasureRow& erasure) const {
  const bool by_key = partitions_.at(where).erased_as_key;
  for (std::size_t at = text.find(kIdPrefix); at != text.npos; at = text.find(kIdPrefix, at + 1)) {
    const Record* record = find_record(text.substr(at));
    if (record == nullptr || record->where.queue != where.queue) continue;
    // The receipt says that traces stay unless they are linked to the partition that has the name.
    if (record->kind == Record::Kind::trace && may_be_deleted(*record)) continue;
    const bool has_key = by_key && record->deleted && record->key == where.partition;
    if ((record->where == where || has_key) && covers(erasure, *record)) return record->id;
  }
  return "";
}

// Returns whether the lake need not give a reader the message, even with readBeyondRetention.
bool MixedModel::left_history(const PartitionName& where, const QueueState& queue,
                              std::int64_t offset) const {
  const auto found = messages(where).find(offset);
  if (found == messages(where).end()) return true;
  const auto& erasure = queue.partitions.at(where.partition).erasure;
  return found->second.lost || found->second.awaited || was_passed_over(where.queue, found->second.ts_us) ||
         (erasure && std::cmp_less(offset, erasure->end_offset)) ||
         found->second.ts_us < std::max(queue.pointer.expired_before, queue.options.purged_before);
}

std::int64_t MixedModel::next_readable(const PartitionName& where, std::int64_t from) const {
  const QueueState& queue = state_.queues.at(where.queue);
  if (state_.at(where).base) return std::max(from, state_.at(where).fetch_start());
  while (from < state_.at(where).start && (!queue.retention.history || left_history(where, queue, from)))
    ++from;
  return from;
}

std::int64_t MixedModel::first_owed(const PartitionName& where, const std::string& group) const {
  const Debt debt = state_.at(where).debt_of(group);
  std::int64_t first = debt.committed + 1;
  if (!debt.has_cursor) {
    const std::int64_t start_us = state_.queues.at(where.queue).group(group).start_us;
    for (const auto& [offset, message] : messages(where))
      if (message.ts_us < start_us) first = offset + 1;
  }
  return next_readable(where, first);
}

std::int64_t MixedModel::oldest_unmirrored_us(const PartitionName& where) const {
  const QueueState& queue = state_.queues.at(where.queue);
  if (!queue.mirrored) return INT64_MAX;

  std::int64_t awaited_us = INT64_MAX;
  each_for_table(where.queue, [&](const RowId& id, const Message& message) {
    if (std::get<0>(id) == where.partition && message.awaited && !message.lost &&
        message.ts_us >= queue.pointer.t_end)
      awaited_us = std::min(awaited_us, message.ts_us);
  });
  if (awaited_us != INT64_MAX) return awaited_us;

  const auto retained =
      std::ranges::subrange(messages(where).lower_bound(state_.at(where).start), messages(where).end());
  for (const auto& [offset, message] : retained)
    if (message.ts_us >= queue.pointer.t_end) return message.ts_us;
  return INT64_MAX;
}

bool MixedModel::awaits_expiry(const PartitionName& where, std::int64_t before_us) const {
  const PartitionState& now = state_.at(where);
  const RetentionRules& rules = state_.queues.at(where.queue).retention;
  return rules.all_us > 0 && now.start < now.end && messages(where).at(now.start).ts_us < before_us;
}

void MixedModel::advance(NodeState next) {
  for (const auto& [name, queue] : next.queues) check_queue(name, queue, next);
  state_ = std::move(next);
}

void MixedModel::check_queue(const std::string& name, const QueueState& queue, const NodeState& next) {
  using enum Request::Kind;
  Trace& trace = harness_->trace;
  const QueueState& old = state_.queues.at(name);
  const PartitionName all{name, ""};
  std::vector<RetentionRules> rules{old.retention, queue.retention};
  for (const Request& request : requests_)
    if (is_open(request, configure, all)) rules.push_back(request.retention);
  if (lacks_history(rules)) no_history_us_[name] = harness_->scheduler.now_us();
  if (old.retention.history != queue.retention.history) count(MixedEvent::history_toggled);
  if (queue.pointer.abandoned.size() > old.pointer.abandoned.size()) count(MixedEvent::lake_continued);
  if (queue.options.purged_before != old.options.purged_before && !is_open(purge, all) &&
      !is_open(forced_purge, all))
    trace.violate("only a purge hides the history", "{}", name);
  if (queue.pointer.expired_before > old.pointer.expired_before) {
    count(MixedEvent::table_expired);
    if (!is_open(expire_table, all)) trace.violate("only its retention expires a table", "{}", name);
  }

  if (old.kind != queue.kind && queue.kind != QueueKind::absent && has_deletions(name))
    count(MixedEvent::queue_reused);
  for (const auto& [group, now] : queue.groups)
    if (now.commits_offsets != (group == kKafkaGroup) && !old.groups.contains(group))
      count(MixedEvent::group_reused);

  const std::int64_t dropped = queue.counters.dropped - old.counters.dropped;
  // Without limits, every queue keeps its dead letters, unless the message has left the lake under its lease.
  if (dropped > 0 && !has_limits_ && !has_had_history(name))
    trace.violate("a failed message is dropped only without dead letters", "{}", name);
  count(MixedEvent::dropped, static_cast<std::uint64_t>(dropped));
  discarded_ = dropped + queue.counters.removed_dead_letters - old.counters.removed_dead_letters;
  std::int64_t bytes = 0;
  for (const auto& [partition, now] : queue.partitions) {
    const Change change{{name, partition}, old,       queue, old.partitions.at(partition), now, rules,
                        next.time_us,      next.index};
    if (now.start < change.old.start || now.end < change.old.end)
      trace.violate("offsets only grow", "{}/{} has [{}, {}) after [{}, {})", name, partition, now.start,
                    now.end, change.old.start, change.old.end);
    if (now.rows_start > std::max(change.old.rows_start, now.start)) count(MixedEvent::rows_evicted);
    check_erasure(change);
    check_base(change);
    for (std::int64_t offset = change.old.fetch_start(); offset < now.start; ++offset)
      if ((offset >= change.old.start || change.old.has(offset)) && !now.has(offset) &&
          !was_cleaned(change, offset))
        check_removal(change, offset);
    excuse_awaited(change.where, old, next.time_us);
    for (const auto& group : now.groups) check_debt(change, group.first);
    for (const auto& group : change.old.groups)
      if (!now.groups.contains(group.first)) check_debt(change, group.first);
    check_bytes(change);
    bytes += now.bytes + (now.base ? now.base->blocks.bytes : 0);
  }
  if (queue.counters.retained_bytes != bytes)
    trace.violate("byte counters equal the retained appends", "{} counts {}, and its partitions {}", name,
                  queue.counters.retained_bytes, bytes);
}

void MixedModel::check_erasure(const Change& change) {
  const auto &old = change.old.erasure, &now = change.now.erasure;
  if (old && !now) harness_->trace.violate("a receipt is kept", "{}", change.where.partition);
  if (!now || (old && old->index == now->index && old->completed_at == now->completed_at)) return;
  harness_->trace.note("model", "{} is erased below offset {} and time {}{}", change.where.partition,
                       now->end_offset, now->before, now->completed_at != 0 ? ", with a receipt" : "");
  partitions_.at(change.where).erasures.push_back({*now, harness_->scheduler.now_us()});
  if (now->completed_at != 0) {
    count(MixedEvent::erasure);
    count(MixedEvent::erased_timer, now->removed.timers);
    count(MixedEvent::erased_trace, now->removed.traces);
  }
  if (old && old->before == now->before) return;
  if (!is_open(Request::Kind::erase, change.where))
    harness_->trace.violate("only a request erases", "{}", change.where.partition);
  partitions_.at(change.where).erased_as_key =
      change.old_queue.kind == QueueKind::keyed && change.queue.kind == QueueKind::keyed &&
      !is_open(Request::Kind::erase, change.where,
               [](const Request& request) { return request.whole_partition; });
  const auto is_staged = [&](const Record& record) {
    return record.kind == Record::Kind::staged && record.where == change.where &&
           record.accepted_us < now->before && record.fate == Record::Fate::unknown && !record.offset;
  };
  if (!restored_ && std::ranges::any_of(records_, is_staged)) count(MixedEvent::erased_while_staged);
}

void MixedModel::check_removal(const Change& change, std::int64_t offset) {
  using enum Request::Kind;
  const PartitionName& where = change.where;
  const auto found = messages(where).find(offset);
  if (const auto& erasure = change.now.erasure; erasure && std::cmp_less(offset, erasure->end_offset)) {
    // A repetition after a restore must leave what was sent since.
    if (erasure->repeats == 0 || found == messages(where).end() ||
        records_[found->second.record].sent_us <= erasure->repeats)
      return;
  }
  // An unknown message was appended after the last state.
  const std::int64_t ts_us = found != messages(where).end() ? found->second.ts_us : state_.time_us;
  if (found != messages(where).end() && change.queue.mirrored && ts_us >= change.old_queue.pointer.t_end) {
    const bool forced = is_open(forced_purge, where) || is_open(erase, where);
    left_unmirrored(partitions_.at(where).messages.at(offset), forced);
    count(MixedEvent::lost);
  }
  if (is_open(forced_purge, where)) return;
  // A repeated erasure removes them in steps, and stores its row in the last.
  if (restored_ && ts_us < booted_us_ && is_open(erase, where)) return;

  const bool mirrored = !change.old_queue.mirrored || ts_us < change.queue.pointer.t_end;
  const bool completed = std::ranges::all_of(change.old.groups, [&](const auto& group) {
    const Debt &old = group.second, now = change.now.debt_of(group.first);
    return !old.has_cursor || !now.has_cursor || std::max(old.committed, now.committed) >= offset;
  });
  const auto is_older = [&](std::int64_t age_us) { return age_us > 0 && ts_us + age_us < change.time_us; };
  const auto has_waited = [&](const RetentionRules& rules) {
    return !rules.history && is_older(rules.hold_us);
  };
  for (const RetentionRules& rules : change.rules) {
    const bool is_due = is_older(rules.all_us) || (completed && is_older(rules.completed_us));
    const bool is_held = (rules.held || rules.history) && !mirrored && !has_waited(rules);
    if ((is_due && !is_held) || is_older(rules.wait_us)) return count(MixedEvent::expired);
  }

  const bool limited = is_beyond_limit(change, offset, ts_us);
  if (limited && std::ranges::any_of(change.rules, has_waited)) return;

  const bool trimmed =
      is_open(trim, where, [offset](const Request& request) { return offset <= request.last; });
  if (!limited && !trimmed && !is_open(purge, where))
    return harness_->trace.violate("a message leaves the log only through a removal that covers it", "{}",
                                   name_of(where, offset));
  if (!mirrored)
    harness_->trace.violate("only force removes what the sink has not committed",
                            "{} has the time {}, and "
                            "the lake ends at {}",
                            name_of(where, offset), ts_us, change.queue.pointer.t_end);
  if (!trimmed || offset + 1 != change.now.start) return;
  count(MixedEvent::trim);
  if (change.now.start < change.now.end && messages(where).at(change.now.start).ts_us == ts_us)
    count(MixedEvent::trim_inside_append);
}

// Returns whether what the partition has kept reaches a limit, so that it did not need the removed message.
bool MixedModel::is_beyond_limit(const Change& change, std::int64_t offset, std::int64_t ts_us) {
  const PartitionState& now = change.now;
  if (now.start == now.end) return false;
  const bool cuts_append = messages(change.where).at(now.start).ts_us == ts_us;
  for (const RetentionRules& rules : change.rules) {
    const bool by_count = rules.messages > 0 && now.end - now.start >= rules.messages;
    if (!by_count && (rules.bytes == 0 || now.bytes < rules.bytes || cuts_append)) continue;
    if (offset + 1 == now.start) {
      count(by_count ? MixedEvent::over_count : MixedEvent::over_size);
      if (cuts_append) count(MixedEvent::over_count_inside_append);
      if (change.queue.mirrored) count(MixedEvent::limit_after_sink);
    }
    return true;
  }
  return false;
}

bool MixedModel::exceeds_limit(const PartitionName& where) const {
  const RetentionRules& rules = state_.queues.at(where.queue).retention;
  const PartitionState& now = state_.at(where);
  if (rules.messages > 0 && now.end - now.start > rules.messages) return true;
  if (rules.bytes == 0 || now.start == now.end) return false;
  std::int64_t later_bytes = 0;
  for (const auto& [offset, message] : messages(where))
    if (message.ts_us > messages(where).at(now.start).ts_us && offset < now.end)
      later_bytes += message.frame_bytes;
  return later_bytes >= rules.bytes;
}

bool MixedModel::exceeds_dead_letter_bounds(const std::string& name) const {
  const QueueState& queue = state_.queues.at(name);
  std::int64_t dead = 0;
  for (const auto& partition : queue.partitions)
    for (const auto& group : partition.second.groups) dead += std::ssize(group.second.dead);
  const store::QueueRow& options = queue.options;
  return (options.max_dead_letters > 0 && dead > options.max_dead_letters) ||
         (options.dead_letter_retention_seconds > 0 && dead > 0);
}

void MixedModel::check_hold(const Change& change, const std::string& group, const Debt& old,
                            const Debt& now) {
  using enum Request::Kind;
  if (old.held == now.held) return;
  if (now.held) count(MixedEvent::held);
  if (!old.held) return;
  const PartitionName& where = change.where;
  const auto of_group = [&](const Request& request) { return request.group == group; };
  if (is_open(unblock, where, of_group)) return count(MixedEvent::hold_ended);
  if (!may_end_lease(where, group, state_.time_us))
    harness_->trace.violate("only an operator ends a hold", "{} at {}", group, name_of(where, *old.held));
}

bool MixedModel::may_settle(const Change& change, const std::string& group, const Debt& old,
                            std::int64_t offset) const {
  using enum Request::Kind;
  const PartitionName& where = change.where;
  if (change.now.erasure && std::cmp_less(offset, change.now.erasure->end_offset)) return true;
  const auto settles = [&](const Request& request) {
    return request.group == group && request.first <= offset && offset <= request.last;
  };
  if (is_open(settle, where, settles) || is_open(unblock, where, settles)) return true;
  // These take several steps, and begin with the dead letters.
  const bool has_failed = old.dead.contains(offset) || old.redriven.contains(offset);
  if (has_failed && (is_open(erase, where) || is_open(deletion, where) || is_open(forced_deletion, where)))
    return true;

  // What the group's registration says that it does not want.
  const GroupState old_group = change.old_queue.group(group), new_group = change.queue.group(group);
  const bool is_superseded = (old_group.conflates || new_group.conflates) && offset + 1 < change.now.end;
  if (is_superseded && !old.redriven.contains(offset)) return true;
  const auto message = messages(where).find(offset);
  const bool precedes_start = message != messages(where).end() &&
                              message->second.ts_us < std::max(old_group.start_us, new_group.start_us);
  if (precedes_start && !old.has_cursor && !old.dead.contains(offset)) return true;

  // A purge keeps dead letters, but not those that have just been redriven.
  const bool purged = is_open(purge, where) || is_open(forced_purge, where);
  if (old.dead.contains(offset)) return purged && (state_.redriving || is_open(redrive, where));
  if (purged || old.redriven.contains(offset)) return purged;
  if (offset < change.now.start && !change.now.has(offset) &&
      (lacks_history(change.rules) || left_history(where, change.queue, offset)))
    return true;
  // The cursor moves only with the ack, when the queue may have a history again.
  const auto& passed = partitions_.at(where).passed;
  const auto settles_later = [&](const Request& request) {
    return request.group == group && offset < request.first;
  };
  if (passed.contains(group) && offset < passed.at(group) &&
      (is_open(settle, where, settles_later) || is_open(unblock, where, settles_later)))
    return true;
  return is_open(move, where, [&](const Request& request) {
    return request.group == group && (request.first < 0 || offset < request.first);
  });
}

void MixedModel::check_debt(const Change& change, const std::string& group) {
  const Debt old = change.old.debt_of(group), now = change.now.debt_of(group);
  if (old == now) return;
  harness_->trace.note("model", "{} is past {}, with {} dead letters and {} redriven", group,
                       name_of(change.where, now.committed), now.dead.size(), now.redriven.size());
  check_hold(change, group, old, now);
  Partition& known = partitions_.at(change.where);
  auto& settled_us = known.settled_us;
  // After a seek, a second dead letter of a message can hold a copy although the first does not.
  for (const auto& [offset, has_copy] : now.dead)
    if (has_copy && known.messages.contains(offset)) known.messages.at(offset).copied = true;
  for (std::int64_t offset = 0; offset < change.now.end; ++offset) {
    if (now.dead.contains(offset) && !old.dead.contains(offset)) {
      count(MixedEvent::dead_letter);
      if (now.dead.at(offset)) count(MixedEvent::lake_dead_letter);
    }
    if (now.redriven.contains(offset) && !old.redriven.contains(offset)) {
      count(MixedEvent::redriven);
      if (old.dead.contains(offset) && old.dead.at(offset)) count(MixedEvent::redriven_from_lake);
    }
    if (old.has(offset) == now.has(offset)) continue;
    if (old.has(offset)) {
      settled_us[{group, offset}] = harness_->scheduler.now_us();
      if (!may_settle(change, group, old, offset) && --discarded_ < 0)
        harness_->trace.violate("a group is owed a message until it is settled or removed", "{} lost {}{}",
                                group, name_of(change.where, offset),
                                old.committed >= offset ? ", which had failed" : "");
      continue;
    }
    settled_us.erase({group, offset});
    const auto returns = [&](const Request& request) {
      return request.group == group && request.first <= offset;
    };
    if (!is_open(Request::Kind::move, change.where, returns) &&
        !is_open(Request::Kind::delete_group, change.where, returns))
      harness_->trace.violate("only a seek returns a settled message", "{} is owed {} again", group,
                              name_of(change.where, offset));
  }
}

// The messages of an append have one timestamp, which no other append of the partition has.
void MixedModel::check_bytes(const Change& change) {
  const Messages& all = messages(change.where);
  std::int64_t bytes = 0;
  if (const auto first = all.find(change.now.start); first != all.end()) {
    const std::int64_t first_us = first->second.ts_us;
    const Messages& earlier = partitions_.at(change.where).before_restore;
    const bool restored = earlier.contains(first->first) && earlier.at(first->first).ts_us == first_us;
    for (const auto& [offset, message] : restored ? earlier : all)
      if (message.ts_us == first_us && offset < change.now.end) bytes += message.frame_bytes;
    for (const auto& [offset, message] : all)
      if (message.ts_us > first_us && offset < change.now.end) bytes += message.frame_bytes;
  }
  if (bytes != change.now.bytes)
    harness_->trace.violate("byte counters equal the retained appends",
                            "{}/{} counts {}, and [{}, {}) has {}", change.where.queue,
                            change.where.partition, change.now.bytes, change.now.start, change.now.end,
                            bytes);
}

void MixedModel::read(const PartitionName& where, std::int64_t offset, BytesView payload,
                      std::int64_t began_us) {
  const Record* record =
      spans_deletion(where, began_us) ? record_in(where, offset, payload) : identify(where, offset, payload);
  if (record == nullptr) return;
  for (const Erasure& erasure : partitions_.at(where).erasures)
    if (erasure.seen_us < began_us && covers(erasure.row, *record))
      harness_->trace.violate(kErasedRule, "{} at {}", record->id, name_of(where, offset));
}

void MixedModel::delivered(const PartitionName& where, const std::string& group,
                           const query::Message& message, std::int64_t began_us) {
  const auto offset = static_cast<std::int64_t>(message.offset);
  read(where, offset, message.payload, began_us);
  if (spans_deletion(where, began_us)) return;

  if (const auto known = messages(where).find(offset);
      known != messages(where).end() && !known->second.copied && known->second.ts_us != message.ts_us)
    harness_->trace.violate("a message keeps its timestamp", "{}", name_of(where, offset));
  const auto& settled_us = partitions_.at(where).settled_us;
  if (const auto settled = settled_us.find({group, offset});
      settled != settled_us.end() && settled->second < began_us)
    harness_->trace.violate("a settled message is not delivered", "{} got {}", group, name_of(where, offset));
  if (no_history_us_[where.queue] >= began_us)
    partitions_.at(where).passed[group] = std::min(offset, state_.at(where).start);
  count(MixedEvent::delivered);
  if (offset < state_.at(where).ids_start && !state_.at(where).debt_of(group).redriven.contains(offset))
    count(MixedEvent::delivered_from_lake);
}

void MixedModel::acquired(const PartitionName& where, const std::string& group, std::int64_t offset,
                          BytesView payload, int deliveries, std::int64_t began_us) {
  query::Message message;
  message.offset = static_cast<std::uint64_t>(offset);
  message.payload = payload;
  if (messages(where).contains(offset)) message.ts_us = messages(where).at(offset).ts_us;
  delivered(where, group, message, began_us);
  if (spans_deletion(where, began_us)) return;

  count(MixedEvent::share_delivered);
  if (deliveries == kShareDeliveryLimit) count(MixedEvent::share_last_delivery);
  // These put an earlier message in front of it, or the message back, and then its count starts again. So
  // does the release of a hold.
  const auto restarts = [&](const Request& request) {
    return request.where.queue == where.queue &&
           (request.kind == Request::Kind::redrive || request.retention.history ||
            (request.kind == Request::Kind::move && request.group == group) ||
            (request.kind == Request::Kind::delete_group && request.group == group) ||
            (request.kind == Request::Kind::unblock && request.group == group && request.first < 0));
  };
  const bool repeated = !partitions_.at(where).acquired.emplace(group, offset, deliveries).second;
  if (deliveries < 1 || deliveries > kShareDeliveryLimit ||
      (repeated && std::ranges::none_of(requests_, restarts)))
    harness_->trace.violate("every delivery to a share group counts towards its limit",
                            "{} got {} with the count {}", group, name_of(where, offset), deliveries);
}

void MixedModel::denied(const PartitionName& where, std::int64_t offset, std::int64_t began_us) {
  if (spans_deletion(where, began_us)) return;
  const bool had_no_history = offset < state_.at(where).start && no_history_us_[where.queue] >= began_us;
  if (!had_no_history && next_readable(where, offset) == offset)
    harness_->trace.violate("what was not removed can be read", "{} is out of range", name_of(where, offset));
}

// Until its lake is continued, a restored node looks for files that have been replaced.
void MixedModel::reported_lost(const std::string& queue, std::string_view error) {
  const auto has_gap = [&](const auto& partition) {
    const auto& [where, known] = partition;
    const bool has_lost = std::ranges::any_of(
        known.messages, [](const auto& one) { return one.second.lost || one.second.awaited; });
    return where.queue == queue &&
           (has_lost || known.deleted_us >= 0 || std::ssize(known.messages) < state_.at(where).end);
  };
  if (!restored_ && std::ranges::none_of(partitions_, has_gap))
    harness_->trace.violate("what was not removed can be read", "{}", error);
}

void MixedModel::each_for_table(const std::string& name,
                                FunctionRef<void(const RowId&, const Message&)> visit) const {
  const QueueState& queue = state_.queues.at(name);
  for (const auto& [partition, now] : queue.partitions) {
    const Partition& known = partitions_.at({name, partition});
    const std::int64_t erased_end = now.erasure ? static_cast<std::int64_t>(now.erasure->end_offset) : 0;
    const std::int64_t erased_before_us = now.erasure ? now.erasure->before : 0;
    for (const auto& [offset, message] : known.messages)
      if (offset >= erased_end && message.ts_us >= queue.pointer.expired_before)
        visit({partition, offset, message.ts_us}, message);
    for (const auto& [offset, message] : known.deleted)
      if (message.ts_us >= std::max(erased_before_us, queue.pointer.expired_before))
        visit({partition, offset, message.ts_us}, message);
  }
}

MixedModel::Content MixedModel::Content::of(const MessageContent& content) {
  return {.key = content.key.transform([](BytesView bytes) { return std::string(bytes); }),
          .json = std::string(content.binary ? "" : content.value),
          .is_null = content.is_null()};
}

MixedModel::LakeMessages MixedModel::lake_messages(const std::string& queue) const {
  LakeMessages all;
  for (const auto& [where, known] : partitions_) {
    if (where.queue != queue) continue;
    const auto add = [&](std::int64_t offset, const Message& message) {
      const Record& record = records_[message.record];
      const Bytes payload = record.tombstone ? "" : payload_of(record.id);
      Content content = Content::of(record.tombstone ? MessageContent() : MessageContent::of(payload));
      content.key = record.key;

      // An erasure stores its row in its last step, and a restored node may have yet to repeat one.
      const bool is_missing = message.lost || was_passed_over(queue, message.ts_us);
      if (is_missing) content.fate = Content::Fate::lost;
      if ((is_missing || (restored_ && message.ts_us < booted_us_)) && is_open(Request::Kind::erase, where))
        content.fate = Content::Fate::perhaps_erased;
      all[{where.partition, offset, message.ts_us}] = std::move(content);
    };
    for (const auto& [offset, message] : known.messages) add(offset, message);
    for (const auto& [offset, message] : known.deleted) add(offset, message);
  }
  return all;
}

void MixedModel::check_row(const std::string& queue, const lake::ReadRecord& row) {
  const PartitionName where{queue, row.partition};
  const auto offset = static_cast<std::int64_t>(row.offset);
  const PartitionState& now = state_.at(where);
  if (has_deletions(queue) && (!now.pid || row.ts < now.created_us))
    record_in(where, offset, row.payload.value_or(""));
  else
    identify(where, offset, row.payload.value_or(""));

  // A window that is finished after a restore has only the schemas of the backup.
  if (!has_right_json(row) || (lacks_json(row) && !restored_))
    harness_->trace.violate("a row has the JSON of its value", "{}: {:.80}", name_of(where, offset),
                            row.decoded);
  if (!row.decoded.empty()) count(MixedEvent::decoded);
}

void MixedModel::check_table(const std::string& name, const std::vector<const lake::ReadRecord*>& rows) {
  constexpr const char* kRule = "the table has each committed message once";
  const QueueState& queue = state_.queues.at(name);
  std::set<RowId>& present = tables_[name] = {};
  for (const lake::ReadRecord* row : rows) {
    const RowId id{row->partition, static_cast<std::int64_t>(row->offset), row->ts};
    if (!present.insert(id).second)
      harness_->trace.violate(kRule, "{} is there twice", name_of({name, row->partition}, std::get<1>(id)));

    const auto has_row = [row](const sink::AbandonedSpan& span) {
      return span.from <= row->ts && row->ts < span.to;
    };
    if (std::ranges::none_of(queue.pointer.abandoned, has_row)) check_row(name, *row);
  }

  each_for_table(name, [&](const RowId& id, const Message& message) {
    if (message.ts_us >= queue.pointer.t_end || present.contains(id) || message.lost) return;
    const auto& [partition, offset, ts_us] = id;
    // A copy of a volume may continue the lake before it has repeated the erasures that the lake has had.
    if (restored_ && ts_us < booted_us_ && is_open(Request::Kind::erase, {name, partition})) return;
    if (!was_passed_over(name, ts_us))
      return harness_->trace.violate(kRule, "window {} lacks {}", queue.pointer.k,
                                     name_of({name, partition}, offset));
    count(MixedEvent::passed_over);
  });
}

// Returns whether the lake may have been continued over a message of this time, without it.
bool MixedModel::was_passed_over(const std::string& queue, std::int64_t ts_us) const {
  const auto accepted = accepted_losses_.find(queue);
  return accepted != accepted_losses_.end() && ts_us < accepted->second;
}

std::int64_t MixedModel::unreported_losses(const std::string& name) const {
  const QueueState& queue = state_.queues.at(name);
  if (queue.has_unknown_loss) return 0;
  std::int64_t missing = 0;
  each_for_table(name, [&](const RowId& id, const Message& message) {
    const bool in_table = tables_.contains(name) && tables_.at(name).contains(id);
    if (!in_table && (message.lost || message.ts_us < queue.pointer.t_end)) ++missing;
  });
  return std::max<std::int64_t>(missing - static_cast<std::int64_t>(queue.records_lost), 0);
}

void MixedModel::check_all_arrived() {
  for (const auto& [where, partition] : partitions_) {
    const PartitionState& now = state_.at(where);
    std::int64_t unknown = now.end - std::ssize(partition.messages);
    for (const Record& record : records_) {
      if (record.where != where || record.fate != Record::Fate::stored || may_be_deleted(record)) continue;
      // An erasure whose request has failed may have run only its first steps, which leave no receipt.
      const bool has_receipt = now.erasure && record.sent_us <= now.erasure->before;
      const bool may_be_erased =
          record.kind != Record::Kind::message && (has_receipt || is_open(Request::Kind::erase, where));
      if (record.offset ? *record.offset >= now.end : !may_be_erased && --unknown < 0)
        harness_->trace.violate("an acknowledged record is stored", "{} is not in {}/{}", record.id,
                                where.queue, where.partition);
    }
  }
}

}  // namespace queen::sim
