#include "sim/postgres/oracle.h"

#include "base/message_content.h"
#include "json/pointer.h"
#include "query/state/state_reads.h"
#include "sim/postgres/application.h"
#include "store/typed/lookups.h"

namespace queen::sim::pg {
namespace {

constexpr const char* kEventRule = "no event is missing, repeated or out of order";

std::string_view json_of(const LogRecord& record) {
  return MessageContent::of(record.payload).json();
}

// Returns a string without its quotes, and nullopt for null.
std::optional<std::string> text_at(std::string_view json, const std::vector<std::string>& path) {
  const auto value = value_at_pointer(json, path);
  if (!value || value->is_null()) return std::nullopt;
  return std::string(value->kind == JsonKind::string ? value->unquoted() : value->text);
}

// Returns nullopt for an id that the application has chosen.
std::optional<std::uint32_t> epoch_of(const LogRecord& record) {
  if (!record.transaction_id.starts_with("pg:")) return std::nullopt;
  return static_cast<std::uint32_t>(std::stoul(record.transaction_id.substr(3, 8), nullptr, 16));
}

// Changes

// What happens to one key. A change of a key is a `d` of the old one and a `c` of the new, in any layout.
struct KeyEvent {
  char op = 'c';
  Lsn commit = 0;
  std::uint32_t xid = 0;
  TextRow row = {};           // empty for `d`; an event lacks a document that has not changed
  bool is_streamed = true;    // for an event of the WAL: its table was published
  bool may_be_newer = false;  // for an event of the WAL: the source has to read its document from the table
};
using RowName = std::pair<TableId, Key>;
using KeyEvents = std::map<RowName, std::vector<KeyEvent>>;

std::string text_of(const TextRow& row) {
  std::string out;
  for (const auto& value : row) out += (out.empty() ? "" : ",") + value.value_or("-");
  return "(" + out + ")";
}

std::string text_of(const KeyEvent& event) {
  return fmt::format("{}{} at {:X}", event.op, text_of(event.row), event.commit);
}

std::string text_of(const RowName& name) {
  return fmt::format("{} {}", kTableNames.at(static_cast<std::size_t>(name.first)), name.second);
}

void add_change(KeyEvents& events, const Transaction& transaction, const Change& change) {
  const KeyEvent base{.commit = transaction.commit,
                      .xid = static_cast<std::uint32_t>(transaction.xid),
                      .is_streamed = change.is_published};
  const bool keeps_key = change.row && change.old_key == key_of(*change.row);
  if (change.old_key && !keeps_key) events[{change.table, *change.old_key}].emplace_back(base).op = 'd';
  if (!change.row) return;

  KeyEvent& event = events[{change.table, key_of(*change.row)}].emplace_back(base);
  event.op = keeps_key ? 'u' : 'c';
  event.row = *change.row;
  event.may_be_newer = change.lacks_document && !keeps_key;
}

KeyEvents events_of(const Wal& wal) {
  KeyEvents events;
  for (const TransactionPtr& transaction : wal)
    for (const Change& change : transaction->changes)
      if (change.table != TableId::outbox) add_change(events, *transaction, change);
  return events;
}

void add_message(KeyEvents& events, std::string_view json) {
  const std::string table_name = text_at(json, {"table"}).value();
  const TableId table = table_named(table_name.substr(table_name.find('.') + 1));
  const Key key = std::stoll(text_at(json, {"key", "id"}).value());
  KeyEvent event{.op = text_at(json, {"op"}).value().front(),
                 .commit = postgres::parse_lsn(text_at(json, {"lsn"}).value()).value(),
                 .xid = static_cast<std::uint32_t>(std::stoul(text_at(json, {"xid"}).value_or("0")))};

  const auto old_key = text_at(json, {"before", "id"});
  if (event.op == 'u' && old_key && std::stoll(*old_key) != key) {
    events[{table, std::stoll(*old_key)}].emplace_back(event).op = 'd';
    event.op = 'c';
  }
  if (event.op != 'd')
    for (const postgres::Column& column : describe(table).columns)
      event.row.push_back(text_at(json, {"after", column.name}));
  events[{table, key}].push_back(std::move(event));
}

bool is_event_of(KeyEvent got, const KeyEvent& change) {
  if (got.op != change.op || got.commit != change.commit || got.xid != change.xid) return false;
  if (got.op != 'd' && (!got.row[kDocument] || change.may_be_newer))
    got.row[kDocument] = change.row[kDocument];
  return got.row == change.row;
}

// The events of one epoch, compared with one WAL.
class EpochComparison {
 public:
  EpochComparison(const KeyEvents& got, const Wal& wal) : got_(got), wal_(events_of(wal)) {
    for (const auto& [name, events] : got)
      for (const KeyEvent& event : events)
        if (event.op != 'r') require_from(name.first, event.commit);
  }

