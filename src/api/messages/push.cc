// Push: body to items (parse), items to frames by partition (prepare), outcomes to the answer (render).
#include "api/messages/push.h"

#include <algorithm>

#include "api/common/names.h"
#include "api/messages/binary_body.h"
#include "base/text.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::api {
namespace {

class PushParser {
 public:
  // Room for items of some hundred bytes each; a body of smaller ones grows it a few times.
  explicit PushParser(std::string_view body) : scanner_(body) {
    out_.items.reserve(std::min<std::size_t>(body.size() / 256 + 1, 1024));
  }

  broker::RequestResult<PushBody> run() {
    bool items_seen = false;
    scanner_.enter_object();
    for (JsonValue key; scanner_.next_field(key);) {
      if (!is_named(key, "items")) {
        scanner_.value(scratch_);
        out_.ignored.add("body", key.bare());
        continue;
      }
      // A repeated field replaces the one before, as everywhere in this room.
      out_.items.clear();
      items_seen = true;
      read_items();
      if (refusal_) return tl::unexpected(*std::move(refusal_));
    }
    if (!scanner_.done())
      return tl::unexpected(
          bad_body("the body is not the JSON of a push, or is nested deeper than 1024 levels"));
    if (!items_seen) return tl::unexpected(bad_body("items is missing"));
    return std::move(out_);
  }

 private:
  void read_items() {
    if (!scanner_.enter_array()) return;
    while (!refusal_ && scanner_.next_element()) read_item();
  }

  void read_item() {
    broker::PushItem item;
    queue_seen_ = payload_seen_ = false;
    if (!scanner_.enter_object()) return;
    for (JsonValue key; !refusal_ && scanner_.next_field(key);) {
      if (scanner_.value(scratch_)) read_field(key, item);
    }
    if (refusal_ || !scanner_.ok()) return;
    if (!queue_seen_) return refuse(bad_body("an item has no queue"));
    if (!payload_seen_) return refuse(bad_body("an item has no payload"));
    if (item.queue.empty()) return refuse(bad_request("queue must not be empty"));
    if (item.partition.empty()) item.partition = kDefaultPartition;
    if (out_.items.size() == kListElementsMax) return refuse(too_many_elements("body.items"));
    out_.items.push_back(item);
  }

  void read_field(const JsonValue& key, broker::PushItem& item) {
    if (is_named(key, "payload")) {
      payload_seen_ = true;
      item.null_payload = scratch_.is_null();
      item.payload = item.null_payload ? std::string_view{} : scratch_.text;
    } else if (is_named(key, "queue")) {
      queue_seen_ = true;
      if (const auto text = text_of("queue")) item.queue = *text;
    } else if (is_named(key, "partition")) {
      item.partition = optional_text("partition").value_or(std::string_view{});
    } else if (is_named(key, "transactionId")) {
      item.transaction_id = optional_text("transactionId");
      if (item.transaction_id && item.transaction_id->size() > kTransactionIdBytesMax)
        refuse(bad_body("transactionId is longer than 65535 bytes"));
    } else if (is_named(key, "traceId")) {
      // Whatever is no UUID is ignored, of whatever type it is.
      const auto text = view_of(scratch_, out_.arena);
      item.trace_id = text ? Uuid::parse(*text) : std::nullopt;
      if (!item.trace_id && !scratch_.is_null()) out_.ignored.add("body.items", "traceId");
    } else {
      out_.ignored.add("body.items", key.bare());
    }
  }

  std::optional<std::string_view> text_of(std::string_view field) {
    const auto text = view_of(scratch_, out_.arena);
    if (!text) refuse(bad_body(fmt::format("{} must be a string", field)));
    return text;
  }
  std::optional<std::string_view> optional_text(std::string_view field) {
    if (scratch_.is_null()) return std::nullopt;
    return text_of(field);
  }

  bool is_named(const JsonValue& key, std::string_view name) {
    if (!key.escaped) return key.bare() == name;
    return string_of(key, LoneSurrogate::replace) == name;
  }

  void refuse(broker::RequestError refusal) {
    if (!refusal_) refusal_ = std::move(refusal);
  }

