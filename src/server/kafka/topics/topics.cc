// CreateTopics, CreatePartitions, DeleteTopics and DeleteRecords. Any node serves them.
#include "kafka/topics/topics.h"

#include <fmt/format.h>

#include <charconv>
#include <deque>
#include <set>

#include "broker/cluster_service.h"
#include "machine/model/queue_labels.h"

namespace queen::kafka {
namespace {

using machine::TopicCommand;

Failure manual_assignment() {
  return {Code::invalid_replica_assignment,
          "every node stores every partition; leave out the replica assignment"};
}

// Returns 0 unless the command sets the config to a number, which may have spaces around it.
std::int64_t number_set_by(const TopicCommand& command, std::string_view name) {
  std::int64_t number = 0;
  for (const auto& [key, value] : command.configs)
    if (const std::size_t digit = value ? value->find_first_of("-0123456789") : name.npos;
        key == name && digit != name.npos)
      std::from_chars(value->data() + digit, value->data() + value->size(), number);
  return number;
}

Reply<void> check_topic_changes(Call& call, const std::vector<TopicChange>& changes) {
  request::RequestSummary summary;
  std::deque<std::string> numbers;
  for (const TopicChange& change : changes) {
    if (!change) continue;
    summary.destinations.push_back({change->topic, {}});
    summary.retention_seconds =
        std::max(summary.retention_seconds, number_set_by(*change, machine::kRetentionConfig) / 1000);
    const std::int32_t count = change->partitions.value_or(0);
    if (count <= 0 || count > machine::kTopicPartitionsMax) continue;
    if (std::ssize(numbers) + count > machine::kTopicPartitionsMax)
      return Failure{Code::policy_violation, fmt::format("the request has more than {} partitions; split it",
                                                         machine::kTopicPartitionsMax)};
    summary.needs_storage = true;
    for (std::int32_t number = 0; number < count; ++number)
      summary.destinations.push_back({change->topic, numbers.emplace_back(std::to_string(number))});
  }
  return call.check_policy(summary);
}

Reply<void> require_priority(const Call& call, const TopicCommand& command) {
  const auto task = machine::task_affected_by_priority(call.state().rows().read(), call.tenant, command.topic,
                                                       number_set_by(command, "queen.priority"));
  return task ? call.require(Action::manage, Resource::task_label(*task)) : Reply<void>();
}

// Returns the outcome's offset.
template <class Command>
Task<Reply<std::int64_t>> submit_for_topic(Call& call, Command command) {
  if (call.client.closed.stop_requested())
    co_return Failure{Code::request_timed_out, "the connection is closing"};
  auto outcome = co_await call.submit(std::move(command));
  if (!outcome) co_return outcome.error();
  if (!outcome->ok()) co_return Failure{static_cast<Code>(outcome->code), std::move(outcome->error)};
  co_return outcome->offset;
}

TopicChange creation_of(const Call& call, const create_topics_request::CreatableTopic& topic,
                        bool validate_only) {
  if (const auto allowed = require_creation(call, topic.name); !allowed) return allowed.error();
  // Declaring an existing queue as a topic would change its options.
  if (!call.allows(Action::alter_configs, Resource::queue(topic.name)) && call.topics().find(topic.name))
    return Failure{Code::topic_already_exists, fmt::format("Topic '{}' already exists.", topic.name)};
  if (!topic.assignments.empty()) return manual_assignment();
  const std::int16_t asked = topic.replication_factor, voters = replication_factor(call);
  if (asked != -1 && (asked < 1 || asked > voters))
    return Failure{
        Code::invalid_replication_factor,
        fmt::format("the replication factor is {} and the number of voters is {}; use -1", asked, voters)};
  TopicCommand command{.topic = topic.name, .validate_only = validate_only};
  command.partitions =
      topic.num_partitions == -1 ? call.context.settings.default_partitions : topic.num_partitions;
  for (const auto& [name, value] : topic.configs) command.configs[name] = value;
  return command;
}

void describe_created(const Call& call, const TopicCommand& command,
                      create_topics_response::CreatableTopicResult& result) {
  const auto topic = call.topics().find(command.topic).value_or(machine::Topic{});
  result.topic_id = topic.id;
  result.num_partitions = command.partitions.value();
  result.replication_factor = replication_factor(call);
  auto configs = describe_topic_configs(call, topic);
  result.configs.emplace().reserve(call.memory, configs.size());
  for (auto& config : configs) {
    if (const auto given = command.configs.find(config.name); given != command.configs.end() && given->second)
      config.value = given->second;  // a topic that was only validated does not exist
    result.configs->add(call.memory, {config.name, config.value, config.read_only, config.config_source});
  }
}

// Makes the change that `change_of` returns for each topic of the request, and reports failures in `results`,
// which is blank. `result_bytes` are set aside for each change that may succeed.
template <class Request, class Result, class ChangeOf>
Task<Reply<std::vector<TopicChange>>> change_each(Call& call, const Request& request,
                                                  ResponseArray<Result>& results, std::size_t result_bytes,
                                                  ChangeOf change_of) {
  const auto name_of_result = [](const Result& result) { return std::string_view(result.name); };
  if (const auto checked = co_await reject_repeated(call, results, name_of_result); !checked)
    co_return checked.error();
  if (!call.memory.charge(results.size() * kTopicChangeBytes)) co_return call.check_memory().error();
  std::vector<TopicChange> changes;
  changes.reserve(results.size());
  std::size_t set_aside = 0;
  Turns turns(call);
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    changes.push_back(change_of(request.topics[i]));
    if (results[i].error_code != Code::none) changes.back() = Failure{results[i].error_code};
    if (changes.back()) set_aside += result_bytes;
  }
  if (!call.memory.charge(set_aside)) co_return call.check_memory().error();
  co_await change_topics(call, changes);
  for (std::size_t i = 0; i < results.size(); ++i) {
    std::ignore = co_await turns.next();
    if (results[i].error_code == Code::none) call.report_result(results[i], changes[i]);
  }
  call.memory.release(set_aside);
  co_return changes;
}

Task<Reply<CreateTopicsResponse>> create_topics(Call& call, const CreateTopicsRequest& request) {
  constexpr std::size_t kConfigBytes = 256;
  if (call.rights.restricted())
    if (const auto current = co_await call.catch_up(); !current) co_return current.error();
  auto response = call.blank_response(request);
  if (!response) co_return response;
  const auto change_of = [&](const auto& topic) { return creation_of(call, topic, request.validate_only); };
  const std::size_t result_bytes = machine::topic_config_rules().size() * kConfigBytes;
  const auto changes = co_await change_each(call, request, response->topics, result_bytes, change_of);
  if (!changes) co_return changes.error();
  Turns turns(call);
  for (std::size_t i = 0; i < changes->size(); ++i) {
    std::ignore = co_await turns.next();
    if (const TopicChange& change = (*changes)[i]) describe_created(call, *change, response->topics[i]);
  }
  co_return response;
}

Task<Reply<CreatePartitionsResponse>> create_partitions(Call& call, const CreatePartitionsRequest& request) {
  auto response = call.blank_response(request);
  if (!response) co_return response;
  const auto change_of = [&](const auto& topic) -> TopicChange {
    if (const auto allowed = call.require(Resource::queue(topic.name)); !allowed) return allowed.error();
    if (topic.assignments && !topic.assignments->empty()) return manual_assignment();
    return TopicCommand{topic.name, TopicCommand::Mode::alter, topic.count, {}, request.validate_only};
  };
  const auto changes = co_await change_each(call, request, response->results, 0, change_of);
  if (!changes) co_return changes.error();
  co_return response;
}

using DeletionResult = delete_topics_response::DeletableTopicResult;

// `result` has the name or the id. Returns it with both, or with an error.
DeletionResult find_deletable(Call& call, DeletionResult result) {
  auto topic = result.name ? call.topic(*result.name) : call.topic(result.topic_id);
  if (topic && !topic->is_internal()) return {topic->name, topic->id};
  if (topic) topic = Failure{Code::invalid_topic_exception, "an internal topic cannot be deleted"};
  // As in Kafka, whoever may describe a missing topic is told that it is missing.
  if (result.name && call.allows(Action::describe, any_part_of(*result.name)) &&
      !call.topics().find(*result.name))
    topic = Failure{Code::unknown_topic_or_partition, "the topic does not exist"};
  call.report_result(result, topic);
  return result;
}

Task<Reply<void>> delete_topic(Call& call, const DeletionResult& found) {
  const auto topic = call.topics().find(found.topic_id);
  if (!topic) co_return Failure{Code::unknown_topic_or_partition, "the topic has just been deleted"};
  call.report_resource(topic->name);
  const machine::QueueDeleteCommand command{topic->name, 0};
  const auto deleted = co_await call.submit(command);
  if (!deleted) co_return deleted.error();
  call.host.audit_change(topic->name);
  co_return Reply<void>();
}

Task<Reply<DeleteTopicsResponse>> delete_topics(Call& call, const DeleteTopicsRequest& request) {
  if (const auto current = co_await call.catch_up(); !current) co_return current.error();
  DeleteTopicsResponse response;
  Turns turns(call);
  for (const std::string& name : request.topic_names) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    response.responses.add(call.memory, find_deletable(call, {name}));
  }
  for (const auto& topic : request.topics) {
    if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
    response.responses.add(call.memory, find_deletable(call, {topic.name, topic.topic_id}));
  }
  const auto key_of = [](const DeletionResult& result) {
    return std::pair(result.name ? std::string_view(*result.name) : "", result.topic_id);
  };
  if (const auto checked = co_await reject_repeated(call, response.responses, key_of); !checked)
    co_return checked.error();
  for (DeletionResult& result : response.responses) {
    if (result.error_code != Code::none) continue;
    Reply<void> deleted = co_await turns.next();
    if (deleted) deleted = co_await delete_topic(call, result);
    call.report_result(result, deleted);
  }
  co_return response;
}

