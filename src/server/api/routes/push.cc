// Push. The hot path: one scan of the body, one copy of each payload into its partition's frames, and no heap
// allocation per message beyond growing vectors. Frames are encoded by broker::encode_push().
#include "api/routes/push.h"

#include "api/resources.h"
#include "base/message_content.h"
#include "request/topic_placement.h"
#include "wire/client_forms.h"

namespace queen::api {
namespace push_routes {
namespace {

struct PushRequest {
  std::vector<PushItem> items;
  static constexpr std::array kFields{field("items").required()};
};
BOOST_DESCRIBE_STRUCT(PushRequest, (), (items))

class PushParser {
 public:
  explicit PushParser(std::string_view body) : body_(body), scanner_(body) {}

  RequestResult<PushBody> run() {
    bool items_seen = false;
    scanner_.enter_object();
    for (JsonValue key; scanner_.next_field(key);) {
      if (name_of(key) != "items") {
        scanner_.value(scratch_);
        out_.ignored.add_unknown("body", key.unquoted(), wire::kFieldNames<PushRequest>);
        continue;
      }
      if (std::exchange(items_seen, true)) out_.ignored.reject_repeated("body", "items");
      read_items();
      if (error_) return *std::move(error_);
    }
    if (!scanner_.done()) {
      const auto json = request::body_value(body_);
      return json ? bad_body("the body must be an object whose items are an array of objects") : json.error();
    }
    if (!items_seen) return bad_body("items is missing");
    if (out_.ignored.error()) return *out_.ignored.error();
    return std::move(out_);
  }

 private:
  void read_items() {
    if (!scanner_.enter_array()) return;
    while (!error_ && scanner_.next_element()) read_item();
  }

  void read_item() {
    broker::PushItem item;
    queue_seen_ = payload_seen_ = partition_seen_ = transaction_id_seen_ = trace_id_seen_ = false;
    content_.reset();
    if (!scanner_.enter_object()) return;
    for (JsonValue key; !error_ && scanner_.next_field(key);) {
      if (scanner_.value(scratch_)) read_field(key, item);
    }
    if (error_ || !scanner_.ok()) return;
    if (!queue_seen_) return reject(bad_body("an item has no queue"));
    if (!payload_seen_ && (!content_ || content_->payload_base64.is_null()))
      return reject(bad_body("an item has no payload"));
    if (content_)
      if (const auto error = add_content(item, *content_, out_.arena))
        return reject(bad_request(fmt::format("items[{}].{}", out_.items.size(), error->error)));
    if (item.queue.empty()) return reject(bad_request("queue must not be empty"));
    if (item.partition.empty()) item.partition = request::kDefaultPartition;
    if (out_.items.size() == kListElementsMax) return reject(too_many_elements("body.items"));
    // The first item is stored in place. The guess for the others is 128 bytes each.
    if (out_.items.size() == 1) out_.items.reserve(std::min<std::size_t>(body_.size() / 128 + 2, 1024));
    out_.items.push_back(item);
  }

