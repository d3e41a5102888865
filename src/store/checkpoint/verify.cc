#include "store/checkpoint/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "store/checkpoint/checkpoint_file.h"
#include "store/checkpoint/lmdb_check.h"
#include "store/checkpoint/lmdb_checkpoint.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/schema/tables.h"

namespace queen::store {
namespace {

class RowChecker final : public detail::LmdbVisitor {
 public:
  RowChecker(std::string path, Findings& findings, const std::function<void(const StoredRow&)>& good_row)
      : path_(std::move(path)), findings_(findings), good_row_(good_row) {}

  void row(BytesView table, BytesView key, BytesView stored) override {
    const auto keyspace = keyspace_of(table);
    if (!keyspace) return;
    auto& rows = info.rows[static_cast<std::size_t>(*keyspace)];
    if (!detail::is_file_metadata(*keyspace, key)) ++rows;
    if (const auto ordered = order_.next(*keyspace, key); !ordered)
      return add_row(FindingKind::damaged_row, Boot::refused, *keyspace, key, ordered.error().what);
    const auto good = detail::decode_stored(*keyspace, key, stored);
    if (!good) return add_row(FindingKind::damaged_row, Boot::refused, *keyspace, key, good.error().what);
    if (*keyspace == Keyspace::meta) keep_meta(key, good->value);
    if (const auto fits = check_row(*keyspace, key, good->value); !fits)
      return add_row(FindingKind::invalid_row, Boot::starts, *keyspace, key,
                     row_corruption(*keyspace, key, fits.error().what).what);
    good_row_({*keyspace, key, good->value, good->checksum});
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

  // Runs the checks that need the whole file.
  void finish() {
    check_format();
    // Row counts cannot match if a corrupt page was skipped.
    if (pages_damaged_) return;
    for (std::size_t i = 0; i < kKeyspaceCount; ++i) check_count(static_cast<Keyspace>(i));
  }

  StoreFileInfo info;

 private:
  std::optional<Keyspace> keyspace_of(BytesView table) {
    if (table != table_) {
      table_ = table;
      order_ = {};
      const auto found = std::ranges::find(kKeyspaceNames, table);
      known_ = found != kKeyspaceNames.end();
      at_ = static_cast<Keyspace>(found - kKeyspaceNames.begin());
      if (!known_)
        findings_.add({.severity = Severity::note,
                       .kind = FindingKind::unknown_table,
                       .what = fmt::format("{} has a table {} that this build does not know", path_,
                                           describe_key(table)),
                       .path = path_,
                       .position = {},
                       .keyspace = {},
                       .key = {}});
    }
    return known_ ? std::optional(at_) : std::nullopt;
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
    const auto number = decode_meta_u64(value);
    if (!number) return;
    if (key == kMetaStoreFormat) format_ = *number;
    if (key.starts_with(kMetaRowsPrefix)) counts_[Bytes(key)] = *number;
  }

  void check_format() {
    if (format_ == detail::kStoreFormat) return;
    if (!format_ && std::ranges::all_of(info.rows, [](auto rows) { return rows == 0; })) return;
    add_row(FindingKind::unsupported_version, Boot::refused, Keyspace::meta, kMetaStoreFormat,
            fmt::format("{} has store_format {}; this build supports {}", path_,
                        format_ ? std::to_string(*format_) : "none", detail::kStoreFormat));
  }

  void check_count(Keyspace keyspace) {
    const Bytes key = meta_rows(keyspace);
    const auto found = counts_.find(key);
    const std::uint64_t recorded = found == counts_.end() ? 0 : found->second;
    const std::uint64_t rows = info.rows[static_cast<std::size_t>(keyspace)];
    if (recorded == rows) return;
    add_row(FindingKind::damaged_row, Boot::refused, Keyspace::meta, key,
            row_corruption(
                Keyspace::meta, key,
                fmt::format("table {} should have {} rows and has {}", name_of(keyspace), recorded, rows))
                .what);
  }

  const std::string path_;
  Findings& findings_;
  const std::function<void(const StoredRow&)>& good_row_;
  Bytes table_;  // current table
  bool known_ = false;
  Keyspace at_ = Keyspace::meta;
  detail::KeyOrderChecker order_;
  bool pages_damaged_ = false;
  std::optional<std::uint64_t> format_;
  std::map<Bytes, std::uint64_t> counts_;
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