Task<Reply<DeleteRecordsResponse>> delete_records(Call& call, const DeleteRecordsRequest& request) {
  if (const auto current = co_await call.catch_up(); !current) co_return current.error();
  auto response = call.blank_response(request);
  if (!response) co_return response;
  std::set<std::pair<std::string_view, std::int32_t>> named;
  Turns turns(call);
  for (std::size_t t = 0; t < request.topics.size(); ++t) {
    const auto& topic = request.topics[t];
    std::ignore = co_await turns.next();  // submit_for_topic() fails for the same reasons
    const auto found = call.topic(topic.name);
    call.report_resource(topic.name);
    for (std::size_t p = 0; p < topic.partitions.size(); ++p) {
      std::ignore = co_await turns.next();
      const auto& partition = topic.partitions[p];
      Reply<std::int64_t> start = Failure{Code::invalid_request};
      if (const Code code = check_partition(found, partition.partition_index); code != Code::none) {
        start = Failure{code};
      } else if (named.emplace(topic.name, partition.partition_index).second) {
        const machine::DeleteRecordsCommand command{topic.name, partition.partition_index, partition.offset};
        start = co_await submit_for_topic(call, command);
      }
      if (start) call.host.audit_change(topic.name);
      auto& result = response->topics[t].partitions[p];
      result.low_watermark = start.value_or(-1);
      call.report_result(result, start);
    }
  }
  co_return response;
}

}  // namespace

