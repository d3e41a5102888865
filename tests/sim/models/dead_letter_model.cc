#include "sim/models/dead_letter_model.h"

#include <set>

namespace queen::sim {

void DeadLetterModel::created(const Uuid& id, bool applied) {
  dead_letters_[id.str()].created = applied;
}

void DeadLetterModel::completing(const PartitionName& where, const std::string& group, std::int64_t first,
                                 std::int64_t last) {
  for (auto& [id, state] : dead_letters_) {
    const DeadLetterSource& source = state.name;
    if (source.where == where && source.group == group && first <= source.offset && source.offset <= last)
      ++state.deletions;
  }
}

void DeadLetterModel::replayed(const Uuid& id) {
  DeadLetterState& state = dead_letters_[id.str()];
  if (state.moved || state.removed)
    trace_.violate("a dead letter ends once", "{} replayed, was {} before", id.str(),
                   state.moved ? "replayed" : "deleted");
  state.moved = true;
}

void DeadLetterModel::deleted(const Uuid& id, bool applied, bool known) {
  if (!applied) return gone(id, known);
  DeadLetterState& state = dead_letters_[id.str()];
  if (state.moved || state.removed)
    trace_.violate("a dead letter ends once", "{} deleted, was {} before", id.str(),
                   state.moved ? "replayed" : "deleted");
  state.removed = true;
}

// A known dead letter may be missing only if another call could have removed it.
void DeadLetterModel::gone(const Uuid& id, bool known) {
  const DeadLetterState& state = dead_letters_[id.str()];
  if (known && state.replays + state.deletions == 1)
    trace_.violate("acknowledged writes are durable", "dead letter {} was acknowledged but is missing",
                   id.str());
}

void DeadLetterModel::check(SimNode& node, const std::string& queue,
                            const std::map<PartitionName, PartitionRead>& logs) {
  const std::string tenant(kDefaultTenant);
  const auto& reads = node.broker().admin().dead_letters();
  std::set<std::string> present;
  for (const Uuid& id : reads.of_queue(tenant, queue, std::nullopt)) {
    present.insert(id.str());
    const auto found = reads.by_id(tenant, id);
    if (!found) return trace_.violate("dead letters can be read", "{}", id.str());
    check_present(*found);
  }
  std::set<std::string> copies;
  for (const auto& [where, log] : logs)
    for (const auto& record : log.records)
      if (record.transaction_id.starts_with("dlq:")) copies.insert(record.transaction_id.substr(4));
  for (const auto& [id, state] : dead_letters_)
    check_dead_letter(id, state, present.contains(id), copies.contains(id));
}

// Checks that the dead letter matches the failed message.
void DeadLetterModel::check_present(const query::DeadLetter& found) {
  const auto known = dead_letters_.find(found.id.str());
  if (known == dead_letters_.end())
    return trace_.violate("no phantom dead letters", "dead letter {} of {}", found.id.str(),
                          found.row.transaction_id);
  const DeadLetterSource& name = known->second.name;
  if (found.row.group != name.group || found.row.offset != name.offset ||
      found.row.transaction_id != name.transaction_id || found.partition != name.where.partition ||
      found.row.payload != payload_of(name.transaction_id))
    trace_.violate("dead letters match their messages", "{}: {} offset {} of {} for group {}", found.id.str(),
                   found.row.transaction_id, found.row.offset, found.partition.value_or("-"),
                   found.row.group);
}

void DeadLetterModel::check_dead_letter(const std::string& id, const DeadLetterState& state, bool present,
                                        bool copied) {
  if (state.created == false && (present || copied))
    trace_.violate("no phantom dead letters", "dead letter {} exists although the ack did not create it", id);
  if (state.moved && !copied)
    trace_.violate("acknowledged writes are durable", "dead letter {} was replayed", id);
  if (copied && present)
    trace_.violate("replay removes the dead letter", "dead letter {} was replayed but still exists", id);
  if (copied && state.removed)
    trace_.violate("deleted dead letters are not replayed", "dead letter {} is in its queue", id);
  if (copied && state.replays == 0) trace_.violate("no phantom data", "dead letter {} in its queue", id);
  if (present && (state.moved || state.removed))
    trace_.violate("deleted data stays deleted", "dead letter {} is back", id);
  if (state.created == true && !present && !copied && state.deletions == 0)
    trace_.violate("acknowledged writes are durable", "dead letter {} of {}/{} offset {}", id,
                   state.name.where.queue, state.name.where.partition, state.name.offset);
}

}  // namespace queen::sim
