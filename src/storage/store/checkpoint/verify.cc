#include "store/checkpoint/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "store/checkpoint/checkpoint_file.h"
#include "store/checkpoint/journal.h"
#include "store/checkpoint/lmdb_check.h"
#include "store/checkpoint/lmdb_checkpoint.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/schema/tables.h"

namespace queen::store {
namespace {

// Collects the blocks of the checkpoint file's journal that walk_lmdb_file() finds. A damaged block is left
// out, and the rows of the others stay readable.
class FoundJournal {
 public:
  void set_runs(BytesView value) { runs_ = detail::JournalRuns::decode(value); }

  Status add(BytesView key, BytesView stored) {
    ++count_;
    const std::uint64_t block = key.size() == 8 ? load_be<std::uint64_t>(key.data()) : 0;
    if (const auto rows = detail::open_journal_block(block, stored); !rows) return rows.error();
    if (!runs_) return {};
    if (block < runs_->first_block() || block >= runs_->end_block())
      return Error{Errc::corrupt, fmt::format("journal block {} belongs to no run", block)};
    if (!blocks_.empty() && block <= blocks_.rbegin()->first)
      return Error{Errc::corrupt, fmt::format("journal block {} is out of order", block)};

    blocks_.emplace(block, stored);
    if (pieces_.empty() || pieces_.back().end_block != block ||
        std::ranges::binary_search(runs_->bounds, block))
      pieces_.push_back({block, block, 0});
    ++pieces_.back().end_block;
    return {};
  }

  // Returns a reader of the newest row of each key in the journal blocks found. Call it and check_count()
  // after the last add().
  detail::JournalMerge& merge() {
    if (!merge_)
      merge_ = std::make_unique<detail::JournalMerge>(
          pieces_, [this](std::uint64_t block) { return BytesView(blocks_.at(block)); });
    return *merge_;
  }
  Status check_count(std::uint64_t format) const {
    if (format < detail::kStoreFormat) return detail::JournalRuns().check_count(count_);
    return runs_ ? runs_->check_count(count_) : Status(runs_.error());
  }

 private:
  Result<detail::JournalRuns> runs_ = detail::JournalRuns::decode({});
  std::uint64_t count_ = 0;
  std::map<std::uint64_t, Bytes> blocks_;
  // The ranges of consecutive intact blocks in the checkpoint file's journal. A new range begins after a
  // damaged block, and at the first block that each checkpoint wrote.
  std::vector<detail::RunPosition> pieces_;
  std::unique_ptr<detail::JournalMerge> merge_;
};

class RowChecker final : public detail::LmdbVisitor {
 public:
  RowChecker(std::string path, Findings& findings, const std::function<void(const StoredRow&)>& good_row)
      : path_(std::move(path)), findings_(findings), good_row_(good_row) {}

  void row(BytesView table, BytesView key, BytesView stored) override {
    if (table == detail::kJournalTable) {
      table_ = table;
      return add_journal(journal_.add(key, stored));
    }

    const auto keyspace = keyspace_of(table);
    if (!keyspace) return;
    auto& rows = stored_rows_[static_cast<std::size_t>(*keyspace)];
    if (!detail::is_file_metadata(*keyspace, key)) ++rows;

    if (const auto ordered = order_.next(*keyspace, key); !ordered)
      return add_row(FindingKind::damaged_row, Boot::refused, *keyspace, key, ordered.error().what);
    const auto good = detail::decode_stored(*keyspace, key, stored);
    if (!good) return add_row(FindingKind::damaged_row, Boot::refused, *keyspace, key, good.error().what);

    if (*keyspace == Keyspace::meta) keep_meta(key, good->value);
    if (*keyspace == Keyspace::meta || !pass_journal_through(*keyspace, key))
      pass({*keyspace, key, good->value, good->checksum, detail::is_file_metadata(*keyspace, key)});
  }

  Status on_corruption(Error error, std::uint64_t position) override {
    pages_damaged_ = true;
    info.complete = false;
    findings_.add({.boot = Boot::refused,
                   .kind = FindingKind::damaged_checkpoint,
                   .what = std::move(error.what),
                   .path = path_,
                   .position = position,
                   .keyspace = table_,
                   .key = {}});
    return {};
  }

  // Runs the checks that need the whole checkpoint file: the rest of the journal, the format and the row
  // counts.
  void finish() {
    while (journal_.merge().row() != nullptr) pass_journal_row();
    add_journal(journal_.merge().status());
    check_format();
    // If a corrupt page was skipped, do not check the row counts: the mismatch would only repeat that
    // finding.
    if (pages_damaged_) return;
    add_journal(journal_.check_count(numbers_[Bytes(kMetaStoreFormat)]));
    for (const Keyspace keyspace : kKeyspaces) check_count(keyspace);
  }

  StoreFileInfo info;

