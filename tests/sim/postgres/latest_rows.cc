#include "sim/postgres/latest_rows.h"

#include "latest_format/documents.h"
#include "machine/model/mirrors.h"
#include "query/state/state_reads.h"
#include "sim/workloads/latest_objects.h"

namespace queen::sim::pg {
namespace {

constexpr const char* kHadRule = "a latest table shows only states that its table has had";

// A file may lack a column that was added later.
NamedRow named_row_of(const LatestSnapshot& snapshot, const test::StoredValue& stored) {
  NamedRow row;
  for (const auto& [id, name] : snapshot.columns)
    if (const test::StoredValue* cell = stored.find(id); cell != nullptr && !cell->is_null())
      row[name] = cell->text;
  return row;
}

Copy without_column(Copy rows, const std::string& name) {
  for (auto& [key, row] : rows) row.erase(name);
  return rows;
}

}  // namespace

LatestRows::LatestRows(Deployment& deployment, const PostgresPlan& plan)
    : harness_(deployment.harness), server_(deployment.source), plan_(plan) {
  if (plan_.lake_bucket.empty()) return;
  for (SimNode* node : harness_.clients.nodes()) node->after_apply = [this, node] { observe(*node); };
}

LatestRows::~LatestRows() {
  if (plan_.lake_bucket.empty()) return;
  for (SimNode* node : harness_.clients.nodes()) node->after_apply = nullptr;
}

void LatestRows::observe(SimNode& node) {
  if (harness_.trace.failed() || !*node.alive() || !node.up() || node.powered_off()) return;
  const auto row = machine::sink_row(node.broker().queries().state().rows().read(), kDefaultTenant,
                                     latest::pointer_key(kLakeSink, kChanges));
  if (!row || std::exchange(pointer_version_, row->version) == row->version) return;
  const latest::Pointer pointer = latest::parse_pointer(row->value).value();
  if (pointer.table.empty() || !checked_.insert(pointer.table).second) return;

  const auto snapshot = read_latest_snapshot(harness_.bucket, plan_.lake_bucket, pointer.table);
  if (!snapshot)
    return harness_.trace.violate("a latest table refers to objects that exist", "{}", snapshot.error().what);
  Copy& rows = newest_.emplace();
  for (const test::StoredValue& stored : snapshot->rows) {
    const NamedRow named_row = named_row_of(*snapshot, stored);
    if (!rows.emplace(std::stoll(named_row.at("id")), named_row).second)
      harness_.trace.violate(kHadRule, "the key of {} has two rows", text_of(named_row));
  }

  harness_.trace.note("model", "the latest table has {} rows of the copy from {}, until {}", rows.size(),
                      pointer.definition.from, pointer.through);
  harness_.mixed_counts.add(MixedEvent::source_snapshot);
  if (harness_.mixed_counts.of[static_cast<std::size_t>(MixedEvent::silent_migration)] > 0)
    harness_.mixed_counts.add(MixedEvent::source_snapshot_after_migration);
  const auto is_in = [&](const Wal& wal) { return has_had(wal, rows); };
  if (!is_in(server_.data().wal) && std::ranges::none_of(server_.abandoned(), is_in))
    harness_.trace.violate(kHadRule, "against the present one, it has {}", difference());
}

bool LatestRows::has_had(const Wal& wal, const Copy& rows) const {
  Relation table = create_relation(TableId::items, plan_.has_partitions);
  const auto is_equal = [&] {
    if (table.rows.size() != rows.size()) return false;

    // A large value that the source fills in is read from the table, which may be ahead of the stream.
    const std::string& ignored = table.attributes->at(kDocument).column.name;
    return without_column(copy_of(table), ignored) == without_column(rows, ignored);
  };

  const bool may_split = plan_.splits_transactions();
  for (const TransactionPtr& transaction : wal) {
    for (const Change& change : transaction->changes) {
      if (change.table != TableId::items) continue;
      apply_change(table, change, transaction->xid);
      if (may_split && is_equal()) return true;
    }
    if (is_equal()) return true;
  }
  return false;
}

std::string LatestRows::difference() const {
  return newest_ ? difference_between(*newest_, copy_of(server_.table(TableId::items))) : "no snapshot";
}

}  // namespace queen::sim::pg
