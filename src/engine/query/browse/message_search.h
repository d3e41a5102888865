// Searches the retained messages of a queue, partition by partition. There is no index, so a search is a scan
// in short steps. All its state is in a cursor that the client holds, with which any node can continue.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/async/executor.h"
#include "base/async/pacer.h"
#include "base/function_ref.h"
#include "base/time_units.h"
#include "json/reader.h"
#include "machine/model/decimal.h"
#include "query/filter/filter.h"
#include "query/read/reader.h"
#include "query/resources.h"

namespace queen::query {

struct SearchCursor {
  Pid pid;
  std::int64_t offset = 0;  // the next offset that the search examines
  // When the search began. Later messages are left out, because otherwise the search might never end.
  std::int64_t until_us = 0;
  std::int64_t bytes_done = 0;  // the total size of the partitions already searched, for estimating progress

  std::string text() const;
  // Parses the continuation token of a search, or returns nullopt if it is malformed. The token needs no
  // signature: it names no queue, and a search visits only the partitions of the queue in its query.
  static std::optional<SearchCursor> parse(std::string_view text);
};

// A message matches if it meets every condition that is set.
struct SearchQuery {
  std::string tenant, queue;
  std::optional<std::string> partition;
  // The range of message timestamps to search; `to_us` is exclusive.
  std::int64_t from_us = 0, to_us = INT64_MAX;
  std::optional<std::string> id;  // matches a message's transaction id or its message id
  std::optional<std::string> key, header, header_value;
  // A JSON pointer that must exist in the payload, from parse_json_pointer().
  std::optional<std::vector<std::string>> pointer;
  // The value that the payload must have at the JSON pointer `pointer`: the text of a string, or a number,
  // true, false or null.
  std::optional<std::string> value;
  std::optional<Filter> filter{};
  // Converts a binary payload to JSON, so that the JSON pointer `pointer` can be applied to it. Returns an
  // empty string if it cannot. May be null.
  std::function<std::string(BytesView value)> decode{};

  std::optional<SearchCursor> cursor;
  // One request of a search returns once it has `limit` matches or `payload_bytes_max` bytes of them, or has
  // run for `step_us`.
  std::uint64_t limit = 100, payload_bytes_max = 8 << 20;
  std::int64_t step_us = 50 * kMsUs;
};

struct SearchPage {
  std::vector<MessageView> messages;
  std::optional<SearchCursor> next;  // where the next request continues; empty if the search is complete
  double progress = 1;  // the fraction of the search that is done, estimated from the sizes of the partitions
  // How many messages were examined for this page of results, and how many were skipped because their log
  // records are damaged.
  std::uint64_t scanned = 0, unreadable = 0;
};

// The thread on which all message searches of a replica run.
struct SearchThread {
  Executor& executor;
  Pacer& pacer;
};

// Produces one page of results of a message search, on the search thread. It blocks on the disk, holds the
// store lock for one partition's row at a time, and keeps about Bounds::search_read_bytes of messages in
// memory, or one larger append.
class MessageSearch {
 public:
  // Converts a matching, decrypted message to its form in the response. Returns nullopt if its partition has
  // been deleted.
  using Describe = FunctionRef<std::optional<MessageView>(Pid pid, const Message& message)>;

  // The arguments must outlive this object.
  MessageSearch(const Reader& reader, SearchThread& thread, const Resume& resume, const SearchQuery& query,
                Describe describe);

  // Searches until the page is full or its time is up, and always makes some progress. Call it once. Errors:
  // not_found (the queue or partition), encryption_key_missing, internal (the log cannot be read), those of
  // LakeReader.
  Task<RequestResult<SearchPage>> run();

 private:
  struct Scope {
    store::QueueId queue;
    std::optional<Pid> only;
    std::int64_t bytes = 0;
  };

  RequestResult<void> begin();
  std::optional<store::Partition> next_partition();
  Task<RequestResult<void>> search_partition(const store::Partition& row);
  Task<RequestResult<std::int64_t>> offset_at(const store::Partition& row, std::int64_t time_us) const;
  Task<RequestResult<void>> read_next(std::int64_t end);
  // Adds the message to the search results if it matches. Returns whether a binary payload had to be decoded,
  // which is expensive, and not whether the message matched.
  bool add_if_match(const Message& decrypted);
  // Returns whether the payload meets the query's conditions on key, header and JSON value. If a binary value
  // had to be converted to JSON, stores that JSON in `decoded`.
  bool matches_content(BytesView payload, std::optional<std::string>& decoded) const;
  bool matches_value(const JsonValue& found) const;
  Task<void> pace();
  bool is_full() const;
  bool must_stop() const { return is_full() || clock_.mono_us() >= deadline_mono_us_; }

  const Reader& reader_;
  SearchThread& thread_;
  const Resume& resume_;
  Clock& clock_;
  const SearchQuery& query_;
  const Describe describe_;
  const std::int64_t deadline_mono_us_;
  const std::optional<Uuid> message_id_;
  const std::optional<machine::Decimal> number_;
  std::int64_t turn_mono_us_ = clock_.mono_us();  // when the search last resumed after yielding the thread
  Scope scope_;
  bool place_matches_ = true;  // the filter allows the current partition
  SearchCursor at_;
  SearchPage page_;
  std::uint64_t payload_bytes_ = 0;
};

}  // namespace queen::query
