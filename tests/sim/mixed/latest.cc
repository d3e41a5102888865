#include "sim/mixed/latest.h"

#include "iceberg/file_names.h"
#include "json/pointer.h"
#include "sim/models/shapes.h"

namespace queen::sim {
namespace {

constexpr const char* kResultRule = "a latest table is the result of the messages before its time";
constexpr const char* kObjectsRule = "a latest table refers to objects that exist";

std::string name_of_row(const MixedModel::RowId& id) {
  const auto& [partition, offset, ts_us] = id;
  return fmt::format("offset {} of {}, at {}", offset, partition, ts_us);
}

// Two partitions have no order within one entry of the log.
bool is_later(const MixedModel::RowId& one, const MixedModel::RowId& other) {
  const auto& [partition, offset, ts_us] = one;
  const auto& [other_partition, other_offset, other_us] = other;
  return ts_us != other_us ? ts_us > other_us : partition == other_partition && offset > other_offset;
}

std::optional<std::string> row_key_of(latest::KeyKind kind, const MixedModel::RowId& id,
                                      const MixedModel::Content& content) {
  if (kind == latest::KeyKind::partition) return std::get<0>(id);
  if (kind == latest::KeyKind::key) return content.key;
  return value_at_pointer(content.json, std::array{std::string(kAccountField)})
      .transform([](const JsonValue& account) { return std::string(account.text); });
}

std::string identity_of(const latest::Pointer& pointer, const latest::Definition& definition) {
  return fmt::format("{} {} {} {}", pointer.uuid, static_cast<int>(definition.key), definition.requested_at,
                     definition.from);
}

}  // namespace

void LatestChecker::add_history(const std::string& queue, const std::vector<const lake::ReadRecord*>& rows) {
  tables_[queue].history_k = model_.state().queues.at(queue).pointer.k;
  for (const lake::ReadRecord* row : rows) {
    const MixedModel::RowId id{row->partition, static_cast<std::int64_t>(row->offset), row->ts};
    MixedModel::LakeMessages& known = model_.lake_pasts[queue].rows;
    if (!known.contains(id)) known[id] = MixedModel::Content::of(row->content());
  }
}

void LatestChecker::observe() {
  for (const auto& [name, queue] : model_.state().queues) {
    Table& table = tables_[name];
    note_requests(name);
    if (!queue.owner.empty() && std::exchange(table.owner, queue.owner) != queue.owner && table.state)
      table.has_new_owner = true;

    check_retention(name, table);
    if (queue.latest_version != table.pointer_version) take_pointer(name, table);
    check_objects(table);
    table.observed_us = model_.state().time_us;
  }
}

void LatestChecker::note_requests(const std::string& queue) {
  const QueueState& now = model_.state().queues.at(queue);
  MixedModel::LakePast& past = model_.lake_pasts[queue];
  if (const auto& request = now.latest_request) {
    past.requested_us = std::max(past.requested_us, request->requested_at);
    past.acknowledged_us = std::max(past.acknowledged_us, request->acknowledged_at);
  }

  for (const auto& [partition, state] : now.partitions) {
    if (!state.erasure) continue;
    MixedModel::LakePast::Erased& erased = past.erased[partition];
    erased.asked_before = std::max(erased.asked_before, state.erasure->before);
    if (state.erasure->lake.state >= store::LakeErasureState::erased)
      erased.done_before = std::max(erased.done_before, state.erasure->requested_at());
  }
}

// The history table's retention waits for a table that readers have had, unless it is being replaced.
void LatestChecker::check_retention(const std::string& queue, Table& table) {
  const QueueState& now = model_.state().queues.at(queue);
  if (std::exchange(table.expired_before, now.pointer.expired_before) >= now.pointer.expired_before) return;
  if (!table.state || !table.state->is_published || !now.latest_request || model_.is_restored()) return;

  const latest::Version& version = table.state->working;
  if (!now.latest_request->enabled || now.latest_request->requested_at != version.definition.requested_at ||
      now.pointer.expired_before <= now.dropped_before)
    return;
  count(MixedEvent::latest_outlived_history);
  if (now.pointer.expired_before > version.through)
    harness_.trace.violate("the history table's retention waits for the latest table",
                           "it begins at {}, and the latest table ends at {}", now.pointer.expired_before,
                           version.through);
}

std::string LatestChecker::folder_of(const std::string& queue) const {
  const std::string& manifest = model_.state().queues.at(queue).pointer.manifest;
  return manifest.substr(0, manifest.find('/', manifest.find("/queue=") + 1)) + "/latest/";
}

void LatestChecker::take_pointer(const std::string& queue, Table& table) {
  const QueueState& now = model_.state().queues.at(queue);
  const std::optional<latest::Pointer> earlier = std::exchange(table.pointer, now.latest);
  table.pointer_version = now.latest_version;
  const std::string state = now.latest ? now.latest->state : "";
  if (earlier && earlier->state == state) return;
  if (model_.is_restored() && table.observed_us == 0) table.restored_state = state;

  // The change came after the last state.
  for (auto& [key, until_us] : table.needed_until_us)
    until_us = std::min(until_us, table.observed_us + grace_us_);
  table.state.reset();
  table.keys.clear();
  if (state.empty()) return count(MixedEvent::latest_turned_off, earlier && !earlier->is_off() ? 1 : 0);

  read_state(queue, table);
  if (state == table.restored_state) return;
  if (!table.state) return harness_.trace.violate(kObjectsRule, "{}", state);

  const latest::State& stored = *table.state;
  harness_.trace.note("model", "the latest table of {} ends at {}, and readers see it until {}", queue,
                      stored.working.through, now.latest->through);
  if (stored.held) count(MixedEvent::latest_held);

  // Whoever asks for a table takes the history as it is until that is first published.
  std::map<std::string, std::int64_t>& starts = model_.lake_pasts[queue].history_starts;
  const std::string working = identity_of(*now.latest, stored.working.definition);
  const std::string held = stored.held ? identity_of(*now.latest, stored.held->definition) : "";
  std::erase_if(starts, [&](const auto& one) { return one.first != working && one.first != held; });
  if (stored.published() == nullptr) return;
  starts.try_emplace(stored.is_published ? working : held, now.pointer.expired_before);
  check_snapshot(queue, table);
}

void LatestChecker::read_state(const std::string& queue, Table& table) {
  const std::string folder = folder_of(queue);
  table.keys = {folder + table.pointer->state};
  const auto object = harness_.bucket.objects().find(*table.keys.begin());
  if (object == harness_.bucket.objects().end()) return;

  const latest::State& state = table.state.emplace(latest::parse_state(*object->second).value());
  for (const std::string& name : state.metadata) table.keys.insert(folder + name);
  for (const latest::RowFile& file : state.working.files) table.keys.insert(folder + file.name);
  if (state.held)
    for (const latest::RowFile& file : state.held->files) table.keys.insert(folder + file.name);
}

bool LatestChecker::is_damaged(const std::string& queue) const {
  const auto is_stored = [this](const std::string& key) { return harness_.bucket.objects().contains(key); };
  return tables_.contains(queue) && !std::ranges::all_of(tables_.at(queue).keys, is_stored);
}

bool LatestChecker::is_outdated(const std::string& queue) const {
  return tables_.contains(queue) && tables_.at(queue).state && tables_.at(queue).state->working.outdated;
}

void LatestChecker::check_objects(Table& table) {
  const auto& objects = harness_.bucket.objects();
  std::erase_if(table.needed_until_us,
                [this](const auto& one) { return one.second <= model_.state().time_us; });
  for (const auto& [key, until_us] : table.needed_until_us)
    if (!objects.contains(key))
      harness_.trace.violate("an object outlasts its last reference by the grace period", "{}", key);

  if (!table.pointer || table.pointer->state == table.restored_state) return;
  for (const std::string& key : table.keys)
    if (!objects.contains(key)) harness_.trace.violate(kObjectsRule, "{}", key);
}

// Snapshots

void LatestChecker::check_snapshot(const std::string& queue, Table& table) {
  Trace& trace = harness_.trace;
  const auto snapshot = read_latest_snapshot(harness_.bucket, bucket_, table.pointer->table);
  if (!snapshot) return trace.violate(kObjectsRule, "{}", snapshot.error().what);
  for (const std::string& key : snapshot->keys) table.needed_until_us[key] = INT64_MAX;
  if (snapshot->rows.size() != table.pointer->rows)
    trace.violate("the pointer counts the rows", "{} of {}", table.pointer->rows, snapshot->rows.size());

  const MixedModel::LakeMessages logged = model_.lake_messages(queue);
  const auto candidates = candidates_by_key(queue, table, logged);
  std::map<MixedModel::RowId, const test::StoredValue*> rows;
  for (const test::StoredValue& row : snapshot->rows) {
    const MixedModel::RowId id{row.fields.at(lake::kPartitionFieldId).text,
                               std::stoll(row.fields.at(lake::kOffsetFieldId).text),
                               row.fields.at(lake::kTsFieldId).time_us};
    if (!rows.emplace(id, &row).second) trace.violate(kResultRule, "{} is there twice", name_of_row(id));
  }

  for (const auto& [key, messages] : candidates) {
    const Candidate* found = nullptr;
    for (const Candidate& message : messages) {
      const auto row = rows.extract(message.id);
      if (!row) continue;
      if (std::exchange(found, &message) != nullptr) trace.violate(kResultRule, "key {} has two rows", key);
      const std::string& payload = row.mapped()->fields.at(lake::kPayloadFieldId).text;
      if (!message.content->json.empty() && payload != message.content->json)
        trace.violate(kResultRule, "{} has {:.80}", name_of_row(message.id), payload);
    }
    check_key(key, messages, found);
  }
  if (!rows.empty()) trace.violate(kResultRule, "{} does not count", name_of_row(rows.begin()->first));

  count(MixedEvent::latest_snapshot);
  count(MixedEvent::latest_row, snapshot->rows.size());
  if (table.pointer->files > 1) count(MixedEvent::latest_of_several_files);
  if (std::exchange(table.has_new_owner, false)) count(MixedEvent::latest_after_takeover);
  if (model_.is_restored()) count(MixedEvent::latest_after_restore);
}

std::map<std::string, std::vector<LatestChecker::Candidate>> LatestChecker::candidates_by_key(
    const std::string& queue, const Table& table, const MixedModel::LakeMessages& logged) {
  const latest::Definition& definition = table.state->published()->definition;
  std::map<std::string, std::vector<Candidate>> candidates;
  const auto add = [&](const MixedModel::RowId& id, const MixedModel::Content& content) {
    const std::int64_t ts_us = std::get<2>(id);
    if (ts_us < definition.from || ts_us >= table.pointer->through) return;
    const Candidate message = weigh(queue, table, {.id = id, .content = &content});
    if (const auto key = row_key_of(definition.key, id, content)) candidates[*key].push_back(message);
  };

  const MixedModel::LakeMessages& mirrored = model_.lake_pasts[queue].rows;
  for (const auto& [id, content] : mirrored) add(id, content);
  for (const auto& [id, content] : logged)
    if (!mirrored.contains(id)) add(id, content);
  return candidates;
}

LatestChecker::Candidate LatestChecker::weigh(const std::string& queue, const Table& table,
                                              Candidate message) {
  const QueueState& now = model_.state().queues.at(queue);
  MixedModel::LakePast& past = model_.lake_pasts[queue];
  const auto& [partition, offset, ts_us] = message.id;
  message.may_delete = message.content->is_null;
  message.may_be_row = !message.content->is_null;

  // An erased row goes without a trace, and no older one of its key need return.
  if (ts_us < past.erased[partition].asked_before) {
    const auto& erasure = now.partitions.at(partition).erasure;
    const bool is_applied = erasure && erasure->index <= table.pointer->erased_index && !model_.is_restored();
    if (ts_us < past.erased[partition].done_before || is_applied) message.may_be_row = false;
    message.may_delete = true;
    return message;
  }

  // A restored broker may have a table that the history has not waited for.
  const std::string version = identity_of(*table.pointer, table.state->published()->definition);
  if (ts_us < past.history_starts.at(version) ||
      (model_.is_restored() && ts_us < std::min(now.pointer.expired_before, past.acknowledged_us)))
    return message;

  using enum MixedModel::Content::Fate;
  message.is_certain = message.content->fate == mirrored;
  if (message.content->fate != lost || table.history_k != now.pointer.k) return message;

  // A restored node continues with the snapshot of another, which may never have had the message.
  if (table.pointer->refreshed_at < began_us_ || (model_.is_restored() && !table.state->is_published))
    return message;

  count(MixedEvent::latest_over_accepted_gap);
  if (std::max(past.requested_us, past.acknowledged_us) <= ts_us)
    harness_.trace.violate("no latest table is published over a gap that nobody has accepted", "{} is lost",
                           name_of_row(message.id));
  return message;
}

// `row` is null if the key has none.
void LatestChecker::check_key(const std::string& key, const std::vector<Candidate>& candidates,
                              const Candidate* row) {
  const auto overtaker_of = [&candidates](const Candidate& message) {
    return std::ranges::find_if(candidates, [&](const Candidate& other) {
      return other.is_certain && is_later(other.id, message.id);
    });
  };

  if (row != nullptr) {
    if (!row->may_be_row)
      harness_.trace.violate(row->content->is_null ? kResultRule : "an erasure covers the latest table",
                             "key {} has {}", key, name_of_row(row->id));
    if (const auto later = overtaker_of(*row); later != candidates.end())
      harness_.trace.violate(kResultRule, "key {} has {}, and not {}", key, name_of_row(row->id),
                             name_of_row(later->id));
    return;
  }

  const auto deletes = [&](const Candidate& one) {
    return one.may_delete && overtaker_of(one) == candidates.end();
  };
  const auto certain = std::ranges::find_if(candidates, &Candidate::is_certain);
  if (std::ranges::any_of(candidates, deletes))
    count(MixedEvent::latest_key_deleted);
  else if (certain != candidates.end())
    harness_.trace.violate(kResultRule, "key {} has no row, despite {}", key, name_of_row(certain->id));
}

// The end

std::string LatestChecker::pending_work(const std::string& queue) const {
  const QueueState& now = model_.state().queues.at(queue);
  if (now.pointer.k == 0 || !tables_.contains(queue)) return "";
  const Table& table = tables_.at(queue);
  const std::string folder = folder_of(queue);
  std::set<std::string> wanted = table.keys;

  const auto& objects = harness_.bucket.objects();
  if (now.latest_request && now.latest_request->enabled && !now.pointer.dropped) {
    if (!table.state || !table.state->is_published) return "its publication";
    const latest::Version& version = table.state->working;
    if (version.definition.key != now.latest_request->key ||
        version.definition.requested_at < now.latest_request->requested_at)
      return "the rebuild";
    if (version.through < now.pointer.t_end) return "a refresh";

    const iceberg::File hint = iceberg::make_version_hint(table.pointer->table);
    const std::string hint_key = iceberg::key_of(hint.location, bucket_).value();
    if (!objects.contains(hint_key) || *objects.at(hint_key) != hint.content) return "its version hint";
    wanted.insert({hint_key, folder + std::string(latest::kSignedPointerName)});
  } else if (table.pointer) {
    return "the removal of its pointer";
  } else if (model_.is_restored() && now.pointer.continued_k == 0) {
    return "";  // only an erasure makes the sink look for a table that its broker has never heard of
  }

  for (auto at = objects.lower_bound(folder); at != objects.end() && at->first.starts_with(folder); ++at)
    if (!wanted.contains(at->first)) return "the deletion of " + at->first;
  return "";
}

}  // namespace queen::sim