  JsonScanner scanner_;
  JsonValue scratch_;
  PushBody out_;
  std::optional<broker::RequestError> refusal_;
  bool queue_seen_ = false, payload_seen_ = false;
};

std::string_view name_of(broker::PushItemResponse::Status status) {
  using Status = broker::PushItemResponse::Status;
  if (status == Status::queued) return "queued";
  return status == Status::duplicate ? "duplicate" : "error";
}

// In few large pieces: this runs once per pushed message.
void render_item(std::string& text, const broker::PushItem& item, std::size_t position, const Uuid& minted,
                 const broker::PushItemResponse& answer) {
  using Status = broker::PushItemResponse::Status;
  text += position == 0 ? R"({"index":)" : R"(,{"index":)";
  JsonWriter(text).number(position);
  if (!answer.message_id && answer.status == Status::duplicate) {
    text += R"(,"message_id":null,"transaction_id":)";  // the original's frame is gone
  } else {
    text += R"(,"message_id":")";
    answer.message_id.value_or(minted).append_to(text);
    text += R"(","transaction_id":)";
  }
  if (item.transaction_id) {
    append_json_string(text, *item.transaction_id);
  } else {
    JsonWriter(text).uuid(minted);
  }
  text += R"(,"queueName":)";
  append_json_string(text, item.queue);
  text += R"(,"status":")";
  text += name_of(answer.status);
  if (answer.status == Status::error) {
    text += "\"}";
    return;
  }
  text += R"(","offset":)";
  JsonWriter(text).number(answer.offset);
  text += '}';
}

std::string render_push_counts(std::size_t count, const broker::PushResponse& answer) {
  using Status = broker::PushItemResponse::Status;
  std::string text;
  JsonWriter out(text);
  out.open('{').name("count").number(count);
  for (const Status status : {Status::queued, Status::duplicate, Status::error}) {
    std::int64_t total = 0;
    for (const auto& batch : answer.batches)
      total += std::ranges::count(batch, status, &broker::PushItemResponse::status);
    out.name(name_of(status)).number(total);
  }
  out.close('}');
  return text;
}

// What a push keeps from the request until its answer.
struct PushJob {
  std::optional<Pending> pending;  // set once the body is accepted
  std::string body;                // the items' views point into it
  PushBody push;
  std::vector<broker::PushPlace> places;
};

machine::Command push_command(Context& context, PushJob& job, const std::string& tenant,
                              std::int64_t deadline) {
  const broker::PayloadEncryptor encryptor = context.encryptor_for(tenant);
  const broker::EncodeOptions mint = context.encode_options(encryptor);
  broker::EncodedPush prepared = broker::encode_push(job.push.items, mint);
  job.places = std::move(prepared.places);
  return {tenant, make_uuid_v7(mint.wall_us, mint.random), std::move(prepared.command), deadline};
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

std::string render_push(const PushBody& body, const std::vector<broker::PushPlace>& places,
                        const broker::PushResponse& answer) {
  if (body.counts_only) return render_push_counts(body.items.size(), answer);
  constexpr std::size_t kItemBytes = 256;
  std::string text;
  text.reserve(2 + kItemBytes * body.items.size());
  text += '[';
  for (std::size_t i = 0; i < body.items.size(); ++i) {
    const broker::PushPlace& place = places[i];
    render_item(text, body.items[i], i, place.id, answer.batches[place.batch][place.index]);
  }
  text += ']';
  return text;
}

void handle_push(const SharedContext& context, Inbound inbound) {
  auto job = std::make_shared<PushJob>();
  job->body = std::move(inbound.request.body);
  auto parsed = is_binary_push(job->body)
                    ? parse_binary_body(job->body, binary_limits(context->settings, *inbound.reply))
                    : parse_push(job->body);
  if (!parsed) return inbound.reply->send(request_error_response(parsed.error()));
  job->push = *std::move(parsed);
  report_ignored(*context, inbound.request, inbound.reply, job->push.ignored);
  if (job->push.items.empty()) return inbound.reply->send(json_response(201, render_push(job->push, {}, {})));
  if (auto refusal = check_push_names(job->push, inbound.tenant))
    return inbound.reply->send(request_error_response(*refusal));

  const std::int64_t deadline = context->deadline_us(context->settings.default_timeout_ms);
  job->pending.emplace(context->deadlines, std::move(inbound.reply));
  job->pending->set_deadline(deadline, [job] { job->pending->answer(timeout_response()); });
  const auto prepare = [context, job, tenant = inbound.tenant, deadline] {
    return push_command(*context, *job, tenant, deadline);
  };
  auto done = [context, job](broker::RequestResult<broker::PushResponse> answer) {
    if (!job->pending->claim()) return;
    job->pending->send(answer ? json_response(201, render_push(job->push, job->places, *answer))
                              : request_error_response(answer.error()));
  };
  submit_encrypting<broker::PushResponse>(
      context, prepare(),
      [&broker = context->broker](machine::Command command, auto then) {
        broker.writes().push(std::move(command), std::move(then));
      },
      prepare, std::move(done));
}

}  // namespace queen::api
