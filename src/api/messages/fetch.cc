// Fetch: parsing, rendering and long polling.
#include "api/messages/fetch.h"

#include <algorithm>

#include "api/common/barrier.h"
#include "api/common/memory_pressure.h"
#include "api/common/message_json.h"
#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/messages/read_entries.h"
#include "base/hash.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr std::int64_t kEntryBytesMax = 8 << 20;
constexpr std::int64_t kEntryBytesDefault = 1 << 20;
constexpr std::int64_t kWaitMsMax = 30'000;

// Reads an optional integer. Returns nullopt if the field has another type.
std::optional<std::int64_t> integer_or(const JsonFields& fields, std::string_view name,
                                       std::int64_t fallback) {
  const JsonValue* value = fields.find_set(name);
  return value == nullptr ? fallback : integer_of(*value);
}

std::optional<broker::RequestError> read_fetch_entry(const JsonFields& fields, broker::FetchEntry& entry) {
  auto partition = partition_of(fields);
  if (!partition) return bad_body("partition must be a string or a number");
  entry.partition = *std::move(partition);
  const JsonValue* offset = fields.find("offset");
  const auto from = offset != nullptr ? integer_of(*offset) : std::nullopt;
  if (!from) return bad_body("offset must be an integer");
  if (*from < 0) return bad_body("offset must be non-negative");
  entry.offset = static_cast<std::uint64_t>(*from);
  const auto bytes = integer_or(fields, "maxBytes", kEntryBytesDefault);
  if (!bytes) return bad_body("maxBytes must be an integer");
  entry.bytes_max = static_cast<std::uint64_t>(std::clamp<std::int64_t>(*bytes, 1, kEntryBytesMax));
  return std::nullopt;
}

std::uint64_t payload_bytes(const broker::FetchEntryResponse& result) {
  std::uint64_t bytes = 0;
  for (const broker::Message& message : result.messages.messages)
    bytes += std::max<std::size_t>(message.payload.size(), 1);
  return bytes;
}

// An estimate of what write_entry() appends.
std::uint64_t rendered_bytes(const broker::FetchEntryResponse& result) {
  std::uint64_t bytes = 160;
  for (const broker::Message& message : result.messages.messages)
    bytes += 100 + message.transaction_id.size() + message.payload.size();
  return bytes;
}

void write_entry(std::string& text, JsonWriter& out, const broker::FetchEntry& entry,
                 const broker::FetchEntryResponse& result) {
  out.open('{').name("queue").text(entry.queue).name("partition").text(entry.partition);
  if (!result.error.empty()) out.name("error").text(result.error);
  out.name("records").open('[');
  for (const broker::Message& message : result.messages.messages) {
    out.open('{').name("offset").number(message.offset).name("transactionId").text(message.transaction_id);
    out.name("payload").raw("");
    append_payload(text, message);
    out.name("ts").instant(message.ts_us).close('}');
  }
  out.close(']').name("highWatermark").number(result.high_watermark);
  out.name("logStartOffset").number(result.log_start).close('}');
}

// A client that sets maxBytes decides the order. Otherwise the start varies as the offsets advance, so that a
// partition with a backlog cannot starve those behind it.
std::size_t first_entry_to_read(const FetchRequest& request) {
  if (request.bytes_max || request.entries.size() < 2) return 0;
  std::uint64_t offsets = 0;
  for (const broker::FetchEntry& entry : request.entries) offsets += entry.offset;
  return offsets == 0 ? 0 : xxh3_64(std::to_string(offsets)) % request.entries.size();
}

// Empties the entries that the budget does not admit. Returns false if that leaves no records.
bool withhold_large_records(const ResponseBudget& budget, std::vector<broker::FetchEntryResponse>& results) {
  bool withheld = false, kept = false;
  for (broker::FetchEntryResponse& result : results) {
    if (!budget.admits(result.messages.bytes())) {
      result.messages = {};
      withheld = true;
    }
    kept = kept || !result.messages.messages.empty();
  }
  return kept || !withheld;
}

// A fetch in flight. If a read returns too little, it waits for an append and reads again. The append and
// deadline callbacks run on threads that must not block, so they post the read to a query thread.
class FetchJob : public std::enable_shared_from_this<FetchJob> {
 public:
  FetchJob(SharedContext context, std::string tenant, std::unique_ptr<Reply> reply, FetchRequest request)
      : context_(std::move(context)),
        tenant_(std::move(tenant)),
        request_(std::move(request)),
        pending_(context_->deadlines, std::move(reply)) {}

  void start() {
    if (request_.wait_ms == 0 || request_.bytes_min == 0) return read(Last::yes);
    pending_.on_disconnect([self = shared_from_this()] { self->cancel(); });
    pending_.set_timer(context_->deadlines.now_us() + request_.wait_ms * 1000, [self = shared_from_this()] {
      self->context_->broker.queries().post([self] { self->read(Last::yes); });
    });
    read(Last::no);
  }

