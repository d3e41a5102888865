#include "sim/postgres/server.h"

#include <ranges>

namespace queen::sim::pg {
namespace {

// All records have one size, so that after a restore other transactions often commit at the same positions.
constexpr Lsn kRecordBytes = 64;

void make_visible(Data& data, const Transaction& transaction) {
  for (const Change& change : transaction.changes)
    apply_change(data.tables.at(static_cast<std::size_t>(change.table)), change, transaction.xid);
}

}  // namespace

void apply_change(Relation& relation, const Change& change, std::uint64_t xid) {
  if (change.becomes) relation = *change.becomes;
  if (change.old_key) relation.rows.erase(*change.old_key);
  if (change.row) relation.rows[key_of(*change.row)] = {.values = *change.row, .xmin = xid};
}

// The stream has only the low 32 bits of an id, and in some histories those wrap around.
Server::Server(Scheduler& scheduler, std::uint64_t seed, bool has_partitions)
    : host(seed, "source database"), scheduler_(scheduler) {
  data_.next_xid = data_.ended_xid_end = host.rng.chance(30) ? (1ULL << 32) - host.rng.below(40) - 1 : 700;
  data_.tables = {create_relation(TableId::items, has_partitions), create_relation(TableId::extras, false),
                  create_relation(TableId::outbox, false)};
}

postgres::Snapshot Server::snapshot() const {
  postgres::Snapshot out{.xmin = data_.ended_xid_end, .xmax = data_.ended_xid_end};
  for (const TransactionPtr& transaction : running_)
    if (transaction->xid < out.xmax) out.running.push_back(transaction->xid);
  if (!out.running.empty()) out.xmin = out.running.front();
  return out;
}

TransactionPtr Server::begin() {
  // PostgreSQL reserves the three ids whose low bits are 0, 1 and 2.
  while (static_cast<std::uint32_t>(data_.next_xid) < 3) ++data_.next_xid;
  return running_.emplace_back(std::make_shared<Transaction>(Transaction{.xid = data_.next_xid++}));
}

bool Server::is_locked(TableId table, Key key, const Transaction& except) const {
  for (const TransactionPtr& other : running_)
    for (const Change& change : other->changes)
      if (other.get() != &except && change.table == table && (change.becomes || change.touches(key)))
        return true;
  return false;
}

bool Server::is_written(TableId table) const {
  return std::ranges::any_of(running_, [table](const TransactionPtr& transaction) {
    return std::ranges::count(transaction->changes, table, &Change::table) > 0;
  });
}

bool Server::is_being_altered(TableId table) const {
  for (const TransactionPtr& transaction : running_)
    for (const Change& change : transaction->changes)
      if (change.table == table && change.becomes) return true;
  return false;
}

std::optional<TextRow> Server::read(const Transaction& transaction, TableId table, Key key) const {
  const Rows* stored = &rows(table);
  for (const Change& change : transaction.changes | std::views::reverse) {
    if (change.table != table) continue;
    if (change.touches(key)) return change.row && key_of(*change.row) == key ? change.row : std::nullopt;
    if (!change.becomes) continue;
    stored = &change.becomes->rows;
    break;
  }

  if (!stored->contains(key)) return std::nullopt;
  return stored->at(key).values;
}

const Relation& Server::definition(const Transaction& transaction, TableId id) const {
  for (const Change& change : transaction.changes | std::views::reverse)
    if (change.table == id && change.becomes) return *change.becomes;
  return table(id);
}

Relation Server::seen_by(const Transaction& transaction, TableId id) const {
  Relation relation = table(id);
  for (const Change& change : transaction.changes)
    if (change.table == id) apply_change(relation, change, transaction.xid);
  return relation;
}

// A row that moves to another partition is deleted and inserted.
void Server::write(Transaction& transaction, Change change) {
  const Relation& relation = definition(transaction, change.table);
  const Leaf* leaf = relation.leaf_of(change.row ? key_of(*change.row) : change.old_key.value());
  if (change.old_key && !leaf->covers(*change.old_key)) {
    const Oid old_leaf = relation.leaf_of(*change.old_key)->oid;
    append(transaction, {.table = change.table, .old_key = change.old_key, .leaf = old_leaf});
    change = {.table = change.table, .row = std::move(change.row)};
  }

  change.leaf = leaf->oid;
  append(transaction, std::move(change));
}

void Server::alter(Transaction& transaction, TableId table, Relation becomes, Command command) {
  append(
      transaction,
      {.table = table, .becomes = std::make_shared<const Relation>(std::move(becomes)), .command = command});
}

void Server::append(Transaction& transaction, Change change) {
  const Relation& relation = change.becomes ? *change.becomes : definition(transaction, change.table);
  change.relation = relation.oid;
  change.attributes = relation.attributes;
  change.is_published = data_.publication.contains(relation.oid);
  transaction.changes.push_back(std::move(change));
  append_record();
}

void Server::commit(const TransactionPtr& transaction) {
  transaction->commit = data_.wal_end;
  append_record();
  transaction->end = data_.wal_end;
  transaction->committed_us = kEpochUs + scheduler_.now_us();
  data_.wal.push_back(transaction);
}

void Server::end(const TransactionPtr& transaction) {
  if (transaction->commit != 0) make_visible(data_, *transaction);
  transaction->has_ended = true;
  data_.ended_xid_end = std::max(data_.ended_xid_end, transaction->xid + 1);
  std::erase(running_, transaction);
}

TransactionPtr Server::emit(std::vector<Emitted> messages) {
  TransactionPtr transaction = begin();
  data_.wal_end += messages.size() * kRecordBytes;
  transaction->messages = std::move(messages);
  commit(transaction);
  end(transaction);
  return transaction;
}

void Server::write_elsewhere() {
  append_record();
}

void Server::append_record() {
  data_.wal_end += kRecordBytes;
  if (const auto link = reader()) link->wake();
}

void Server::publish(const std::set<TableId>& tables) {
  std::set<Oid> wanted;
  for (const TableId id : tables) {
    wanted.insert(table(id).oid);
    add_to_publication(id);
  }
  if (std::erase_if(data_.publication, [&](const auto& member) { return !wanted.contains(member.first); }) >
      0)
    append_record();
}

void Server::add_to_publication(TableId id) {
  if (data_.publication.contains(table(id).oid)) return;
  data_.publication[table(id).oid] = new_oid();
  append_record();
}

bool Server::unpublish(TableId id) {
  append_record();
  return data_.publication.erase(table(id).oid) > 0;
}

void Server::create_slot() {
  append_record();
  data_.slot = Slot{.created = data_.wal_end, .confirmed = data_.wal_end, .saved = data_.wal_end};
}

void Server::drop_slot() {
  cut_reader();
  data_.slot.reset();
}

// Like PostgreSQL, it accepts a position beyond the end of its WAL, and saves the slot only now and then.
void Server::confirm(Lsn position) {
  Slot& slot = data_.slot.value();
  slot.confirmed = std::max(slot.confirmed, position);
  if (host.rng.chance(20)) slot.saved = slot.confirmed;
}

void Server::advance_slot() {
  cut_reader();
  if (data_.slot) data_.slot->saved = data_.slot->confirmed = std::max(data_.slot->confirmed, data_.wal_end);
}

void Server::invalidate_slot() {
  cut_reader();
  if (data_.slot) data_.slot->invalidated = true;
}

std::shared_ptr<Link> Server::reader() const {
  std::shared_ptr<Link> link = reader_.lock();
  return link && !link->is_broken() ? link : nullptr;
}

void Server::cut_reader() {
  if (const auto link = reader()) link->cut();
}

Data Server::backup() const {
  Data copy = data_;
  for (const TransactionPtr& transaction : running_)
    if (transaction->commit != 0) make_visible(copy, *transaction);
  copy.ended_xid_end = copy.next_xid;
  if (copy.slot) copy.slot->confirmed = copy.slot->saved;
  return copy;
}

void Server::crash() {
  host.begin_outage();
  data_ = backup();
  for (const TransactionPtr& transaction : std::exchange(running_, {})) transaction->has_ended = true;
}

void Server::restore(Data backup) {
  crash();
  abandoned_.push_back(std::move(data_.wal));
  data_ = std::move(backup);
}

}  // namespace queen::sim::pg
