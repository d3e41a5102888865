#include "api/admin/throughput.h"

#include "api/admin/analytics.h"
#include "api/cluster/cluster.h"
#include "api/cluster/gather.h"
#include "api/common/page.h"
#include "base/bytes.h"

namespace queen::api {
namespace {

struct ThroughputField {
  std::string_view name;
  broker::Op op;
};
// The order is part of the message between nodes.
constexpr std::array kThroughputFields = {
    ThroughputField{"pushMessages", broker::Op::push_messages},
    ThroughputField{"popMessages", broker::Op::pop_messages},
    ThroughputField{"ackSuccess", broker::Op::ack_success},
    ThroughputField{"ackFailed", broker::Op::ack_failed},
};
constexpr std::size_t kBucketBytes = sizeof(std::uint64_t) * (1 + kThroughputFields.size());

using CountsByBucket = std::map<std::int64_t, broker::OpCounts>;

struct ThroughputQuery {
  std::int64_t from_us = 0, to_us = 0;
  std::string tenant, queue;  // an empty queue means all

  AnalyticsRange range() const {
    return {from_us, to_us, bucket_minutes(from_us, to_us, Span::whole_minutes)};
  }

  Bytes encode() const {
    Bytes bytes;
    append_le(bytes, from_us);
    append_le(bytes, to_us);
    append_sized32(bytes, tenant);
    append_sized32(bytes, queue);
    return bytes;
  }

  static std::optional<ThroughputQuery> decode(BytesView bytes) {
    ByteReader reader(bytes);
    ThroughputQuery query{reader.le<std::int64_t>(), reader.le<std::int64_t>(), std::string(reader.sized32()),
                          std::string(reader.sized32())};
    return reader.done() ? std::optional(std::move(query)) : std::nullopt;
  }
};

// Reads this node's history files, so it runs on an admin thread.
Bytes own_throughput(broker::Broker& broker, const ThroughputQuery& query) {
  auto rows = broker.admin().metrics().queue_rows(query.tenant, query.from_us, query.to_us);
  if (!query.queue.empty()) std::erase_if(rows, [&](const auto& row) { return row.queue != query.queue; });
  const AnalyticsRange range = query.range();
  CountsByBucket buckets;
  for (const auto& row : drop_stale_rows(std::move(rows), queue_creation_times(broker, query.tenant)))
    buckets[range.bucket_of(row.from_us)] += row.ops;
  Bytes bytes;
  for (const auto& [start_us, counts] : buckets) {
    append_le(bytes, start_us);
    for (const ThroughputField& field : kThroughputFields) append_le(bytes, counts[field.op]);
  }
  return bytes;
}

void add_throughput(BytesView bytes, CountsByBucket& buckets) {
  ByteReader reader(bytes);
  for (std::size_t i = 0; i < bytes.size() / kBucketBytes; ++i) {
    broker::OpCounts& counts = buckets[reader.le<std::int64_t>()];
    for (const ThroughputField& field : kThroughputFields) counts[field.op] += reader.le<std::uint64_t>();
  }
}

std::string render_throughput(const AnalyticsRange& range, const PeerResults& results) {
  CountsByBucket buckets;
  for (const auto& result : results)
    if (result) add_throughput(*result, buckets);
  std::string text;
  JsonWriter out(text);
  write_time_range(out.open('{'), range);
  out.name("bucketMinutes").number(range.bucket_minutes);
  out.name("complete").boolean(std::ranges::all_of(results, [](const auto& one) { return one.has_value(); }));
  out.name("series").open('[');
  for (const auto& [start_us, counts] : buckets) {
    out.open('{').name("bucket").instant_s(start_us);
    for (const ThroughputField& field : kThroughputFields) out.name(field.name).number(counts[field.op]);
    out.close('}');
  }
  out.close(']').close('}');
  return text;
}

}  // namespace

void serve_throughput(const SharedContext& context) {
  broker::ClusterService* cluster = context->broker.cluster();
  if (cluster == nullptr) return;
  cluster->serve(
      broker::PeerService::throughput,
      [weak = std::weak_ptr(context)](NodeId, BytesView request, UniqueFunction<void(Bytes)> respond) {
        const auto held = weak.lock();
        auto query = ThroughputQuery::decode(request);
        if (!held || !query) return respond({});
        held->broker.admin().post(
            [&broker = held->broker, query = *std::move(query), respond = std::move(respond)]() mutable {
              respond(own_throughput(broker, query));
            });
      });
}

void handle_throughput(const SharedContext& context, Inbound inbound) {
  const Query parameters = query_of(inbound.request);
  const auto range = parse_analytics_range(parameters, context->clock.wall_us());
  if (!range) return inbound.reply->send(analytics_error("from and to must be timestamps"));
  ThroughputQuery query{range->from_us, range->to_us, std::move(inbound.tenant),
                        parameters.text("queue").value_or("")};
  context->broker.admin().post(
      [context, query = std::move(query), reply = std::move(inbound.reply)]() mutable {
        gather(*context, status_with_self(*context),
               {broker::PeerService::throughput, query.encode(), own_throughput(context->broker, query)},
               [range = query.range(), reply = std::move(reply)](const PeerResults& results) {
                 reply->send(json_response(200, render_throughput(range, results)));
               });
      });
}

}  // namespace queen::api