Reply<void> require_creation(const Call& call, std::string_view name) {
  if (call.allows(Action::create, Resource::cluster())) return {};
  return call.require(Action::create, Resource::queue(name));
}

std::int16_t replication_factor(const Call& call) {
  broker::ClusterService* cluster = call.broker().cluster();
  return static_cast<std::int16_t>(cluster != nullptr ? cluster->replication().status().membership.voters()
                                                      : 1);
}

Task<std::vector<machine::Topic>> all_topics(Call& call) {
  Turns turns(call);
  turns.end_turn();
  std::ignore = co_await turns.next();
  std::vector<machine::Topic> topics = call.topics().all();
  call.memory.charge(topics.capacity() * sizeof(machine::Topic));
  for (const machine::Topic& topic : topics) call.memory.charge(topic.name.size());
  co_return topics;
}

Task<void> change_topics(Call& call, std::vector<TopicChange>& changes) {
  const Reply<void> allowed = check_topic_changes(call, changes);
  const int majority = replication_factor(call) / 2 + 1;
  Turns turns(call);
  for (TopicChange& change : changes) {
    if (!change) continue;
    std::ignore = co_await turns.next();  // submit_for_topic() fails for the same reasons
    call.report_resource(change->topic);
    if (!allowed) {
      change = allowed.error();
    } else if (const auto granted = require_priority(call, *change); !granted) {
      change = granted.error();
    } else if (change->configs.size() > machine::topic_config_rules().size()) {
      // The planner would refuse unknown configs too, but all other writes would wait while it went through
      // them.
      change = Failure{Code::invalid_config,
                       fmt::format("the request has {} configs for the topic, and only {} are supported",
                                   change->configs.size(), machine::topic_config_rules().size())};
    } else if (number_set_by(*change, "min.insync.replicas") > majority) {
      change = Failure{
          Code::invalid_config,
          fmt::format("min.insync.replicas cannot exceed {}, the majority that syncs every write", majority)};
    } else if (const auto changed = co_await submit_for_topic(call, *change); !changed) {
      change = changed.error();
    } else if (!change->validate_only) {
      call.host.audit_change(change->topic);
    }
  }
}

Task<Reply<void>> create_default_topic(Call& call, std::string name) {
  std::vector<TopicChange> changes;
  changes.emplace_back(
      TopicCommand{std::move(name), TopicCommand::Mode::create, call.context.settings.default_partitions});
  co_await change_topics(call, changes);
  if (changes[0]) co_return Reply<void>();
  if (changes[0].error().code != Code::topic_already_exists) co_return changes[0].error();
  co_return co_await call.catch_up();
}

std::vector<Api> topic_apis() {
  return {serve<create_topics>(kConfigure, Target::any_node, {.topic = Action::create}),
          serve<create_partitions>(kConfigure, Target::any_node, {.topic = Action::alter}),
          serve<delete_topics>(kAdminister, Target::any_node, {.topic = Action::delete_}),
          serve<delete_records>(kAdminister, Target::any_node, {.topic = Action::delete_})};
}

}  // namespace queen::kafka
