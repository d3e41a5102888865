// The administration of topics.
#pragma once

#include "broker/query/state/topic_reads.h"
#include "kafka/call.h"

namespace queen::kafka {

// Creates a topic with the default number of partitions, unless it exists. Applies the tenant's plan.
Task<Reply<void>> create_default_topic(Call& call, std::string name);

// Applies the tenant's plan to all commands, then runs them in order. One that is already a failure stays so.
using TopicChange = Reply<machine::TopicCommand>;
Task<void> change_topics(Call& call, std::vector<TopicChange>& changes);

// Every voter stores every topic.
std::int16_t replication_factor(const Call& call);

// Returns all configs that a topic can have, with their values.
std::vector<describe_configs_response::DescribeConfigsResourceResult> describe_topic_configs(
    const broker::Topic& topic);

// Adds a topic or group to what the audit log says was changed.
void report_resource(Call& call, std::string_view name);
// Copies a failure into the result of one resource.
void report_result(Call& call, auto& result, const auto& reply) {
  if (reply) return;
  call.report.error = result.error_code = reply.error().code;
  if constexpr (requires { result.error_message; }) result.error_message = reply.error().message;
}

}  // namespace queen::kafka