 private:
  void pass(const StoredRow& found) {
    if (!found.of_file) ++info.rows[static_cast<std::size_t>(found.keyspace)];
    const auto fits = check_row(found.keyspace, found.key, found.value);
    if (fits) return good_row_(found);
    // A boot decodes every row of the typed tables (partitions, cursors, appends and counters), so an invalid
    // one stops it. Rows of the other tables are decoded only on use.
    add_row(FindingKind::invalid_row,
            kind_of(found.keyspace) == TableKind::typed ? Boot::refused : Boot::starts, found.keyspace,
            found.key, row_corruption(found.keyspace, found.key, fits.error().what).what);
  }

  void pass_journal_row() {
    const DeltaRow& newer = *journal_.merge().row();
    if (newer.value) pass({newer.keyspace, newer.key, *newer.value, newer.checksum});
    journal_.merge().next();
  }

  // Checks and reports the rows in the checkpoint file's journal up to and including `key`. Returns whether
  // the journal replaces or erases the table's row with that key.
  bool pass_journal_through(Keyspace keyspace, BytesView key) {
    while (const DeltaRow* newer = journal_.merge().row()) {
      const auto order = std::tie(newer->keyspace, newer->key) <=> std::tie(keyspace, key);
      if (order > 0) break;
      pass_journal_row();
      if (order == 0) return true;
    }
    return false;
  }

  void add_journal(const Status& status) {
    if (!status)
      add_row(FindingKind::damaged_row, Boot::refused, Keyspace::meta, kMetaJournal, status.error().what);
  }

  std::optional<Keyspace> keyspace_of(BytesView table) {
    if (table != table_) {
      table_ = table;
      order_ = detail::KeyOrderChecker();
      at_ = keyspace_named(table);
      if (!at_)
        findings_.add({.severity = Severity::note,
                       .kind = FindingKind::unknown_table,
                       .what = fmt::format("{} has a table {} that this build does not know", path_,
                                           describe_key(table)),
                       .path = path_,
                       .position = {},
                       .keyspace = {},
                       .key = {}});
    }
    return at_;
  }

  void add_row(FindingKind kind, Boot boot, Keyspace keyspace, BytesView key, std::string what) {
    info.complete = false;
    findings_.add({.boot = boot,
                   .kind = kind,
                   .what = std::move(what),
                   .path = path_,
                   .position = {},
                   .keyspace = std::string(name_of(keyspace)),
                   .key = Bytes(key)});
  }

  void keep_meta(BytesView key, BytesView value) {
    if (key == kMetaJournal) return journal_.set_runs(value);
    if (detail::is_file_metadata(Keyspace::meta, key))
      numbers_[Bytes(key)] = decode_meta_u64(value).value_or(0);
  }

  void check_format() {
    const std::uint64_t format = numbers_[Bytes(kMetaStoreFormat)];
    if (format == 0 && std::ranges::all_of(stored_rows_, [](auto rows) { return rows == 0; })) return;
    if (const auto known = detail::check_store_format(format, path_); !known)
      add_row(FindingKind::unsupported_version, Boot::refused, Keyspace::meta, kMetaStoreFormat,
              known.error().what);
  }

  void check_count(Keyspace keyspace) {
    const Bytes key = meta_rows(keyspace);
    const auto counted =
        detail::check_row_count(keyspace, numbers_[key], stored_rows_[static_cast<std::size_t>(keyspace)]);
    if (!counted) add_row(FindingKind::damaged_row, Boot::refused, Keyspace::meta, key, counted.error().what);
  }

  const std::string path_;
  Findings& findings_;
  const std::function<void(const StoredRow&)>& good_row_;
  Bytes table_;                 // name of the LMDB table being checked
  std::optional<Keyspace> at_;  // the table being checked; empty if this build does not know it
  detail::KeyOrderChecker order_;
  bool pages_damaged_ = false;
  // The checkpoint file's format version and recorded row counts, by their keys in the table `meta`.
  std::map<Bytes, std::uint64_t> numbers_;
  std::array<std::uint64_t, kKeyspaceCount> stored_rows_{};
  FoundJournal journal_;
};

}  // namespace

Result<StoreFileInfo> verify_store_file(const std::string& directory, Findings& findings,
                                        const std::function<void(const StoredRow&)>& good_row) {
  const std::string path = directory + "/data.mdb";
  const auto exists = checkpoint_exists(directory);
  if (!exists) return exists.error();
  if (!*exists) return StoreFileInfo{};

  RowChecker check(path, findings, good_row);
  check.info.exists = check.info.complete = true;
  std::error_code ignored;
  check.info.bytes = std::filesystem::file_size(path, ignored);

  const auto walked = detail::walk_lmdb_file(path, check);
  if (!walked) {
    ignore(check.on_corruption(walked.error(), 0), "already recorded as a finding");
    return check.info;
  }

  check.info.readable = true;
  check.info.transaction = walked->transaction;
  check.info.written = walked->transaction > 0;
  check.finish();
  return check.info;
}

}  // namespace queen::store
