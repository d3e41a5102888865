// Encodes and parses the KV documents of a queue (docs/formats/bucket.md). Parsers ignore unknown fields.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "lake/record_writer.h"
#include "sink/format/layout.h"
#include "sink/model/offset_range.h"
#include "wire/fields.h"

namespace queen::sink {

// Lease and presence row.
struct LeaseRow {
  static constexpr bool kAllRequired = true;
  std::string instance;
  std::string incarnation;    // 16 lower-case hex digits, unique to each claim
  std::int64_t since_ms = 0;  // wall-clock time of the claim
  bool operator==(const LeaseRow&) const = default;
};

// Where the first attempt writes a window, and what it puts in it.
struct IntentDetails {
  std::string bucket, prefix, align;
  std::uint64_t records = 0;
  // The window's lost ranges, then the offsets of its records. encode() keeps as many as fit in 16 KiB.
  OffsetRanges offsets;
  // A build other than the intent's `writer` has begun a redo, so attempts may differ in their bytes.
  bool other_writer = false;
  // How many of `offsets` are lost ranges. Their ts_min, the creation time of the partition, is stored too.
  std::size_t lost_ranges = 0;
  bool operator==(const IntentDetails&) const = default;
};

// What a window does. All but `append` are maintenance windows, which have no length and no objects, and
// replace the inventory (docs/formats/maintenance.md). The names are stored; `compact` is a merge.
BOOST_DEFINE_FIXED_ENUM_CLASS(Operation, std::uint8_t, append, summarize, compact, expire, repair, erase,
                              drop)

// The intent of a maintenance window, stored under the same key as any other. With the commit pointer, it
// determines the bytes of the manifest.
struct MaintenanceIntent {
  static constexpr bool kAllRequired = true;
  std::uint64_t k = 0;
  Operation operation = Operation::summarize;
  std::string bucket, prefix, writer;
  std::string inventory;            // key of the root of the new inventory
  std::int64_t at = 0;              // µs; the time of its snapshot
  std::int64_t expired_before = 0;  // as in the new inventory
  std::string columns = {};         // the typed columns as JSON, if it changes them
};

// What operators have asked of a queue's table. Times are in µs, and 0 if nothing was asked.
struct TablePolicy {
  std::string queue;
  std::uint32_t retention_seconds = 0;  // 0: for ever
  std::int64_t compact_before = 0, repair_at = 0, drop_before = 0;
  bool operator==(const TablePolicy&) const = default;
};

// The progress of a queue's maintenance. Only the queue's owner writes it.
struct MaintenanceState {
  std::string queue;
  // The mark of the sweep: the commit pointer's `k`, `table` and `inventory` at the log time `marked_at`.
  // What was unreferenced then is deleted after the grace period. `marked_k` is 0 if there is no mark.
  std::uint64_t marked_k = 0;
  std::string table = {}, inventory = {};
  std::int64_t marked_at = 0;    // µs; stored as 0 if it is the time of the row's last write
  std::uint64_t swept_k = 0;     // what the windows up to this one removed has been deleted
  std::int64_t repaired_at = 0;  // the last TablePolicy::repair_at that was carried out
  bool other_prefix = false;  // a copy of Inventory::other_prefix, which nothing in the bucket could restore
  // A deleted queue has no maintenance to do before the log time `idle_until` (µs), as long as its pointer
  // has this `k` and its policy this KV version.
  std::int64_t idle_until = 0;
  std::uint64_t idle_k = 0, idle_policy = 0;
};

std::string encode(const MaintenanceIntent& intent);
std::string encode(const TablePolicy& policy);
std::string encode(const MaintenanceState& state);
// Errors: corrupt.
Result<MaintenanceIntent> parse_maintenance_intent(std::string_view json);
Result<TablePolicy> parse_table_policy(std::string_view json);
Result<MaintenanceState> parse_maintenance_state(std::string_view json);
// The object at maintained_key(): the number of a committed window. Errors: corrupt.
std::string encode_maintained(std::uint64_t k);
Result<std::uint64_t> parse_maintained(std::string_view json);

// How the binary values of a window are decoded. Together with the stored schemas, it determines their JSON.
struct Decoding {
  static constexpr bool kAllRequired = true;
  std::string source;            // TenantSchemas::source()
  std::uint32_t schema_row = 0;  // the highest that the window uses; later rows are ignored
  std::uint64_t json_bytes_max = 0;
  bool operator==(const Decoding&) const = default;
};
BOOST_DESCRIBE_STRUCT(Decoding, (), (source, schema_row, json_bytes_max))

// The outcome of decoding one window, or all of a queue.
struct DecodingResult {
  static constexpr bool kAllRequired = true;
  std::uint32_t schema_row = 0;  // the highest that was used
  std::uint64_t undecoded = 0;   // binary values that got a NULL payload
  bool operator==(const DecodingResult&) const = default;
};
BOOST_DESCRIBE_STRUCT(DecodingResult, (), (schema_row, undecoded))

// The window being committed. The format fields are strings, so that an intent from another build can be
// parsed and its unsupported values reported.
struct Intent {
  WindowBounds bounds;
  std::string format, compression, layout, writer;
  IntentDetails details = {};
  std::string columns = {};  // the typed columns as JSON; empty if there are none
  bool identity_columns = false;
  std::optional<Decoding> decoding = {};
  bool operator==(const Intent&) const = default;
};

struct WindowFormat {
  lake::Kind kind;
  Layout layout = Layout::merged;
  lake::Columns columns = {};
  bool message_columns = false;  // not in the intent: it follows from the commit pointer and the records
  bool identity_columns = false;
  std::optional<Decoding> decoding = {};
};
Intent make_intent(const WindowBounds& bounds, const WindowFormat& format, std::string writer);
// Returns the format that a redo must use, regardless of the current settings. Errors: invalid, naming the
// field and value that this build cannot write.
Result<WindowFormat> format_of(const Intent& intent);

// The lake's records in [from, to), in µs, are not in the log, which was restored from a backup. Later
// records may have their offsets.
struct AbandonedSpan {
  static constexpr bool kAllRequired = true;
  std::int64_t from = 0, to = 0;
  bool operator==(const AbandonedSpan&) const = default;
};
BOOST_DESCRIBE_STRUCT(AbandonedSpan, (), (from, to))
bool is_abandoned(const std::vector<AbandonedSpan>& spans, std::int64_t ts);

// An operator's request to continue the lake.
struct ContinueRequest {
  bool accept_loss = false;  // go on without the records that only the log has, and count them as lost
};

// The commit pointer.
struct Committed {
  std::uint64_t k = 0;
  std::int64_t t_end = 0;  // µs; written as ISO 8601 for the retention hold, but also accepted as an integer
  std::string manifest;    // key
  std::uint64_t records = 0, bytes = 0;
  std::int64_t committed_at_ms = 0;
  // The location of the Iceberg table's metadata file; empty if there is no table. The table is behind `k`
  // while it is turned off or adopts earlier windows.
  std::string table = {};
  lake::Columns columns = {};       // the typed columns in use
  bool message_columns = false;     // once a window has them, all later ones do
  std::string inventory = {};       // key of its root; empty if there has been no maintenance window
  std::uint64_t maintained_k = 0;   // the last maintenance window
  std::int64_t expired_before = 0;  // µs; older records may have been removed by the table's retention
  bool dropped = false;             // there is no table until a window has records again
  std::uint64_t continued_k = 0;    // the last window that was taken over after a restore
  std::vector<AbandonedSpan> abandoned = {};  // in order; at least one for each restore
  // For each of `columns`, the values that did not fit since its pointer, type or unit last changed. Empty if
  // all are 0.
  std::vector<std::uint64_t> misfits = {};
  DecodingResult decoding = {};
  // Set by a continuation. The windows that it took over may lack records of the log from this time on (µs),
  // and no manifest says so yet. See sink/commit/continuation.h.
  std::optional<std::int64_t> unreported_from = {};

