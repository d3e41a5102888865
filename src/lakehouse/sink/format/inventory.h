// The inventory lists the data files that a maintained lake holds for its windows up to some number. It is a
// root and pages, each named by the hash of its content (docs/formats/maintenance.md). No I/O.
#pragma once

#include <boost/describe.hpp>
#include <cstdint>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "sink/format/manifest.h"
#include "sink/format/partition_index.h"
#include "wire/shape.h"

namespace queen::sink {

// A data object with records. Lists of them are in *lake order*: reading the files one after another yields
// the records of each partition in the order of the log.
struct LiveFile {
  ManifestObject object;
  std::int64_t min_ts = 0, max_ts = 0;  // µs, inclusive; no record is outside them
  std::uint32_t columns_hash = 0;       // hash_of() the typed columns that it was written with
  // Set if decoding its values again is useless until the queue uses a higher schema row than this.
  std::optional<std::uint32_t> decoded_through = {};
  std::string decoded_source = {};  // the registry to which `decoded_through` applies; empty for any
  static constexpr std::uint32_t kAllSchemas = INT32_MAX;
  // JSONL objects are in the lake, but not in its table.
  bool parquet() const { return object.key.ends_with(".parquet"); }
  bool operator==(const LiveFile&) const = default;
};
std::uint32_t hash_of(const lake::Columns& columns);

// Consecutive files, and the losses that their windows reported.
struct FilePage {
  std::vector<LiveFile> files;
  std::vector<LostRange> lost;
  std::size_t size() const { return files.size() + lost.size(); }
  bool operator==(const FilePage&) const = default;
};
FilePage page_of(const Manifest& window);

// Describes a stored FilePage.
struct PageEntry {
  static constexpr bool kAllRequired = true;
  std::string key;
  std::int64_t min_ts = 0, max_ts = 0;  // µs, inclusive
  std::uint64_t entries = 0;
  // Key of a page with only its lost ranges, which a repair cannot get from the table; empty if it has none.
  wire::Omitted<std::string> lost_copy = {};
  bool operator==(const PageEntry& other) const {
    return key == other.key;
  }  // a key contains its page's hash
};
BOOST_DESCRIBE_STRUCT(PageEntry, (), (key, min_ts, max_ts, entries, lost_copy))

// How far an erasure has got in the lake. It is dropped once the broker has noted its end.
struct TableErasure {
  static constexpr bool kAllRequired = true;
  std::string partition;
  std::int64_t before = 0;        // µs; see store::ErasureRow
  std::int64_t clean_before = 0;  // µs; no live file has an older record of the partition
  bool scanning = false;          // it is part of a scan that the next window continues
  std::uint64_t rows = 0, files = 0;
  std::uint64_t k = 0;  // the window that removed the last record; 0 until the next inventory
  // Set if the table keeps rows of other partitions that have the erased partition's name as their key.
  wire::Omitted<bool> key_remains = {};

  bool rewritten() const { return clean_before >= before; }
  bool operator==(const TableErasure& other) const {
    const auto fields = [](const TableErasure& one) {
      return std::tuple(one.partition, one.before, one.clean_before, one.scanning, one.rows, one.files, one.k,
                        one.key_remains.has_value());
    };
    return fields(*this) == fields(other);
  }
};
BOOST_DESCRIBE_STRUCT(TableErasure, (),
                      (partition, before, clean_before, scanning, rows, files, k, key_remains))

struct Inventory {
  static constexpr bool kAllRequired = true;
  // It stands for the windows `first_k` to `through_k`. The manifests of earlier ones were already missing
  // when maintenance began, and their objects are never rewritten or deleted.
  std::uint64_t first_k = 1, through_k = 0;
  // Objects that maintenance wrote in earlier generations are never deleted either: their inventory was lost.
  std::uint64_t first_generation = 0;
  std::int64_t t_end = 0;           // of window `through_k`, µs
  std::int64_t expired_before = 0;  // µs; older records may have been removed by retention
  bool other_prefix = false;        // it has had files under an earlier prefix, where nothing is deleted
  std::vector<PageEntry> pages;     // in lake order
  PartitionIndex index;             // empty unless the queue is read beyond retention
  // Keys of the pages that list what its maintenance window removed, without statistics, and added.
  std::vector<std::string> removed, added;
  std::vector<TableErasure> erasures = {};
  std::int64_t omitted_before = 0;  // µs; where window `first_k` starts, if that is above 1
  bool operator==(const Inventory&) const = default;
};
BOOST_DESCRIBE_STRUCT(Inventory, (),
                      (first_k, through_k, first_generation, t_end, expired_before, other_prefix,
                       omitted_before, pages, index, removed, added, erasures))

// The objects that the root names.
std::vector<std::string> keys_of(const Inventory& inventory);

std::string encode(const Inventory& inventory);
std::string encode(const FilePage& page);
// Parse the untrusted object that is stored under `key`. Errors: corrupt, also if it does not have the hash
// in `key`, or names an object of another queue.
Result<Inventory> parse_inventory(std::string_view key, std::string_view json);
Result<FilePage> parse_page(std::string_view key, std::string_view json);

}  // namespace queen::sink
