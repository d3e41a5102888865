// `queenctl tail`. It reads by offset, so it takes no lease and moves no consumer group.
#include <algorithm>
#include <span>
#include <unordered_map>

#include "cli/commands/groups.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/invocation.h"
#include "cli/framework/json_view.h"
#include "wire/content.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kTailPollMs = 250, kTailLastDefault = 10;
constexpr std::int64_t kFetchBytesPerRequest = 4 << 20;
constexpr std::size_t kPartitionsPerFetch = 100;

// Returns the record's key, headers, timestamp, and binary and decoded value, each after a comma.
std::string content_fields_of(JsonView record) {
  std::string out;
  for (const auto& [name, value] : record.fields())
    if (std::ranges::count(wire::kFieldNames<wire::ContentInput>, name) > 0 || name == "decoded" ||
        name == "decodeError")
      out += fmt::format(R"(,"{}":{})", name, value.json());
  return out;
}

class Tail {
 public:
  explicit Tail(Invocation& in) : in_(in) {}

  // Prints the messages that were written since the last call.
  Outcome poll() {
    std::string after = "null", safe_time;
    do {
      const auto body =
          post("/api/v1/partitions/changed",
               fmt::format(R"({{"entries":[{{"queue":{},"since":{},"after":{},"limit":1000}}]}})",
                           queue_json_, since_, after));
      if (!body) return body.error();
      const JsonView response(*body);
      const auto entries = response["entries"].elements();
      if (entries.empty() || !entries[0]["error"].is_null())
        return {Exit::user, "there is no queue " + queue_json_};
      if (safe_time.empty()) safe_time = response["safeTime"].json();
      if (Outcome read = read_page(entries[0]["partitions"]); !read.ok()) return read;
      after = entries[0]["next"].json();
    } while (after != "null" && !done());
    since_ = safe_time;
    schema_waits_ = 0;
    return {};
  }

  bool done() const { return printed_ == limit_ || in_.out().reader_gone(); }
  std::int64_t printed() const { return printed_; }

 private:
  // The offsets of a partition that remain to be printed.
  struct Range {
    std::string partition_json;
    std::int64_t* next;  // in next_offsets_
    std::int64_t end;
  };

  bool first_poll() const { return since_ == "null"; }

  Expected<std::string> post(std::string path, std::string body) {
    return in_.call(
        {.method = "POST", .path = std::move(path), .body = std::move(body), .retry = Retry::brief});
  }

  Outcome read_page(JsonView partitions) {
    std::vector<Range> ranges;
    for (const JsonView partition : partitions.elements()) {
      if (in_.has("partition") && partition["name"].text() != in_.text("partition")) continue;
      const std::int64_t end = partition["lastOffset"].integer() + 1;
      std::int64_t start = partition["logStart"].integer();
      if (first_poll() && !in_.has("from"))
        start = std::max(start, end - in_.integer("last").value_or(kTailLastDefault));
      std::int64_t& next = next_offsets_.try_emplace(partition["id"].text(), start).first->second;
      ranges.push_back({std::string(partition["name"].json()), &next, end});
    }
    if (first_poll() && in_.has("from"))
      if (Outcome found = skip_to_time(ranges); !found.ok()) return found;
    while (true) {
      std::erase_if(ranges, [](const Range& range) { return *range.next >= range.end; });
      if (ranges.empty() || done()) return {};
      const std::span some(ranges.data(), std::min(ranges.size(), kPartitionsPerFetch));
      if (Outcome fetched = fetch(some); !fetched.ok()) return fetched;
    }
  }

  // Sends one entry for each range, and passes each its result. `options` starts the body, and `fields_of`
  // adds to an entry.
  template <class FieldsOf, class Use>
  Outcome for_entries(std::string path, std::string_view options, std::span<Range> ranges,
                      const FieldsOf& fields_of, const Use& use) {
    std::string entries;
    for (const Range& range : ranges)
      entries += fmt::format(R"({}{{"queue":{},"partition":{},{}}})", entries.empty() ? "" : ",", queue_json_,
                             range.partition_json, fields_of(range));
    const auto body = post(std::move(path), fmt::format(R"({{{}"entries":[{}]}})", options, entries));
    if (!body) return body.error();
    const auto results = JsonView(*body)["entries"].elements();
    if (results.size() != ranges.size()) return {Exit::server, "the response lacks an entry"};
    for (std::size_t i = 0; i < results.size(); ++i) {
      // Unlike the other errors, these do not mean that the rest of the range has been removed.
      if (const std::string error = results[i]["error"].text(); error.starts_with("LAKE_"))
        return {Exit::server, fmt::format("partition {}: {} ({})", ranges[i].partition_json,
                                          results[i]["detail"].text(), error)};
      use(ranges[i], results[i]);
    }
    return {};
  }

