#include "kafka/share/share_call.h"

#include <fmt/format.h>

namespace queen::kafka {
namespace share_handlers {
namespace {

Reply<void> begin(const ShareCall& share, std::int32_t epoch) {
  constexpr std::size_t kMemberIdBytesMax = 255;
  if (const auto valid = check_group_id(share.group); !valid) return valid;
  if (share.member.empty() || share.member.size() > kMemberIdBytesMax)
    return Failure{Code::invalid_request, fmt::format("MemberId must have 1 to {} bytes", kMemberIdBytesMax)};

  Coordinator::Tenant& tenant = share.call.context.coordinator->tenant(share.call);
  const auto [at, is_new] =
      tenant.sessions.try_emplace({share.group, share.member, share.call.producer()},
                                  share.call.context.coordinator->memory_for(tenant, share.group));
  const Code code = at->second.begin(epoch, share.call.context.clock.mono_us());
  if (code == Code::none) return {};
  if (is_new) tenant.sessions.erase(at);
  return Failure{code};
}

std::int32_t lock_timeout_ms(const ShareCall& share) {
  return std::min(share.lease_seconds, INT32_MAX / 1000) * 1000;
}

auto acknowledgements_of(const ShareFetchRequest& request) {
  std::vector<share_acknowledge_request::AcknowledgeTopic> out;
  for (const auto& [topic, partitions] : request.topics) {
    out.push_back({topic});
    for (const auto& [number, batches] : partitions) {
      auto& copy = out.back().partitions.emplace_back();
      copy.partition_index = number;
      for (const auto& [first, last, types] : batches)
        copy.acknowledgement_batches.push_back({first, last, types});
    }
  }
  return out;
}

// A session has one partition of each topic. The limit is twice that many, because a request may also
// acknowledge records of the topics that it leaves.
Reply<void> check_size(const auto& request) {
  constexpr std::size_t kPartitionsMax = 2 * ShareSession::kTopicsMax;
  std::size_t count = 0;
  for (const auto& topic : request.topics) count += std::max<std::size_t>(topic.partitions.size(), 1);
  if (count <= kPartitionsMax) return {};
  return Failure{Code::invalid_request,
                 fmt::format("the request names {} partitions, and the limit is {}", count, kPartitionsMax)};
}

// Returns the response's list of partitions for `topic`, and adds the topic unless it is the last one there.
// The caller must visit the partitions topic by topic.
auto& partitions_of(const Call& call, auto& response, const Uuid& topic) {
  auto& topics = response.responses;
  const bool is_last = !topics.empty() && topics[topics.size() - 1].topic_id == topic;
  return (is_last ? topics[topics.size() - 1] : topics.add(call.memory, {topic})).partitions;
}

Task<Reply<ShareFetchResponse>> fetch(Call& call, const ShareFetchRequest& request) {
  if (const auto valid = check_size(request); !valid) co_return valid.error();
  const auto acknowledgements = acknowledgements_of(request);

  co_await resume_on(call.context.executor);
  ShareCall share{call, request.group_id.value_or(""), request.member_id.value_or("")};
  if (const auto begun = begin(share, request.share_session_epoch); !begun) co_return begun.error();
  if (const Code code = share.session()->update_topics(request); code != Code::none)
    co_return Failure{code, fmt::format("a share session may have {} topics", ShareSession::kTopicsMax)};

  co_await share.acknowledge(acknowledgements, request.share_session_epoch);
  if (!request.is_renew_ack && request.max_records > 0) co_await share.acquire(request);

  ShareFetchResponse out{.acquisition_lock_timeout_ms = lock_timeout_ms(share)};
  for (auto& [partition, result] : share.results)
    partitions_of(call, out, partition.topic).add(call.memory, std::move(result));
  co_return out;
}

Task<Reply<ShareAcknowledgeResponse>> acknowledge(Call& call, const ShareAcknowledgeRequest& request) {
  if (request.share_session_epoch == ShareSession::kOpenEpoch)
    co_return Failure{Code::invalid_share_session_epoch, "only ShareFetch opens a session"};
  if (const auto valid = check_size(request); !valid) co_return valid.error();

  co_await resume_on(call.context.executor);
  ShareCall share{call, request.group_id.value_or(""), request.member_id.value_or("")};
  if (const auto begun = begin(share, request.share_session_epoch); !begun) co_return begun.error();
  co_await share.acknowledge(request.topics, request.share_session_epoch);

  ShareAcknowledgeResponse out{.acquisition_lock_timeout_ms = lock_timeout_ms(share)};
  for (const auto& [partition, result] : share.results)
    partitions_of(call, out, partition.topic)
        .add(call.memory,
             {partition.number, result.acknowledge_error_code, result.acknowledge_error_message, {-1, -1}});
  co_return out;
}

}  // namespace
}  // namespace share_handlers

ShareSession* ShareCall::session() const {
  auto& sessions = call.context.coordinator->tenant(call).sessions;
  const auto found = sessions.find({group, member, call.producer()});
  return found != sessions.end() ? &found->second : nullptr;
}

share_fetch_response::PartitionData& ShareCall::result(TopicPartition partition) {
  auto& out = results[partition];
  out.partition_index = partition.number;
  out.current_leader = {-1, -1};
  return out;
}

std::vector<Api> share_apis() {
  return {serve<share_handlers::fetch>(kConsume, Target::any_node,
                                       {.group = Action::consume, .topic = Action::consume}),
          serve<share_handlers::acknowledge>(kConsume, Target::any_node,
                                             {.group = Action::consume, .topic = Action::consume})};
}

}  // namespace queen::kafka