  // Says that the table's stream has begun at `position` or earlier.
  void require_from(TableId table, Lsn position) {
    Lsn& start = starts_.try_emplace(table, position).first->second;
    start = std::min(start, position);
  }

  // Returns the first difference; empty if there is none. Unless `is_complete`, each key may end early.
  std::string difference(bool is_complete) const {
    std::set<RowName> names;
    for (const KeyEvents* all : {&got_, &wal_})
      for (const auto& [name, events] : *all) names.insert(name);

    for (const RowName& name : names)
      if (const std::string found = difference_in(name, is_complete); !found.empty())
        return fmt::format("{}: {}", text_of(name), found);
    return "";
  }

 private:
  static std::vector<KeyEvent> of(const KeyEvents& events, const RowName& name) {
    return events.contains(name) ? events.at(name) : std::vector<KeyEvent>();
  }

  std::string difference_in(const RowName& name, bool is_complete) const {
    const Lsn start = starts_.contains(name.first) ? starts_.at(name.first) : UINT64_MAX;
    std::deque<KeyEvent> due;
    for (const KeyEvent& change : of(wal_, name))
      if (change.is_streamed && change.commit >= start) due.push_back(change);

    std::optional<KeyEvent> previous;
    bool is_copied = false;
    for (const KeyEvent& event : of(got_, name)) {
      if (previous && event.commit < previous->commit)
        return text_of(event) + " follows " + text_of(*previous);
      previous = event;

      if (event.op == 'r') {
        if (std::exchange(is_copied, true)) return "it is copied again as " + text_of(event);
        const TextRow row = row_before(name, event.commit);
        if (event.row != row) return fmt::format("{}, but the row was {}", text_of(event), text_of(row));
      } else if (due.empty() || !is_event_of(event, due.front())) {
        return fmt::format("{} instead of {}", text_of(event),
                           due.empty() ? "nothing" : text_of(due.front()));
      } else {
        due.pop_front();
      }
    }
    return is_complete && !due.empty() ? text_of(due.front()) + " is missing" : "";
  }

  TextRow row_before(const RowName& name, Lsn position) const {
    TextRow row;
    for (const KeyEvent& change : of(wal_, name))
      if (change.commit < position) row = change.row;
    return row;
  }