  // Takes the columns of the next window, unless they cannot follow these, and adds its misfits.
  void advance_columns(const lake::Columns& next, std::vector<std::uint64_t> window_misfits);
  std::uint64_t total_misfits() const;
  bool operator==(const Committed&) const = default;
};

// Returns one line of JSON with a space after each colon and comma, in the documented field order.
std::string encode(const LeaseRow& row);
std::string encode(const Intent& intent);
std::string encode(const Committed& committed);

// Errors: corrupt. Callers treat a corrupt lease row as held by "unknown" and ignore a corrupt intent except
// for its version. A corrupt commit pointer fails the queue, because window numbers must never restart.
Result<LeaseRow> parse_lease_row(std::string_view json);
Result<Intent> parse_intent(std::string_view json);
Result<Committed> parse_committed(std::string_view json);

std::string encode(const ContinueRequest& request);
// Anything but an explicit acceptance, such as `null`, accepts no loss.
ContinueRequest parse_continue_request(std::string_view json);

// The start document of a queue or of a sink: one time, in µs. Errors: corrupt.
std::string encode_start(std::int64_t t_start);
Result<std::int64_t> parse_start(std::string_view json);

// The typed columns that a user wants for a queue: `{"columns": [...]}`.
inline constexpr std::size_t kColumnsDocumentBytesMax = 32 << 10;  // the intent must fit in a KV value, too
std::string encode_columns_document(const lake::Columns& columns);
// Validates the columns and their encoded size. Errors: invalid, with a message for the user.
Result<lake::Columns> parse_columns_document(std::string_view json);

// Records that left the log and of which the sink cannot tell whether they are in the bucket.
struct UnknownLoss {
  static constexpr bool kAllRequired = true;
  std::string queue;
  std::uint64_t ranges = 0;  // how many offset ranges were found together; 0 if whole windows are missing
  std::string partition;     // of the first range
  std::uint64_t from = 0, to = 0;  // inclusive
  bool operator==(const UnknownLoss&) const = default;
};
std::string encode(const UnknownLoss& loss);
// Errors: corrupt.
Result<UnknownLoss> parse_unknown_loss(std::string_view json);

// How many records of a queue the sink has ever found lost, or skipped. Only the queue's owner writes the
// total. An acknowledgement is a copy of it under another key, so neither can overwrite the other.
struct LossCount {
  std::string queue;
  std::uint64_t records = 0;
  // `uncommitted` counts those of `records` that no manifest up to window `k` names. The next run finds them
  // again, and must not count them twice.
  std::uint64_t uncommitted = 0, k = 0;
  OffsetRanges ranges = {};  // of the uncommitted records; only the first 16 KiB are stored
  bool operator==(const LossCount&) const = default;
};
std::string encode(const LossCount& count);
// Errors: corrupt.
Result<LossCount> parse_loss_count(std::string_view json);

// Combines the rows under loss_count_prefix(). Both counts of a queue only grow, so the rows may be added in
// any order and more than once.
class LossCounts {
 public:
  // Ignores a corrupt row.
  void add(std::string_view key, std::string_view json);
  // The lost records that no operator has acknowledged, for each queue that has some.
  std::map<std::string, std::uint64_t> unacknowledged() const;

 private:
  struct Counts {
    std::uint64_t total = 0, acknowledged = 0;
  };
  std::map<std::string, Counts> queues_;
};

// For partitions that are older than the mirroring of their queue: the first offset that belongs in the lake.
// Errors: corrupt.
using Baseline = std::map<std::string, std::uint64_t>;
std::string encode_baseline(const Baseline& baseline);
Result<Baseline> parse_baseline(std::string_view json);

}  // namespace queen::sink