 private:
  enum class Last : bool { no, yes };

  void read(Last last) {
    // Register the wait before reading, so that no append is missed.
    if (last == Last::no) begin_wait();
    ResponseBudget& budget = *context_->settings.responses;
    const std::uint64_t allowance = std::min(context_->settings.fetch_bytes_max, budget.allowance());
    FetchRequest request = request_;
    // Beyond the allowance there is room for metadata, and for the first records of the remaining entries.
    request.response_bytes_max = std::min(request.response_bytes_max, 2 * budget.allowance());
    request.bytes_min = std::min(request.bytes_min, static_cast<std::int64_t>(allowance / 2));
    auto results = read_entries(context_->broker, tenant_, request, allowance);
    // Check for a drain after registering: a concurrent drain either wakes the wait or is seen here.
    const bool waits = last == Last::no && !context_->broker.draining();
    if (results && waits && !fetch_satisfied(request, *results)) return;
    if (!pending_.claim()) return;
    end_wait();
    if (!results) return pending_.send(request_error_response(results.error()));
    if (!withhold_large_records(budget, *results)) return pending_.send(response_budget_error());
    std::size_t records = 0;
    for (const auto& result : *results) records += result.messages.messages.size();
    http::Response response = with_items(json_response(200, render_fetch(request_, *results)), records);
    response.undelivered =
        std::make_shared<http::Undelivered>([charge = budget.charge(response.body.size())] {});
    pending_.send(std::move(response));
  }

  void begin_wait() {
    std::vector<std::string> queues;
    queues.reserve(request_.entries.size());
    for (const broker::FetchEntry& entry : request_.entries) queues.push_back(entry.queue);
    std::sort(queues.begin(), queues.end());
    queues.erase(std::unique(queues.begin(), queues.end()), queues.end());
    // Hold the mutex so that an immediate wake-up cannot start the next wait before this one is stored.
    const std::lock_guard lock(mutex_);
    if (finished_) return;
    wait_ = context_->broker.queries().on_append(tenant_, std::move(queues), [self = shared_from_this()] {
      self->context_->broker.queries().post([self] { self->read_again(); });
    });
  }

  void read_again() {
    {
      const std::lock_guard lock(mutex_);
      if (finished_) return;
    }
    read(Last::no);
  }

  void end_wait() {
    std::optional<broker::QueryService::WaitId> wait;
    {
      const std::lock_guard lock(mutex_);
      finished_ = true;
      wait = std::exchange(wait_, std::nullopt);
    }
    if (wait) context_->broker.queries().cancel_wait(*wait);
  }

  void cancel() {
    if (!pending_.claim()) return;
    end_wait();
    pending_.send(
        json_response(200, R"({"entries":[]})"));  // the client is gone; frees the deadline and connection
  }

  SharedContext context_;
  std::string tenant_;
  FetchRequest request_;
  Pending pending_;
  std::mutex mutex_;  // guards what follows
  std::optional<broker::QueryService::WaitId> wait_;
  bool finished_ = false;
};

// Returns true if an entry would fail for a reason that a lagging follower may have: its queue is unknown or
// its offset is above the high watermark. Reads memory only.
bool is_ahead_of_node(broker::Broker& broker, const std::string& tenant,
                      std::vector<broker::FetchEntry> entries) {
  for (broker::FetchEntry& entry : entries) entry.bounds_only = true;
  const auto bounds = broker.queries().fetch(tenant, entries);
  for (std::size_t i = 0; bounds && i < entries.size(); ++i) {
    const broker::FetchEntryResponse& result = (*bounds)[i];
    if (!result.error.empty() && entries[i].offset >= result.log_start) return true;
  }
  return false;
}

}  // namespace

std::optional<std::string> partition_of(const JsonFields& fields) {
  const JsonValue* value = fields.find_set("partition");
  if (value == nullptr) return std::string(kDefaultPartition);
  if (value->kind == JsonKind::number) return std::string(value->text);
  auto name = string_of(*value);
  if (name && name->empty()) name = kDefaultPartition;
  return name;
}

broker::RequestResult<FetchRequest> parse_fetch(std::string_view body) {
  const auto top = body_fields(body);
  if (!top) return tl::unexpected(top.error());
  FetchRequest out;
  const auto wait = integer_or(*top, "maxWaitMs", 0);
  if (!wait) return tl::unexpected(bad_body("maxWaitMs must be an integer"));
  out.wait_ms = std::clamp<std::int64_t>(*wait, 0, kWaitMsMax);
  const auto bytes = integer_or(*top, "minBytes", 1);
  if (!bytes) return tl::unexpected(bad_body("minBytes must be an integer"));
  out.bytes_min = std::max<std::int64_t>(*bytes, 0);
  if (const JsonValue* value = top->find_set("maxBytes")) {
    const std::int64_t maximum = integer_of(*value).value_or(0);
    if (maximum < 1) return tl::unexpected(bad_body("maxBytes must be an integer of at least 1"));
    out.bytes_max = static_cast<std::uint64_t>(maximum);
    out.bytes_min = std::min(out.bytes_min, maximum);
  }
  auto entries = read_entries_of<broker::FetchEntry>(*top, read_fetch_entry);
  if (!entries) return tl::unexpected(entries.error());
  out.entries = *std::move(entries);
  return out;
}

