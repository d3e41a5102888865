// Writes restored records to a queue. Each batch is one transaction that also advances a cursor in the
// broker's KV by compare-and-set. A batch is therefore stored once, whatever the queue's deduplication
// window, and of two concurrent restores only one can proceed.
#pragma once

#include <compare>
#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <string>

#include "cli/framework/http_client.h"
#include "cli/lake/restore/target_log.h"
#include "lake/record_reader.h"

namespace queen::cli {

struct LakePosition {
  std::uint64_t window = 0;
  std::uint64_t record = 0;  // index in the window, in the order of its objects
  auto operator<=>(const LakePosition&) const = default;
};

// The stored form is in docs/operations/restore-from-the-lake.md.
struct RestoreCursor {
  LakePosition next;  // everything before it is done
  // The last window of the range when the restore began. A restore never goes beyond it, because later
  // windows may hold the restored records themselves. Its end (µs) and its record count identify the lake.
  std::uint64_t last_window = 0;
  std::int64_t last_end = 0;
  std::uint64_t last_records = 0;
  std::uint64_t restored = 0, skipped = 0;  // records, over all runs
  std::string inventory = {};               // that `next` counts records in; compaction changes their order
};

// What to do with a record whose transaction id the target partition remembers, or that TargetLog finds.
enum class OnDuplicate : bool { stop, skip };

// Every call blocks. Errors are those of HttpClient, unless noted. Not thread-safe.
class TargetQueue {
 public:
  // `client` must outlive this object.
  TargetQueue(HttpClient& client, std::string queue, OnDuplicate on_duplicate);

  // Returns false if the queue does not exist. Otherwise loads the cursor of the restore that `source`
  // identifies. A queue that was deleted and created again has no cursor.
  Expected<bool> load(std::string_view source);
  Outcome create_queue(bool encrypted);
  bool is_encrypted() const { return is_encrypted_; }
  const std::optional<RestoreCursor>& cursor() const { return cursor_; }

  // Takes the restore over from any other run, which then fails at its next write. Continues from the stored
  // cursor unless `fresh` is given. Requires load() to have returned true.
  Outcome claim(const std::optional<RestoreCursor>& fresh);
  // Buffers a record, and first writes the buffer if it is full. Positions must increase. Errors: another run
  // has taken over, a record is a duplicate or is rejected, or its payload is not JSON.
  Outcome add(LakePosition position, const lake::ReadRecord& record);
  // Writes the buffer and marks the restore as complete. Errors: as add().
  Outcome finish();

 private:
  static constexpr std::size_t kBatchRecordsMax = 1000;
  static constexpr std::size_t kBatchBytesMax = 1 << 20;  // a larger record is sent alone

  struct Pending {
    LakePosition position;
    std::string partition, transaction_id;
    std::uint64_t offset = 0;
    std::string operation = {};  // JSON
    Bytes payload;
    bool has_outer_space = false;  // around its JSON value
    bool is_in_target = false;     // so it is not sent
    LakePosition after() const { return {position.window, position.record + 1}; }
  };
  // After `stored`, cursor_ is the one that this run wrote last, possibly by a request whose response was
  // lost. After `taken_over`, it is that of the other run. After `rejected`, rejection_ says why.
  enum class Commit : std::uint8_t { stored, taken_over, duplicate, rejected };

  std::string body_of(std::size_t records, const RestoreCursor& next) const;
  std::string binary_body_of(std::size_t records, const RestoreCursor& next, bool verbatim) const;
  Expected<Commit> commit(std::size_t records, const RestoreCursor& next);
  Outcome adopt(std::string_view row);
  Outcome save(const RestoreCursor& next);
  Outcome flush();
  Outcome write_batch();
  Outcome handle_duplicates(std::size_t records);

  HttpClient& client_;
  const std::string queue_;
  const OnDuplicate on_duplicate_;
  const std::string run_;  // unique to this object
  TargetLog log_{client_, queue_};
  bool deduplicates_ = false;  // the queue has a deduplication window
  bool is_encrypted_ = false;
  std::string key_;
  std::int64_t version_ = 0;  // of the cursor's row; 0 if there is none
  std::optional<RestoreCursor> cursor_;
  std::string rejection_;
  std::deque<Pending> pending_;
  std::set<std::pair<std::string, std::string>> pending_ids_;  // partition and transaction id
  std::size_t pending_bytes_ = 0;
  std::size_t batch_records_ = kBatchRecordsMax;  // halved after a rejection, doubled after a success
};

}  // namespace queen::cli