  void read_field(const JsonValue& key, broker::PushItem& item) {
    const std::string_view name = name_of(key);
    const auto see = [&](bool& seen) {
      if (std::exchange(seen, true)) out_.ignored.reject_repeated("body.items", name);
    };
    if (name == "payload") {
      see(payload_seen_);
      item.null_payload = scratch_.is_null();
      item.payload = item.null_payload ? std::string_view{} : scratch_.text;
    } else if (name == "queue") {
      see(queue_seen_);
      if (const auto text = text_of("queue")) item.queue = *text;
    } else if (name == "partition") {
      see(partition_seen_);
      item.partition = optional_text("partition").value_or(std::string_view{});
    } else if (name == "transactionId") {
      see(transaction_id_seen_);
      item.transaction_id = optional_text("transactionId");
      if (item.transaction_id && item.transaction_id->size() > request::kTransactionIdBytesMax)
        reject(bad_body("transactionId is longer than 65535 bytes"));
    } else if (name == "traceId") {
      see(trace_id_seen_);
      const std::string_view text = optional_text("traceId").value_or("");
      item.trace_id = wire::parse_trace_id(text);
      if (!item.trace_id && !text.empty()) reject(bad_body(wire::kBadTraceId));
    } else if (JsonValue* member = (content_ ? *content_ : content_.emplace()).find(name)) {
      if (!member->text.empty()) out_.ignored.reject_repeated("body.items", name);
      *member = scratch_;
    } else {
      out_.ignored.add_unknown("body.items", name, wire::kFieldNames<PushItem>);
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

  void reject(RequestError error) {
    if (!error_) error_ = std::move(error);
  }

  std::string_view body_;
  JsonScanner scanner_;
  JsonValue scratch_;
  std::string unescaped_name_;
  std::optional<wire::ContentInput> content_;  // of the current item; empty for a plain one
  PushBody out_;
  std::optional<RequestError> error_;
  bool queue_seen_ = false, payload_seen_ = false, partition_seen_ = false, transaction_id_seen_ = false,
       trace_id_seen_ = false;
};

std::string_view name_of(broker::PushItemResponse::Status status) {
  using Status = broker::PushItemResponse::Status;
  if (status == Status::queued) return "queued";
  return status == Status::duplicate ? "duplicate" : "error";
}

struct PushResult {
  std::uint64_t index;
  std::optional<Uuid> message_id;
  std::string_view transaction_id, queue_name, status;
  Omitted<std::uint64_t> offset;
  static constexpr bool kSnakeCase = true;
  static constexpr std::array kFields{
      field("message_id", "Of the original for a duplicate, or null if that is gone."),
      field("queue_name").named("queueName"), field("status", "queued, duplicate or error.")};
};
BOOST_DESCRIBE_STRUCT(PushResult, (), (index, message_id, transaction_id, queue_name, status, offset))

// Writes a PushResult. Runs once per message, so it appends a few large fragments instead of one field at a
// time.
[[gnu::flatten]] void render_item(std::string& text, const broker::PushItem& item, std::size_t position,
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

const broker::PushItemResponse& result_at(const broker::PushResponse& results,
                                          const broker::PushItemRef& place) {
  return results.batches[place.batch][place.index];
}

std::size_t count_with_status(const StoredItems& stored, broker::PushItemResponse::Status status) {
  const auto status_at = [&](const broker::PushItemRef& place) {
    return result_at(stored.results, place).status;
  };
  return static_cast<std::size_t>(std::ranges::count(stored.places, status, status_at));
}

struct PushCounts {
  std::size_t count, queued, duplicate, error;
};
BOOST_DESCRIBE_STRUCT(PushCounts, (), (count, queued, duplicate, error))

using PushReply = Reply<std::vector<PushResult>, PushCounts>;

// Looking for topics takes the store's lock, which a push to one partition does not otherwise need. Without
// keys, grants and a plan, the planner gives such a push the same partition.
void place_in_topics(const Request& request, PushBody& body) {
  const auto is_like_first = [&](const broker::PushItem& item) {
    const broker::PushItem& first = body.items[0];
    return item.queue == first.queue && item.partition == first.partition &&
           !MessageContent::of(item.payload).key;
  };
  if (!request.restricted() && request.policy() == nullptr && std::ranges::all_of(body.items, is_like_first))
    return;
  request::TopicPlacement(request.broker().queries().state().rows(), request.tenant)
      .place(body.items, body.arena);
}

// Payloads are encrypted here, so that plaintext never reaches a log or another node.
Task<RequestResult<broker::PushResponse>> encode_and_push(Request& request, const PushBody& body,
                                                          broker::PushPlaces& places) {
  const broker::PayloadEncryptor encryptor = request.context->encryptor_for(request.tenant);
  auto encoded =
      broker::encode_push(body.items, request.context->encode_options(encryptor, request.producer()));
  places = std::move(encoded.places);
  return request.wait(request.broker().writes().push(request.command(std::move(encoded.command))));
}

Task<PushReply> store(Request& request, PushBody body) {
  request.timeout_text = kWriteTimeout;
  broker::PushPlaces places;
  auto pushed = co_await encode_and_push(request, body, places);
  if (!pushed && pushed.error().code == ErrorCode::encryption_required && request.settings().cipher) {
    if (const auto activated = co_await request.activate_key(); !activated) co_return activated.error();
    pushed = co_await encode_and_push(request, body, places);
  }

  if (!pushed) co_return pushed.error();
  co_return render_push(request, {body.items, places, *pushed}, body.counts_only);
}

Task<PushReply> store_once_memory_is_free(Request& request, PushBody body) {
  if (const auto room = co_await request.wait_for_memory(); !room) co_return room.error();
  if (auto denial = request.check_content(body.items)) co_return *denial;
  co_return co_await store(request, std::move(body));
}

std::optional<RequestError> check_push(Request& request, PushBody& body) {
  request.report(body.ignored);
  place_in_topics(request, body);
  if (auto refusal = request.authorize([&](Decision& decision) { require(decision, request, body.items); }))
    return refusal;
  return check_push_names(body, request.tenant);
}

// Unlike other handlers it is no coroutine, so that a push which shares a command needs none of its own.
void push(const std::shared_ptr<Request>& shared) {
  Request& request = *shared;
  const auto finish = [&shared](RequestResult<http::Response> result) {
    binding::Finish{shared}(std::move(result));
  };
  if (auto error = request.check_memory()) return finish(*error);

  const std::string& text = request.http.body;
  auto body = is_binary_push(text) ? parse_binary_body(text, binary_limits(request)) : parse_push(text);
  if (!body) return finish(body.error());
  if (auto error = check_push(request, *body)) return finish(*error);
  if (body->items.empty()) return finish(render_push(request, {{}, {}, {}}, body->counts_only));

  request.size.elements = body->items.size();
  if (!request.reserve())
    return start(store_once_memory_is_free(request, *std::move(body)), binding::Finish{shared});
  if (auto denial = request.check_content(body->items)) return finish(*std::move(denial));

  if (is_mergeable(request, *body)) return store_merged(shared, *std::move(body));
  store_alone(shared, *std::move(body));
}

}  // namespace

void store_alone(std::shared_ptr<Request> request, PushBody body) {
  Task<PushReply> storing = store(*request, std::move(body));
  start(std::move(storing), binding::Finish{std::move(request)});
}

http::Response render_push(Request& request, const StoredItems& stored, bool counts_only) {
  using enum broker::PushItemResponse::Status;
  const std::size_t count = stored.items.size(), added = count_with_status(stored, queued);
  if (counts_only)
    return json_response(
        201, PushCounts{count, added, count_with_status(stored, duplicate), count_with_status(stored, error)},
        added);

  constexpr std::size_t kItemBytes = 256;
  std::string text = request.responder.take_buffer();
  text.reserve(2 + kItemBytes * count + request.size.result_bytes);
  text += '[';
  for (std::size_t i = 0; i < count; ++i)
    render_item(text, stored.items[i], i, stored.places[i].id, result_at(stored.results, stored.places[i]));
  text += ']';
  return text_response(201, std::move(text), added);
}

std::vector<Route> routes() {
  constexpr Permission kProduce{Access::write_only, Scope::produce, Operation::push};
  Route only{Method::post, "/api/v1/push", kProduce.growing(), kInInput, Cost::bounded};
  only.handler = push;
  binding::declare(only, static_cast<PushReply*>(nullptr));
  return {
      only.describe("push", "Store messages",
                    "Appends each item to its partition and responds once it is durable. It is atomic for "
                    "each partition. Returns one result for each item, in order, or the totals.")
          .body<PushRequest>()
          .body_checks(BodyChecks::none)
          .only_messages()
          .binary("application/x-queen-push", {})
          .status(201)
          .example(R"({"items":[{"queue":"orders","partition":"ada","transactionId":"o-1","payload":42}]})",
                   R"([{"index":0,"message_id":"019b6a52-3c00-7000-8000-5f1d2c3b4a59",)"
                   R"("transaction_id":"o-1","queueName":"orders","status":"queued","offset":0}])")};
}

}  // namespace push_routes

RequestResult<PushBody> parse_push(std::string_view body) {
  if (body.size() > kPushBodyBytesMax) return bad_body("the body is larger than 1 GiB");
  if (auto error = request::check_is_text(body)) return *std::move(error);
  return push_routes::PushParser(body).run();
}

std::optional<RequestError> add_content(broker::PushItem& item, const wire::ContentInput& content,
                                        StringArena& arena) {
  if (content.empty()) return std::nullopt;
  auto payload = content.encode(item.payload);
  if (!payload) return payload.error();
  item.payload = arena.emplace_front(*std::move(payload));
  item.null_payload = item.payload.empty();
  return std::nullopt;
}

std::optional<RequestError> check_push_names(const PushBody& body, std::string_view tenant) {
  for (const broker::PushItem& item : body.items)
    if (!request::names_fit(tenant, item.queue, item.partition)) return request::name_too_long();
  return std::nullopt;
}

}  // namespace queen::api
