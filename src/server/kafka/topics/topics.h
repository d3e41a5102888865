// The administration of topics.
#pragma once

#include <map>

#include "kafka/call.h"
#include "query/state/topic_reads.h"

namespace queen::kafka {

// Requires `create` on the cluster or on the topic.
Reply<void> require_creation(const Call& call, std::string_view name);

// Creates a topic with the default number of partitions, unless it exists. Applies the tenant's plan.
Task<Reply<void>> create_default_topic(Call& call, std::string name);

// Applies the tenant's plan to all commands, then runs them in order. One that is already a failure stays so.
using TopicChange = Reply<machine::TopicCommand>;
Task<void> change_topics(Call& call, std::vector<TopicChange>& changes);
// What to charge for a TopicChange, with its command or its error message.
inline constexpr std::size_t kTopicChangeBytes = sizeof(TopicChange) + 256;

// Returns all topics of the tenant, and charges them. Ends on the parsers.
Task<std::vector<machine::Topic>> all_topics(Call& call);

// Every voter stores every topic.
std::int16_t replication_factor(const Call& call);

// Returns all configs that a topic can have, with their values.
std::vector<describe_configs_response::DescribeConfigsResourceResult> describe_topic_configs(
    const Call& call, const machine::Topic& topic);

// As in Kafka, fails all results for a resource that the request names more than once. `key_of(result)` may
// borrow from the result.
template <class Result, class KeyOf>
Task<Reply<void>> reject_repeated(Call& call, ResponseArray<Result>& results, KeyOf key_of) {
  const Reply<void> repeated = Failure{Code::invalid_request, "the request names it more than once"};
  std::map<std::invoke_result_t<KeyOf, Result&>, Result*> seen;
  Turns turns(call);
  for (Result& result : results) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn;
    Result& first = *seen.try_emplace(key_of(result), &result).first->second;
    if (&first == &result) continue;
    if (first.error_code != Code::invalid_request) call.report_result(first, repeated);
    call.report_result(result, repeated);
  }
  co_return Reply<void>();
}

}  // namespace queen::kafka
