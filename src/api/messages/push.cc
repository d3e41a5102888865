// Parses push requests and renders their results. Frames are encoded by broker::encode_push().
#include "api/messages/push.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "api/common/memory_pressure.h"
#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/messages/binary_body.h"
#include "base/text.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

constexpr auto kPushFields = std::to_array<std::string_view>({"items"});
constexpr auto kPushItemFields =
    std::to_array<std::string_view>({"queue", "partition", "payload", "transactionId", "traceId"});

class PushParser {
 public:
  // Reserves capacity assuming about 256 bytes per item.
  explicit PushParser(std::string_view body) : scanner_(body) {
    out_.items.reserve(std::min<std::size_t>(body.size() / 256 + 1, 1024));
  }

  broker::RequestResult<PushBody> run() {
    bool items_seen = false;
    scanner_.enter_object();
    for (JsonValue key; scanner_.next_field(key);) {
      if (name_of(key) != "items") {
        scanner_.value(scratch_);
        out_.ignored.add_unknown("body", key.unquoted(), kPushFields);
        continue;
      }
      // If a field is repeated, the last value wins, as in all other routes.
      out_.items.clear();
      items_seen = true;
      read_items();
      if (error_) return tl::unexpected(*std::move(error_));
    }
    if (!scanner_.done())
      return tl::unexpected(
          bad_body("the body is not a valid JSON push request, or is nested deeper than 1024 levels"));
    if (!items_seen) return tl::unexpected(bad_body("items is missing"));
    if (out_.ignored.error()) return tl::unexpected(*out_.ignored.error());
    return std::move(out_);
  }

 private:
  void read_items() {
    if (!scanner_.enter_array()) return;
    while (!error_ && scanner_.next_element()) read_item();
  }

  void read_item() {
    broker::PushItem item;
    queue_seen_ = payload_seen_ = false;
    if (!scanner_.enter_object()) return;
    for (JsonValue key; !error_ && scanner_.next_field(key);) {
      if (scanner_.value(scratch_)) read_field(key, item);
    }
    if (error_ || !scanner_.ok()) return;
    if (!queue_seen_) return reject(bad_body("an item has no queue"));
    if (!payload_seen_) return reject(bad_body("an item has no payload"));
    if (item.queue.empty()) return reject(bad_request("queue must not be empty"));
    if (item.partition.empty()) item.partition = kDefaultPartition;
    if (out_.items.size() == kListElementsMax) return reject(too_many_elements("body.items"));
    out_.items.push_back(item);
  }

  void read_field(const JsonValue& key, broker::PushItem& item) {
    const std::string_view name = name_of(key);
    if (name == "payload") {
      payload_seen_ = true;
      item.null_payload = scratch_.is_null();
      item.payload = item.null_payload ? std::string_view{} : scratch_.text;
    } else if (name == "queue") {
      queue_seen_ = true;
      if (const auto text = text_of("queue")) item.queue = *text;
    } else if (name == "partition") {
      item.partition = optional_text("partition").value_or(std::string_view{});
    } else if (name == "transactionId") {
      item.transaction_id = optional_text("transactionId");
      if (item.transaction_id && item.transaction_id->size() > kTransactionIdBytesMax)
        reject(bad_body("transactionId is longer than 65535 bytes"));
    } else if (name == "traceId") {
      const std::string_view text = optional_text("traceId").value_or("");
      item.trace_id = Uuid::parse(text);
      if (!item.trace_id && !text.empty()) reject(bad_body("traceId must be a UUID"));
    } else {
      out_.ignored.add_unknown("body.items", name, kPushItemFields);
    }
  }

  std::optional<std::string_view> text_of(std::string_view field) {
    const auto text = view_of(scratch_, out_.arena);
    if (!text) reject(bad_body(fmt::format("{} must be a string", field)));
    return text;
  }
  std::optional<std::string_view> optional_text(std::string_view field) {
    if (scratch_.is_null()) return std::nullopt;
    return text_of(field);
  }

  // The result is valid until the next call.
  std::string_view name_of(const JsonValue& key) {
    if (!key.escaped) return key.unquoted();
    return unescaped_name_ = string_of(key, LoneSurrogate::replace).value_or("");
  }

  void reject(broker::RequestError error) {
    if (!error_) error_ = std::move(error);
  }

  JsonScanner scanner_;
  JsonValue scratch_;
  std::string unescaped_name_;
  PushBody out_;
  std::optional<broker::RequestError> error_;
  bool queue_seen_ = false, payload_seen_ = false;
};

std::string_view name_of(broker::PushItemResponse::Status status) {
  using Status = broker::PushItemResponse::Status;
  if (status == Status::queued) return "queued";
  return status == Status::duplicate ? "duplicate" : "error";
}

