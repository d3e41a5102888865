// Shows stored messages with their state in the consumer groups, without consuming them.
#include "api/routes/browse.h"

#include "api/decoding.h"
#include "api/resources.h"
#include "api/routes/views.h"
#include "json/pointer.h"
#include "query/browse/message_search.h"
#include "query/resources.h"

namespace queen::api::browse_routes {
namespace {

std::string_view mode_name(const query::ModeView& mode) {
  if (mode.groups > 0) return mode.queue_mode ? "hybrid" : "bus";
  return mode.queue_mode ? "queue" : "none";
}

struct ConsumptionMode {
  const query::ModeView& mode;
  bool has_queue_mode = mode.queue_mode;
  std::uint64_t bus_groups_count = mode.groups;
  std::string_view type = mode_name(mode);
  static constexpr std::array kFields{field("type", "queue, bus (named groups), hybrid (both) or none.")};
};
BOOST_DESCRIBE_STRUCT(ConsumptionMode, (), (has_queue_mode, bus_groups_count, type))

MessageContent content_of(const query::MessageView& message) {
  return message.payload_available ? MessageContent::of(message.payload) : MessageContent{};
}

struct MessageIds {
  const query::MessageView& source;
  PageDecoder& decoder;
  std::optional<Uuid> id = source.id;
  std::optional<std::string_view> transaction_id =
      only_if<std::string_view>(id.has_value(), source.transaction_id);
  wire::ContentFields content = wire::ContentFields::of(content_of(source));
  DecodedFields decoding = decoder.decode(source.queue->name, content_of(source));
  static constexpr std::array kFields{field("content").flatten(), field("decoding").flatten(),
                                      field("id", "Both ids are null if the record is corrupt.")};
};
BOOST_DESCRIBE_STRUCT(MessageIds, (), (id, transaction_id, content, decoding))

struct BrowseQuery : PageQuery<200> {
  std::optional<std::string> queue, partition, namespace_, task;
  std::optional<query::MessageStatus> status;
  std::optional<InstantMs> from, to;
  static constexpr std::array kFields{field("queue", "Only messages of this queue."),
                                      field("partition", "Only messages of partitions of this name."),
                                      field("namespace_", "Only messages of queues with this label."),
                                      field("task", "Only messages of queues with this label."),
                                      field("status", "Only messages of this status."),
                                      field("from", "Inclusive. Defaults to one hour ago."),
                                      field("to", "Its whole minute is included. Defaults to now.")};
};
BOOST_DESCRIBE_STRUCT(BrowseQuery, (PageQuery<200>), (queue, partition, namespace_, task, status, from, to))

struct BusStatus {
  std::uint32_t consumed_by, total_groups;
};
BOOST_DESCRIBE_STRUCT(BusStatus, (), (consumed_by, total_groups))
struct PlaceInSegment {
  std::uint64_t seq, frame_idx;
};
BOOST_DESCRIBE_STRUCT(PlaceInSegment, (), (seq, frame_idx))
struct ListedMessage : MessageIds {
  std::optional<std::string> txn_hash =
      only_if(id.has_value(), hex_lower(xxh3_128(source.transaction_id).view()));
  JsonValue data = wire::raw(content_of(source).json()),
            payload = data;  // client versions differ in which they read
  std::optional<Uuid> trace_id = source.trace_id;
  std::optional<std::string_view> producer_sub = source.producer_sub;
  InstantMs created_at = source.created_at;
  std::uint64_t offset = source.offset;
  std::string_view queue = source.queue->name, partition = source.partition;
  Uuid partition_id = source.partition_id;
  query::MessageStatus status = source.status;
  std::optional<query::MessageStatus> queue_status = source.queue_status;
  BusStatus bus_status{source.consumed_by, source.groups};
  std::string queue_path = source.queue->name + "/" + source.partition;
  std::optional<std::string_view> namespace_ = source.queue->row.namespace_name,
                                  task = source.queue->row.task;
  std::int32_t queue_priority = source.queue->row.priority;
  bool payload_available = source.payload_available;
  std::optional<InstantMs> lease_expires_at = source.lease_expires_at;
  PlaceInSegment segment{source.append_base, offset - source.append_base};
  bool is_encrypted = source.encrypted;
};
BOOST_DESCRIBE_STRUCT(ListedMessage, (MessageIds),
                      (txn_hash, data, payload, trace_id, producer_sub, created_at, offset, queue, partition,
                       partition_id, status, queue_status, bus_status, queue_path, namespace_, task,
                       queue_priority, payload_available, lease_expires_at, segment, is_encrypted))
struct MessagePage {
  std::vector<ListedMessage> messages;
  std::size_t total;
  Pagination pagination;
  ConsumptionMode mode;
  static constexpr std::array kFields{field("total", "The messages of this page.")};
};
BOOST_DESCRIBE_STRUCT(MessagePage, (), (messages, total, pagination, mode))

Task<Reply<MessagePage>> list_messages(Request& request, Query<BrowseQuery> in) {
  if (in.offset > query::Resources::kBrowseOffsetMax)
    co_return bad_request(fmt::format("offset must be at most {}", query::Resources::kBrowseOffsetMax));
  const std::int64_t now_us = request.context->clock.wall_us();
  query::MessageQuery query{in.queue, in.partition, in.namespace_, in.task, in.status};
  query.from_us = in.from ? in.from->us : now_us - kHourUs;
  query.to_us = broker::minute_of(in.to ? in.to->us : now_us) + kMinuteUs;
  query.limit = in.limit;
  query.offset = in.offset;
  query.visible = visible_to(request);
  const auto read = [&](const query::Resume& resume) -> Task<Reply<MessagePage>> {
    const std::uint64_t allowance = request.settings().responses->allowance();
    query.payload_bytes_max = std::min(query.payload_bytes_max, allowance);
    query.id_bytes_max = std::min(query.id_bytes_max, allowance);
    const auto page = co_await request.broker().admin().resources().messages(request.tenant, query, resume);
    if (!page) co_return page.error();

    MessagePage out{.messages = {}, .total = 0, .pagination = {}, .mode = {page->mode}};
    PageDecoder decoder(request);
    for (const query::MessageView& message : page->messages) out.messages.push_back({{message, decoder}});
    out.pagination = in.paginate(request, out.messages, page->ended_early);
    out.total = out.messages.size();
    co_return out;
  };
  co_return co_await read_in_turn<MessagePage>(request, read);
}

constexpr std::size_t kPointerBytesMax = 256;

struct SearchParameters {
  std::optional<std::string> id, key, header, header_value, pointer, value, where, partition, cursor;
  std::optional<Instant> from, to;
  std::size_t limit = 100;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("id", "The transactionId, or the id of the message."),
      field("key", "The key of the message.").allow_empty(),
      field("header", "The name of a header. Case matters."),
      field("header_value", "The value of that header. Defaults to any.").allow_empty(),
      field("pointer", "A JSON pointer (RFC 6901) into the payload, or into `decoded`.")
          .allow_empty()
          .range(0, kPointerBytesMax),
      field("value",
            "What is there: a string without quotes, a number, true, false or null. Defaults to anything.")
          .allow_empty(),
      field("where", "Conditions as in the filter of a consumer group."),
      field("partition", "Only this partition."),
      field("cursor", "The `next` of the previous response."),
      field("from", "Inclusive. Defaults to the oldest message."),
      field("to", "Exclusive. Defaults to the start of the search."),
      field("limit", "The most messages in this response.").range(1, 1000)};
};
BOOST_DESCRIBE_STRUCT(SearchParameters, (),
                      (id, key, header, header_value, pointer, value, where, partition, cursor, from, to,
                       limit))

struct SearchResults {
  const query::SearchPage& page;
  std::vector<ListedMessage> messages{};
  std::optional<std::string> next{};
  Decimal progress = page.progress;
  std::uint64_t scanned = page.scanned, unreadable = page.unreadable;
  Omitted<std::uint64_t> undecoded{};
  static constexpr std::array kFields{
      field("next", "The `cursor` that continues the search on any node, or null at its end."),
      field("progress", "An estimate for the whole search, from 0 to 1."),
      field("scanned", "The messages that this request examined."),
      field("unreadable", "The messages that it skipped because they are damaged on this node."),
      field("undecoded",
            "The values that `pointer` could not be tried on, because decoding failed. Absent if 0.")};
};
BOOST_DESCRIBE_STRUCT(SearchResults, (), (messages, next, progress, scanned, unreadable, undecoded))

// `query` has the parsed forms of `in`, which are empty where parsing has failed. Errors: bad_request.
RequestResult<void> check_search(const SearchParameters& in, const query::SearchQuery& query) {
  if (in.header_value && !in.header) return bad_request("headerValue needs header");
  if (in.value && !in.pointer) return bad_request("value needs pointer");
  if (!in.id && !in.key && !in.header && !in.pointer && !in.where)
    return bad_request("give at least one of id, key, header, pointer and where");

  if (in.pointer && !query.pointer)
    return bad_request("pointer must be a JSON pointer such as /order/total, with ~0 for ~ and ~1 for /");
  if (in.cursor && !query.cursor) return bad_request("cursor must be the next of an earlier response");
  if (query.from_us > query.to_us) return bad_request("from must not be after to");
  return {};
}

Task<Reply<SearchResults>> search(Request& request, Query<SearchParameters> in) {
  query::SearchQuery query{.tenant = request.tenant,
                           .queue = request.param("queue"),
                           .partition = in.partition,
                           .from_us = in.from ? in.from->us : INT64_MIN,
                           .to_us = in.to ? in.to->us : INT64_MAX,
                           .id = in.id,
                           .key = in.key,
                           .header = in.header,
                           .header_value = in.header_value,
                           .pointer = in.pointer ? parse_json_pointer(*in.pointer) : std::nullopt,
                           .value = in.value,
                           .cursor = in.cursor ? query::SearchCursor::parse(*in.cursor) : std::nullopt,
                           .limit = in.limit};
  if (auto refusal = request.authorize(Action::read, Resource::messages(query.queue, query.partition)))
    co_return *refusal;
  if (const auto valid = check_search(in, query); !valid) co_return valid.error();
  if (in.where) {
    auto filter = query::Filter::parse(*in.where);
    if (!filter) co_return filter.error();
    query.filter = *std::move(filter);
  }

  std::uint64_t undecoded = 0;
  if (request.settings().decoder)
    query.decode = [&](BytesView value) {
      DecodedFields fields = request.settings().decoder->decode(request, query.queue, value);
      if (fields.decode_error) ++undecoded;
      return std::move(fields.decoded).value_or(DecodedJson()).text;
    };

  const auto read = [&](const query::Resume& resume) -> Task<Reply<SearchResults>> {
    undecoded = 0;
    query.payload_bytes_max = std::min(query.payload_bytes_max, request.settings().responses->allowance());
    const auto page = co_await request.broker().admin().resources().search(query, resume);
    if (!page) co_return page.error();

    SearchResults out{*page};
    out.undecoded = only_if(undecoded > 0, undecoded);
    PageDecoder decoder(request);
    for (const query::MessageView& message : page->messages) out.messages.push_back({{message, decoder}});
    if (page->next) out.next = page->next->text();
    co_return out;
  };
  co_return co_await read_in_turn<SearchResults>(request, read);
}

struct GroupProgress {
  const query::MessageDetail::Group& group;
  std::string_view name = group.name;
  std::int64_t committed = group.committed;
  bool consumed = group.consumed;
  std::optional<Instant> lease_expires_at = group.lease_expires_at;
};
BOOST_DESCRIBE_STRUCT(GroupProgress, (), (name, committed, consumed, lease_expires_at))
struct MessageDetail : MessageIds {
  const query::MessageDetail& detail;
  JsonValue data = wire::raw(content_of(source).json()), payload = data;
  std::optional<Uuid> trace_id = source.trace_id;
  std::optional<std::string_view> producer_sub = source.producer_sub;
  Instant created_at = source.created_at;
  Uuid partition_id = source.partition_id;
  std::string_view partition = source.partition, queue = source.queue->name;
  std::string queue_path = source.queue->name + "/" + source.partition;
  std::optional<std::string_view> namespace_ = source.queue->row.namespace_name,
                                  task = source.queue->row.task;
  query::MessageStatus status = source.status;
  std::optional<std::string_view> error_message = detail.error;
  std::uint32_t retry_count = detail.retry_count;
  bool is_encrypted = source.encrypted;
  QueueOptions queue_config{source.queue->row};
  ConsumptionMode mode{detail.mode};
  std::vector<GroupProgress> consumer_groups = views_of<GroupProgress>(detail.groups);
};
BOOST_DESCRIBE_STRUCT(MessageDetail, (MessageIds),
                      (data, payload, trace_id, producer_sub, created_at, partition_id, partition, queue,
                       queue_path, namespace_, task, status, error_message, retry_count, is_encrypted,
                       queue_config, mode, consumer_groups))

Task<Reply<MessageDetail>> get_message(Request& request) {
  const auto read = [&](const query::Resume& resume) -> Task<Reply<MessageDetail>> {
    if (auto refusal = authorize_partition(request, Action::read, request.param("partitionId")))
      co_return *refusal;
    const auto found = co_await request.broker().admin().resources().message(
        request.tenant, request.param("partitionId"), request.param("transactionId"), request.deadline_us(),
        resume);
    if (!found) co_return found.error();
    if (!*found) co_return not_found("Message not found");
    PageDecoder decoder(request);
    const MessageDetail out{{(*found)->message, decoder}, **found};
    co_return out;
  };
  co_return co_await read_in_turn<MessageDetail>(request, read);
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  return {
      route<list_messages>(get, "/api/v1/messages", kRead, kInVisibleQueues, bounded)
          .consistent()
          .describe("listMessages", "Browse messages",
                    "Returns the newest first. Payloads beyond 32 MiB per page are left out, and a page with "
                    "large ids or headers ends early."),
      route<search>(get, "/api/v1/resources/queues/:queue/search", kRead, kInInput, bounded)
          .consistent()
          .describe(
              "searchMessages", "Search a queue",
              "Finds the messages that meet all conditions, by partition and then oldest first. A request "
              "scans for about 50 ms and may find none: repeat it with `cursor` until `next` is null.")
          .responds(404, "No such queue or partition."),
      route<get_message>(get, "/api/v1/messages/:partitionId/:transactionId", kRead, kInInput, bounded)
          .consistent()
          .describe("getMessage", "Get a message",
                    "Returns the first message with this transaction id, and its state in every group.")
          .responds(404, "No such message."),
  };
}

}  // namespace queen::api::browse_routes
