// Whether a bucket holds exactly what was committed to one queue ("Lake is right", s3-sink.md 26;
// docs/formats/bucket.md, lake.md). Pure: bytes in, complaints out.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "sink/format/documents.h"
#include "sink/format/layout.h"

namespace queen::sim {

// What became of a committed record outside the lake.
enum class Fate : std::uint8_t {
  kept,         // it is in an object once the pointer has passed it
  lost_unread,  // retention took it before the sink read it: it is in no object
  lost_maybe,   // retention took it: shipped or named as lost once the pointer has passed it
  deleted,      // its partition was deleted: shipped or named as lost, wherever the pointer is
};

struct LakeRecord {
  std::uint64_t offset = 0;
  std::int64_t ts = 0;  // µs
  std::string transaction_id;
  std::optional<std::string> payload;  // JSON text as pushed; nothing for null
  Fate fate = Fate::kept;
  bool ts_known = true;  // otherwise `ts` is not below it: nobody read the record before it was gone
};

// One life of a partition: from its first push until it is deleted. Records in order of offset.
struct PartitionLife {
  std::string partition;
  std::vector<LakeRecord> records;
  std::int64_t created_at = 0;  // µs; 0 = unknown
  // Records below this offset left the log, or were skipped, before the queue was mirrored. Nothing for a
  // partition that is older than the mirroring and has no stored baseline: it is mirrored from its first
  // record that the lake or the log has.
  std::optional<std::uint64_t> mirrored_from = 0;
};

struct LakeQuestion {
  std::map<std::string, Bytes> objects;  // of the bucket, by key
  sink::LakePath path;
  std::vector<std::string> later_prefixes;  // that replaced path.prefix, in order
  std::string sink;
  sink::Align align = sink::Align::hour;
  bool hour_and_day = false;       // the setting changed: each window has the alignment that its keys show
  std::vector<PartitionLife> log;  // lives of the queue, those of one partition in order
  // Records stamped below are not for the lake (a sink that starts with what is new); nothing: all are.
  std::optional<std::int64_t> ships_from;
  // The commit pointer. Nothing: no window is committed.
  std::optional<sink::Committed> pointer;
  // The window behind the pointer's, whose upload may be under way: its objects and its manifest may be
  // there.
  enum class InFlight : bool { none, allowed } in_flight = InFlight::none;
  // Every PUT that the bucket took: key, and sha256 of the content in lower-case hex.
  std::vector<std::pair<std::string, std::string>> puts;
};

struct LakeResponse {
  std::vector<std::string> complaints;  // `<reason>: window <k>: <what>`, or `<reason>: <what>`; none: right
  std::uint64_t windows = 0, records = 0, lost = 0;  // committed
  std::uint64_t before_baseline = 0;  // records that left a partition before it had a `mirrored_from`
  bool right() const { return complaints.empty(); }
  std::string text() const;
};

// Reasons: pointer, numbering, manifest, names, sums, tiling, key, object, bytes, format, line, order,
// summary, foreign, payload, ts, duplicate, missing, lost_kept, lost_shipped, lost_twice, lost_unknown,
// shipped_lost, orphan, rewritten.
LakeResponse check_lake(const LakeQuestion& question);

// The number of the window that a data object belongs to; nothing for a name of another form.
std::optional<std::uint64_t> window_of(std::string_view key);

}  // namespace queen::sim