  const KeyEvents& got_;
  const KeyEvents wal_;
  std::map<TableId, Lsn> starts_;
};

// Returns the row that a consumer has after the events; empty if none.
TextRow fold(const std::vector<KeyEvent>& events) {
  TextRow row;
  for (const KeyEvent& event : events) {
    const TextRow old = std::exchange(row, event.row);
    if (event.op == 'u' && !old.empty() && !row[kDocument]) row[kDocument] = old[kDocument];
  }
  return row;
}

void check_fold(Trace& trace, const Server& server, const Ending& ending, KeyEvents events) {
  for (const TableId table : ending.tables)
    for (const auto& [key, row] : server.rows(table)) events.try_emplace({table, key});

  for (const auto& [name, of_key] : events) {
    const Rows& rows = server.rows(name.first);
    const TextRow row = rows.contains(name.second) ? rows.at(name.second) : TextRow();
    if (fold(of_key) != row)
      trace.violate("the events add up to the table", "{}: {} instead of {}", text_of(name),
                    text_of(fold(of_key)), text_of(row));
  }
}

// Returns the events by epoch.
std::map<std::uint32_t, KeyEvents> read_events(Harness& harness, const QueueLog& log) {
  std::map<std::uint32_t, KeyEvents> epochs;
  std::set<std::string> ids;
  std::map<std::string, std::string> homes;  // the partition of each table and key
  for (const auto& [partition, records] : log) {
    for (const LogRecord& record : records) {
      const std::string_view json = json_of(record);
      if (!ids.insert(record.transaction_id).second)
        harness.trace.violate(kEventRule, "{} is stored twice: {}", record.transaction_id, json);
      const std::string row = text_at(json, {"table"}).value() + text_at(json, {"key"}).value();
      if (homes.try_emplace(row, partition).first->second != partition)
        harness.trace.violate("a key has one partition", "{}", json);

      add_message(epochs[epoch_of(record).value()], json);
    }
  }
  return epochs;
}

// The outbox

struct Order {
  std::string partition;
  std::size_t rank = 0;  // in the order of the commits; 0 if it was committed before the outbox's last copy
  bool is_owed = false;  // to the last epoch
};

std::string order_of(std::string_view payload) {
  return text_at(payload, {kOrderField}).value_or("");
}

// Returns the rows that have ever committed. One that was deleted before the last copy may never be a
// message.
std::map<std::string, Order> committed_orders(const Server& server) {
  std::map<std::string, Order> orders;
  const auto each_insert = [&orders](const Transaction& transaction, const auto& visit) {
    for (const Change& change : transaction.changes) {
      if (change.table != TableId::outbox || !change.row) continue;
      Order& order = orders[order_of(*change.row->at(kPayload))];
      order.partition = *change.row->at(kPartition);
      visit(order);
    }
  };

  for (const Wal& wal : server.abandoned())
    for (const TransactionPtr& transaction : wal) each_insert(*transaction, [](Order&) {});

  Lsn copied = 0;
  for (const TransactionPtr& transaction : server.data().wal)
    if (transaction->copies_outbox) copied = transaction->commit;
  std::size_t rank = 0;
  for (const TransactionPtr& transaction : server.data().wal)
    each_insert(*transaction, [&](Order& order) {
      if (transaction->commit > copied)
        order = {.partition = order.partition, .rank = ++rank, .is_owed = true};
    });

  for (const auto& [key, row] : server.rows(TableId::outbox))
    orders.at(order_of(*row[kPayload])).is_owed = true;
  return orders;
}

}  // namespace

std::optional<QueueLog> read_queue(Harness& harness, SimNode& node, const std::string& queue) {
  std::vector<std::string> partitions;
  {
    const store::ReadView view = node.broker().queries().state().rows().read();
    const store::Store& rows = *view;
    if (const store::Queue* found = rows.find_queue(kDefaultTenant, queue))
      store::each_pid(rows, found->id, {}, [&](Pid pid) {
        partitions.emplace_back(rows.partition_name(pid));
        return true;
      });
  }

  QueueLog log;
  for (const std::string& partition : partitions) {
    auto read = harness.messages.read(node, {queue, partition});
    if (!read) return std::nullopt;
    log[partition] = std::move(read->records);
  }
  return log;
}

void check_changes(Harness& harness, const Server& server, const Ending& ending, const QueueLog& log) {
  std::map<std::uint32_t, KeyEvents> epochs = read_events(harness, log);
  const KeyEvents last = std::move(epochs[ending.epoch]);
  epochs.erase(ending.epoch);

  for (const auto& [epoch, events] : epochs) {
    const auto fits = [&events](const Wal& wal) {
      return EpochComparison(events, wal).difference(false).empty();
    };
    if (!fits(server.data().wal) && std::ranges::none_of(server.abandoned(), fits))
      harness.trace.violate(kEventRule, "in the earlier epoch {:08x}, {}", epoch,
                            EpochComparison(events, server.data().wal).difference(false));
  }

  EpochComparison comparison(last, server.data().wal);
  comparison.require_from(TableId::items, server.epoch_starts.at(ending.epoch));
  if (const std::string difference = comparison.difference(true); !difference.empty())
    harness.trace.violate(kEventRule, "{}", difference);
  check_fold(harness.trace, server, ending, last);
}

// A resync pushes the rows again that the outbox still has, unless they have ids of their own.
void check_outbox(Harness& harness, const Server& server, const Ending& ending, const QueueLog& log) {
  constexpr const char* kRule = "an outbox row is one message if and only if it commits";
  const std::map<std::string, Order> orders = committed_orders(server);
  std::set<std::pair<std::uint32_t, std::string>> stored;  // with their epochs

  for (const auto& [partition, records] : log) {
    std::size_t last_rank = 0;
    for (const LogRecord& record : records) {
      const std::string number = order_of(json_of(record));
      const auto order = orders.find(number);
      if (order == orders.end() || order->second.partition != partition)
        return harness.trace.violate(kRule, "partition {} has {}", partition, json_of(record));
      if (!stored.emplace(epoch_of(record).value_or(ending.epoch), number).second)
        return harness.trace.violate(kRule, "order {} is stored twice", number);

      const std::size_t rank = order->second.rank;
      if (epoch_of(record) == ending.epoch && rank < std::exchange(last_rank, rank))
        harness.trace.violate("an outbox keeps the order of its commits", "order {} is late", number);
    }
  }

  for (const auto& [number, order] : orders)
    if (order.is_owed && !stored.contains({ending.epoch, number}))
      harness.trace.violate(kRule, "order {} is missing", number);
}

// A restored broker uses offsets again, but at later times. A redriven message may have a later time too.
std::string unwritten(const std::vector<Written>& written, const QueueLog& log) {
  std::map<std::tuple<std::string_view, std::uint64_t, std::string_view>, std::int64_t> times;
  for (const Written& one : written) times[{one.partition, one.offset, one.json}] = one.created_us;

  for (const auto& [partition, records] : log)
    for (const LogRecord& record : records)
      if (times[{partition, record.offset, json_of(record)}] < record.ts_us)
        return fmt::format("offset {} of {}", record.offset, partition);
  return "";
}

void check_sink(Harness& harness, const std::vector<Written>& written, const QueueLog& log,
                SinkDuties duties) {
  constexpr const char* kRule = "a sink writes each message once";
  std::set<std::tuple<std::string_view, std::uint64_t, std::int64_t>> done;
  std::map<std::string_view, std::pair<std::int64_t, std::uint64_t>> newest;
  for (const Written& one : written) {
    if (!done.emplace(one.partition, one.offset, one.created_us).second)
      harness.trace.violate(kRule, "offset {} of {} twice", one.offset, one.partition);
    const std::pair place(one.created_us, one.offset);
    if (place < std::exchange(newest[one.partition], place) && duties.keeps_order)
      harness.trace.violate("a sink writes a partition in order", "offset {} of {}", one.offset,
                            one.partition);
  }

  if (const std::string missing = unwritten(written, log); !missing.empty())
    harness.trace.violate(kRule, "{} is missing", missing);
  std::size_t messages = 0;
  for (const auto& [partition, records] : log) messages += records.size();
  if (duties.log_is_complete && written.size() != messages)
    harness.trace.violate(kRule, "{} writes for {} messages", written.size(), messages);
}

}  // namespace queen::sim::pg