// Runs once per pushed message, so it appends a few large fragments instead of one field at a time.
void render_item(std::string& text, const broker::PushItem& item, std::size_t position,
                 const Uuid& generated_id, const broker::PushItemResponse& result) {
  using Status = broker::PushItemResponse::Status;
  text += position == 0 ? R"({"index":)" : R"(,{"index":)";
  JsonWriter(text).number(position);
  if (!result.message_id && result.status == Status::duplicate) {
    text += R"(,"message_id":null,"transaction_id":)";  // the original's frame is gone
  } else {
    text += R"(,"message_id":")";
    result.message_id.value_or(generated_id).append_to(text);
    text += R"(","transaction_id":)";
  }
  if (item.transaction_id) {
    append_json_string(text, *item.transaction_id);
  } else {
    JsonWriter(text).uuid(generated_id);
  }
  text += R"(,"queueName":)";
  append_json_string(text, item.queue);
  text += R"(,"status":")";
  text += name_of(result.status);
  if (result.status == Status::error) {
    text += "\"}";
    return;
  }
  text += R"(","offset":)";
  JsonWriter(text).number(result.offset);
  text += '}';
}

std::size_t count_with_status(const broker::PushResponse& result, broker::PushItemResponse::Status status) {
  std::int64_t total = 0;
  for (const auto& batch : result.batches)
    total += std::ranges::count(batch, status, &broker::PushItemResponse::status);
  return static_cast<std::size_t>(total);
}

std::string render_push_counts(std::size_t count, const broker::PushResponse& result) {
  using Status = broker::PushItemResponse::Status;
  std::string text;
  JsonWriter out(text);
  out.open('{').name("count").number(count);
  for (const Status status : {Status::queued, Status::duplicate, Status::error})
    out.name(name_of(status)).number(count_with_status(result, status));
  out.close('}');
  return text;
}

// The state of a push in flight.
struct PushJob {
  std::optional<Pending> pending;  // set once the body is accepted
  std::string body;                // the items' views point into it
  PushBody push;
  std::vector<broker::PushItemRef> places;
  std::string producer;
};

machine::Command push_command(Context& context, PushJob& job, const std::string& tenant,
                              std::int64_t deadline) {
  const broker::PayloadEncryptor encryptor = context.encryptor_for(tenant);
  const broker::EncodeOptions options = context.encode_options(encryptor, job.producer);
  broker::EncodedPush prepared = broker::encode_push(job.push.items, options);
  job.places = std::move(prepared.places);
  return {tenant, make_uuid_v7(options.wall_us, options.random), std::move(prepared.command), deadline};
}

}  // namespace

broker::RequestResult<PushBody> parse_push(std::string_view body) {
  if (body.size() > kPushBodyBytesMax) return tl::unexpected(bad_body("the body is larger than 1 GiB"));
  if (!is_utf8(body)) return tl::unexpected(bad_body("the body is not UTF-8"));
  return PushParser(body).run();
}

std::optional<broker::RequestError> check_push_names(const PushBody& body, std::string_view tenant) {
  for (const broker::PushItem& item : body.items)
    if (!names_fit(tenant, item.queue, item.partition)) return name_too_long();
  return std::nullopt;
}

std::string render_push(const PushBody& body, const std::vector<broker::PushItemRef>& places,
                        const broker::PushResponse& result) {
  if (body.counts_only) return render_push_counts(body.items.size(), result);
  constexpr std::size_t kItemBytes = 256;
  std::string text;
  text.reserve(2 + kItemBytes * body.items.size());
  text += '[';
  for (std::size_t i = 0; i < body.items.size(); ++i) {
    const broker::PushItemRef& place = places[i];
    render_item(text, body.items[i], i, place.id, result.batches[place.batch][place.index]);
  }
  text += ']';
  return text;
}

void handle_push(const SharedContext& context, Inbound inbound) {
  if (auto error = check_memory_for(*context, inbound.request.body.size()))
    return inbound.reply->send(request_error_response(*error));
  auto job = std::make_shared<PushJob>();
  job->body = std::move(inbound.request.body);
  job->producer = producer_of(inbound.request);
  auto parsed = is_binary_push(job->body)
                    ? parse_binary_body(job->body, binary_limits(context->settings, inbound))
                    : parse_push(job->body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  job->push = *std::move(parsed);
  report_ignored(*context, inbound.request, inbound.reply, job->push.ignored);
  if (job->push.items.empty()) return inbound.reply->send(json_response(201, render_push(job->push, {}, {})));
  if (auto error = check_push_names(job->push, inbound.tenant))
    return inbound.reply->send(request_error_response(*error));
  if (!content_passes_policy(inbound, job->push.items)) return;

  const std::int64_t deadline = context->deadline_us(context->settings.default_timeout_ms);
  job->pending.emplace(context->deadlines, std::move(inbound.reply));
  job->pending->set_deadline(deadline, [job] { job->pending->respond(timeout_response()); });
  const auto prepare = [context, job, tenant = inbound.tenant, deadline] {
    return push_command(*context, *job, tenant, deadline);
  };
  auto done = [context, job](broker::RequestResult<broker::PushResponse> result) {
    if (!job->pending->claim()) return;
    if (!result) return job->pending->send(request_error_response(result.error()));
    job->pending->send_rendered([job, pushed = *std::move(result)] {
      return with_items(json_response(201, render_push(job->push, job->places, pushed)),
                        count_with_status(pushed, broker::PushItemResponse::Status::queued));
    });
  };
  submit_encrypting<broker::PushResponse>(
      context, prepare(),
      [&broker = context->broker](machine::Command command, auto then) {
        broker.writes().push(std::move(command), std::move(then));
      },
      prepare, std::move(done));
}

}  // namespace queen::api