  Outcome skip_to_time(std::span<Range> ranges) {
    const std::string timestamp = R"("timestamp":)" + json_string(in_.text("from").value_or(""));
    return for_entries(
        "/api/v1/fetch/offsets", "", ranges, [&](const Range&) { return std::string(timestamp); },
        [](Range& range, JsonView result) {
          *range.next = result[result["offset"].is_null() ? "highWatermark" : "offset"].integer();
        });
  }

  Outcome fetch(std::span<Range> ranges) {
    const std::int64_t bytes = kFetchBytesPerRequest / std::ssize(ranges);
    if (std::exchange(needs_schema_, false)) {
      ++schema_waits_;
      sleep_ms(kSchemaWaitMs);
    }
    return for_entries(
        "/api/v1/fetch", R"("decode":true,)", ranges,
        [&](const Range& range) { return fmt::format(R"("offset":{},"maxBytes":{})", *range.next, bytes); },
        [this](Range& range, JsonView result) { print(range, result); });
  }

  void print(Range& range, JsonView result) {
    for (const JsonView record : result["records"].elements()) {
      if (printed_ == limit_) return;
      if (schema_waits_ < kSchemaWaitsMax && record["decodeError"].text() == "unknown_schema") {
        needs_schema_ = true;
        return;
      }
      *range.next = record["offset"].integer() + 1;
      ++printed_;
      if (payloads_only_) {
        const JsonView value = record[record["decoded"].is_null() ? "payload" : "decoded"];
        if (value.is_null() && !record["payloadBase64"].is_null() && !std::exchange(noted_binary_, true))
          in_.out().note("binary values are printed as null; omit --payloads to see them");
        in_.out().record(value.json());
        continue;
      }
      in_.out().record(
          fmt::format(R"({{"partition":{},"offset":{},"transactionId":{},"createdAt":{},"data":{}{}}})",
                      range.partition_json, record["offset"].json(), record["transactionId"].json(),
                      record["ts"].json(), record["payload"].json(), content_fields_of(record)));
    }
    if (result["error"].is_null()) return;
    const std::int64_t start = result["logStartOffset"].integer();
    const std::int64_t resume = start > *range.next ? start : range.end;  // else the partition was deleted
    in_.out().note(fmt::format("offsets {} to {} of partition {} were removed before they could be read",
                               *range.next, resume - 1, range.partition_json));
    *range.next = resume;
  }

  Invocation& in_;
  const std::string queue_json_ = json_string(in_.text("QUEUE").value_or(""));
  const std::int64_t limit_ = in_.integer("limit").value_or(INT64_MAX);
  const bool payloads_only_ = in_.flag("payloads");
  std::string since_ = "null";                                  // JSON
  std::unordered_map<std::string, std::int64_t> next_offsets_;  // one for each partition of the queue, by id
  std::int64_t printed_ = 0;
  bool noted_binary_ = false;
  bool needs_schema_ = false;  // the last fetch stopped at a record whose schema the node is looking up
  int schema_waits_ = 0;       // in this poll
};

Outcome run_tail(Invocation& in) {
  if (in.has("from") && in.has("last")) return {Exit::user, "give --from or --last, not both"};
  const bool follow = in.flag("follow");
  catch_interrupts();
  Tail tail(in);
  while (true) {
    Outcome polled = tail.poll();
    in.out().flush();
    // Ctrl-C is the ordinary way to end --follow.
    if (!polled.ok()) return follow && interrupted() ? Outcome() : polled;
    if (!follow) return tail.printed() == 0 ? Exit::nothing : Exit::ok;
    if (tail.done() || !sleep_ms(kTailPollMs)) return {};
  }
}

}  // namespace

Command tail_command() {
  return {.name = "tail",
          .summary = "Print a queue's messages as JSON lines without consuming them",
          .options = {kQueueArgument,
                      {"-f,--follow", Type::flag, "Keep printing new messages until Ctrl-C"},
                      {"--last", Type::integer,
                       "Start this many messages before the end of each partition; 10 if absent"},
                      {"--from", Type::time, "Start at this time, or at the beginning"},
                      {"-p,--partition", Type::text, "Only this partition"},
                      {"-n,--limit", Type::integer, "End after this many messages"},
                      {"--payloads", Type::flag, "Print only the payloads, decoded if they have a schema"}},
          .examples = {"queenctl tail orders --follow",
                       "queenctl tail orders --from '15m ago' --partition cust-7",
                       "queenctl tail orders --from beginning --payloads > orders.ndjson"},
          .run = run_tail,
          .details =
              "It takes no lease and creates no consumer group. Messages are in order "
              "within each partition."};
}

}  // namespace queen::cli
