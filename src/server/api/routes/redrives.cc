// Starts, lists and cancels redrives.
#include "api/routes/views.h"
#include "query/browse/redrive_selection.h"
#include "query/state/state_reads.h"
#include "store/typed/lookups.h"

namespace queen::api::redrive_routes {
namespace {

using Start = machine::RedriveStartCommand;

const store::SharedStore& rows_of(const Request& request) {
  return request.broker().queries().state().rows();
}

std::vector<machine::RedriveOutcome> all_of_tenant(const Request& request) {
  return machine::redrives_of(rows_of(request).read(), request.tenant);
}

Resource resource_of(const machine::RedriveOutcome& redrive) {
  return Resource::queue(redrive.key.queue, redrive.row.filter.partition, redrive.row.filter.group);
}

// Whoever may start a redrive may also follow it.
bool is_allowed(const auth::Rights& rights, Action action, const machine::RedriveOutcome& redrive) {
  return rights.allows(action, resource_of(redrive)) || rights.allows(Action::manage, resource_of(redrive));
}

RequestResult<machine::RedriveOutcome> named_in_path(const Request& request, Action action) {
  const std::string& id = request.param("id");
  for (const machine::RedriveOutcome& one : all_of_tenant(request))
    if (one.key.id == Uuid::parse(id) && is_allowed(request.rights(), action, one)) return one;
  const auto unknown = [&](Decision& decision) {
    decision.require_by_id(action, std::nullopt, "redrive", id);
  };
  if (auto refusal = request.authorize(unknown)) return *refusal;
  return RequestError{ErrorCode::not_found,
                      fmt::format("there is no redrive with this id; the last {} are kept", Start::kKeptMax)};
}

struct Redrive {
  const machine::RedriveOutcome& source;
  Uuid id = source.key.id;
  std::string_view queue = source.key.queue;
  store::RedriveState state = source.key.state;
  std::optional<std::string_view> consumer_group = source.row.filter.group,
                                  partition = source.row.filter.partition;
  std::optional<std::string_view> error = source.row.filter.error, signature = source.row.filter.signature;
  std::optional<InstantMs> from = source.row.filter.from_us, to = source.row.filter.to_us;
  std::uint64_t id_count = source.row.filter.ids.size();
  std::uint32_t rate = source.row.rate;
  std::uint64_t total = source.row.redriven + source.row.remaining;
  std::uint64_t redriven = source.row.redriven, skipped = source.row.skipped;
  Instant created_at = source.row.created_at, updated_at = source.row.updated_at;
  static constexpr std::array kFields{
      field("error", "The filter of that name, not a failure of the redrive."),
      field("id_count", "The number of `ids` in the filter."),
      field("total", "Dead letters to redrive. It falls if some are deleted meanwhile."),
      field("redriven", "Those that have been returned to their groups."),
      field("skipped",
            "Further matches that stay dead letters, such as timers and those of deleted groups.")};
};
BOOST_DESCRIBE_STRUCT(Redrive, (),
                      (id, queue, state, consumer_group, partition, error, signature, from, to, id_count,
                       rate, total, redriven, skipped, created_at, updated_at))

struct RedriveRequest {
  std::string queue;
  std::optional<std::string> consumer_group, partition, error, signature;
  std::optional<InstantMs> from, to;
  std::vector<Uuid> ids;
  std::uint32_t rate = 1'000;
  bool dry_run = false;
  static constexpr std::array kFields{
      field("queue", "The queue of the dead letters.").required().range(1, Start::kTextBytesMax),
      field("consumer_group", "Only this consumer group.").range(1, Start::kTextBytesMax),
      field("partition", "Only this partition.").range(1, Start::kTextBytesMax),
      field("error", "Only errors that contain this text.").range(1, Start::kTextBytesMax),
      field("signature", "Only errors with this text of `dlq-signatures`.").range(1, Start::kTextBytesMax),
      field("from", "Failed at or after this time."),
      field("to", "Failed at or before this time."),
      field("ids", "Only these dead letters.").range(1, Start::kIdsMax),
      field("rate", "Dead letters per second, at most.").range(1, Start::kRateMax),
      field("dry_run", "Only count the dead letters.")};
};
BOOST_DESCRIBE_STRUCT(RedriveRequest, (),
                      (queue, consumer_group, partition, error, signature, from, to, ids, rate, dry_run))

struct RedriveCount {
  std::uint64_t total, skipped;
};
BOOST_DESCRIBE_STRUCT(RedriveCount, (), (total, skipped))

store::RedriveFilter filter_of(const RedriveRequest& in) {
  store::RedriveFilter filter{in.consumer_group, in.partition, in.error, in.signature, {}, {}, in.ids};
  if (in.from) filter.from_us = in.from->us;
  if (in.to) filter.to_us = in.to->us + kMsUs - 1;  // includes that whole millisecond
  std::ranges::sort(filter.ids);
  return filter;
}

std::optional<RequestError> check_names(const Request& request, const RedriveRequest& in) {
  const auto view = rows_of(request).read();
  const auto missing = [](std::string_view what, const std::string& name) {
    return RequestError{ErrorCode::not_found, fmt::format("{} {} does not exist", what, name)};
  };
  const store::Queue* queue = view->find_queue(request.tenant, in.queue);
  if (queue == nullptr) return missing("queue", in.queue);
  if (in.partition && !view->find_partition(queue->id, *in.partition))
    return missing("partition", *in.partition);
  if (in.consumer_group && view->find_group(queue->id, *in.consumer_group) == nullptr)
    return missing("consumerGroup", *in.consumer_group);
  return std::nullopt;
}

Task<Reply<Redrive, RedriveCount>> start_redrive(Request& request, Body<RedriveRequest> in) {
  if (in.from && in.to && in.from->us > in.to->us) co_return bad_request("from must not be after to");
  if (auto refusal =
          request.authorize(Action::manage, Resource::queue(in.queue, in.partition, in.consumer_group)))
    co_return *refusal;
  if (auto error = check_names(request, in)) co_return *std::move(error);
  store::RedriveFilter filter = filter_of(in);
  const auto found = query::select_for_redrive(rows_of(request), request.tenant, in.queue, filter, 0);
  if (in.dry_run) co_return RedriveCount{found.later, found.skipped};
  Start command{in.queue, request.new_id(), std::move(filter), in.rate, found.later, found.skipped};
  const auto outcome = co_await request.submit(std::move(command));
  if (!outcome) co_return outcome.error();
  co_return Redrive{*outcome};
}

struct RedrivesQuery {
  std::optional<std::string> queue;
  static constexpr std::array kFields{field("queue", "Only redrives of this queue.")};
};
BOOST_DESCRIBE_STRUCT(RedrivesQuery, (), (queue))

struct Redrives {
  std::vector<Redrive> redrives;
};
BOOST_DESCRIBE_STRUCT(Redrives, (), (redrives))

Reply<Redrives> list(Request& request, Query<RedrivesQuery> in) {
  auto all = all_of_tenant(request);
  std::erase_if(
      all, [&rights = request.rights()](const auto& one) { return !is_allowed(rights, Action::read, one); });
  if (in.queue) std::erase_if(all, [&in](const auto& one) { return one.key.queue != *in.queue; });
  return Redrives{views_of<Redrive>(all)};
}

Reply<Redrive> show(Request& request) {
  const auto found = named_in_path(request, Action::read);
  if (!found) return found.error();
  return Redrive{*found};
}

Task<Reply<Redrive>> cancel(Request& request) {
  const auto found = named_in_path(request, Action::manage);
  if (!found) co_return found.error();
  const auto outcome = co_await request.submit(machine::RedriveCancelCommand{found->key.id});
  if (!outcome) co_return outcome.error();
  co_return Redrive{*outcome};
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  return {
      route<start_redrive>(post, "/api/v1/redrives", kConfigure, kInInput, scan)
          .consistent()
          .unknown_names(UnknownName::reject)
          .describe(
              "startRedrive", "Redrive dead letters",
              "Starts a job that returns matching dead letters, oldest first and with their original ids, "
              "to the groups that failed them.")
          .example(R"({"queue":"orders","consumerGroup":"billing","rate":100})", {})
          .responds(404, "No such queue, partition or consumer group.")
          .responds(409, "Too many redrives are running."),
      route<list>(get, "/api/v1/redrives", kRead, kInResults, bounded)
          .consistent()
          .describe("listRedrives", "List redrives", "Returns the last 100, newest first."),
      route<show>(get, "/api/v1/redrives/:id", kRead, kInInput, bounded)
          .consistent()
          .describe("getRedrive", "Get a redrive", "Returns its filter, state and progress.")
          .responds(404, "No such redrive."),
      route<cancel>(post, "/api/v1/redrives/:id/cancel", kConfigure, kInInput, bounded)
          .consistent()
          .describe("cancelRedrive", "Cancel a redrive",
                    "Messages that it has redriven are still delivered. A finished redrive does not change.")
          .responds(404, "No such redrive."),
  };
}

}  // namespace queen::api::redrive_routes
