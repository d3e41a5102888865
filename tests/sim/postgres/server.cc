#include "sim/postgres/server.h"

namespace queen::sim::pg {
namespace {

// All records have one size, so that after a restore other transactions often commit at the same positions.
constexpr Lsn kRecordBytes = 64;

void make_visible(Data& data, const Transaction& transaction) {
  for (const Change& change : transaction.changes) {
    Rows& rows = data.tables.at(static_cast<std::size_t>(change.table));
    if (change.old_key) rows.erase(*change.old_key);
    if (change.row) rows[key_of(*change.row)] = *change.row;
  }
}

bool touches(const Change& change, TableId table, Key key) {
  return change.table == table && (change.old_key == key || (change.row && key_of(*change.row) == key));
}

}  // namespace

TableId table_named(std::string_view name) {
  return static_cast<TableId>(std::ranges::find(kTableNames, name) - kTableNames.begin());
}

postgres::Table describe(TableId table) {
  constexpr postgres::ValueType kBigint{.oid = 20}, kText{.oid = 25}, kJsonb{.oid = 3802};
  postgres::Table out;
  out.oid = 16'384 + static_cast<Oid>(table);
  out.key = {"id"};
  if (table == TableId::outbox)
    out.columns = {{"id", kBigint}, {"partition", kText}, {"payload", kJsonb}, {"transaction_id", kText}};
  else
    out.columns = {{"id", kBigint}, {"birth", kBigint}, {"count", kBigint}, {"document", kText}};
  return out;
}

Key key_of(const TextRow& row) {
  return std::stoll(row.at(kKey).value());
}

// The stream has only the low 32 bits of an id, and in some histories those wrap around.
Server::Server(Scheduler& scheduler, std::uint64_t seed)
    : host(seed, "source database"), scheduler_(scheduler) {
  data_.next_xid = data_.ended_xid_end = host.rng.chance(30) ? (1ULL << 32) - host.rng.below(40) - 1 : 700;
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
      if (other.get() != &except && touches(change, table, key)) return true;
  return false;
}

std::optional<TextRow> Server::read(const Transaction& transaction, TableId table, Key key) const {
  std::optional<TextRow> row;
  if (rows(table).contains(key)) row = rows(table).at(key);

  for (const Change& change : transaction.changes)
    if (touches(change, table, key))
      row = change.row && key_of(*change.row) == key ? change.row : std::nullopt;
  return row;
}

void Server::write(Transaction& transaction, Change change) {
  change.is_published = data_.publication.contains(change.table);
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
  const auto before = data_.publication;
  std::erase_if(data_.publication, [&](const auto& member) { return !tables.contains(member.first); });
  for (const TableId table : tables)
    if (!data_.publication.contains(table)) data_.publication[table] = data_.next_oid++;
  if (data_.publication != before) append_record();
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