bool fetch_satisfied(const FetchRequest& request, const std::vector<broker::FetchEntryResponse>& results) {
  std::uint64_t bytes = 0;
  for (const broker::FetchEntryResponse& result : results) {
    if (!result.error.empty()) return true;
    bytes += payload_bytes(result);
  }
  return bytes >= static_cast<std::uint64_t>(request.bytes_min);
}

std::string render_fetch(const FetchRequest& request,
                         const std::vector<broker::FetchEntryResponse>& results) {
  std::string text;
  std::size_t bytes = 64;
  for (const broker::FetchEntryResponse& result : results) bytes += rendered_bytes(result);
  text.reserve(bytes);
  JsonWriter out(text);
  out.open('{').name("entries").open('[');
  for (std::size_t i = 0; i < results.size(); ++i) write_entry(text, out, request.entries[i], results[i]);
  out.close(']').close('}');
  return text;
}

broker::RequestResult<std::vector<broker::FetchEntryResponse>> read_entries(broker::Broker& broker,
                                                                            const std::string& tenant,
                                                                            const FetchRequest& request,
                                                                            std::uint64_t bytes_max) {
  // The end offsets are read together, so that a transaction is visible in all partitions or in none.
  std::vector<broker::FetchEntry> bounds = request.entries;
  for (broker::FetchEntry& entry : bounds) entry.bounds_only = true;
  auto out = broker.queries().fetch(tenant, bounds);
  if (!out) return out;

  // The entries may request up to 8 GiB, or each a record of any size, so they are read one at a time against
  // a shared budget. Once it is spent, each returns only its first record, or none if the client set it.
  std::uint64_t left = std::min(bytes_max, request.bytes_max.value_or(bytes_max));
  std::uint64_t response_left = request.response_bytes_max;
  const std::size_t first = first_entry_to_read(request);
  for (std::size_t n = 0; n < out->size() && response_left > 0 && (left > 0 || !request.bytes_max); ++n) {
    const std::size_t i = (first + n) % out->size();
    broker::FetchEntryResponse& result = (*out)[i];
    broker::FetchEntry entry = request.entries[i];
    const std::uint64_t end = result.high_watermark;
    if (!result.error.empty() || entry.offset == end) continue;
    entry.bytes_max = std::clamp<std::uint64_t>(std::min(left, response_left), 1, entry.bytes_max);
    auto read = broker.queries().fetch(tenant, std::span(&entry, 1));
    if (!read) {
      // A fetch of one queue keeps the 503, which sends the client to a node that may have the key.
      const auto same_queue = [&entry](const broker::FetchEntry& other) {
        return other.queue == entry.queue;
      };
      if (read.error().code != broker::kKeyMissing || std::ranges::all_of(request.entries, same_queue))
        return read;
      result.error = "ENCRYPTION_KEY_MISSING";
      continue;
    }
    result = std::move(read->front());
    left -= std::min(left, payload_bytes(result));
    response_left -= std::min(response_left, rendered_bytes(result));
    if (!result.error.empty()) continue;
    result.high_watermark = std::min(result.high_watermark, end);
    std::erase_if(result.messages.messages, [end](const auto& message) { return message.offset >= end; });
  }
  return out;
}

void handle_fetch(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_fetch(inbound.request.body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  if (parsed->entries.empty()) return inbound.reply->send(json_response(200, R"({"entries":[]})"));
  if (!passes_policy(inbound, {.waits = parsed->wait_ms > 0 && parsed->bytes_min > 0})) return;
  if (const RequestPolicy* policy = policy_of(inbound.request))
    parsed->response_bytes_max = std::min(parsed->response_bytes_max, policy->decompressed_bytes_max);
  const bool ahead = context->broker.cluster() != nullptr &&
                     is_ahead_of_node(context->broker, inbound.tenant, parsed->entries);
  auto start = [context, tenant = std::move(inbound.tenant),
                request = *std::move(parsed)](std::unique_ptr<Reply> reply) mutable {
    std::make_shared<FetchJob>(context, std::move(tenant), std::move(reply), std::move(request))->start();
  };
  if (ahead) return catch_up(context, std::move(inbound.reply), std::move(start));
  start(std::move(inbound.reply));
}

}  // namespace queen::api
