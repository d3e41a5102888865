// Operators who create queues and change their options. Every option of kQueueOptions is drawn: one that is
// missing from kOptionDraws does not compile.
#include "machine/model/queue_options.h"
#include "sim/mixed/actors/steps.h"

namespace queen::sim {
namespace actor {
namespace {

using Numbers = decltype(machine::ConfigureCommand::integers);

Task<void> change_numbers(Turn turn, Numbers numbers) {
  machine::ConfigureCommand body;
  body.integers = std::move(numbers);
  return change_options(turn, std::move(body));
}

void add_rate(Numbers& numbers, const std::string& option, const store::RateLimit& limit) {
  numbers[option + ".messages"] = limit.messages;
  numbers[option + ".seconds"] = limit.period_ms;
  numbers[option + ".burst"] = limit.burst;
}

// Any option

// How one option gets a value that has an effect within a history of a few seconds.
struct OptionDraw {
  std::string_view name;
  void (*draw)(Rng& rng, const std::string& name, machine::ConfigureCommand& body);
};

template <std::int64_t... kValues>
void one_of(Rng& rng, const std::string& name, machine::ConfigureCommand& body) {
  body.integers[name] = rng.pick({kValues...});
}

// Most intervals between messages are no whole number of µs.
void any_rate(Rng& rng, const std::string& name, machine::ConfigureCommand& body) {
  add_rate(body.integers, name, {rng.pick({3, 7, 30}), rng.pick({100, 700, 1000}), rng.pick({1, 2, 5})});
}

void any_label(Rng& rng, const std::string& name, machine::ConfigureCommand& body) {
  body.texts[name] = rng.pick({kNamespace, "other"});
}

void any_sink_hold(Rng& rng, const std::string& name, machine::ConfigureCommand& body) {
  body.texts[name] = rng.pick({kMixedSink, kMixedSink, ""});
}

void any_exhaustion(Rng& rng, const std::string& name, machine::ConfigureCommand& body) {
  body.texts[name] = rng.pick({"hold", "advance"});
}

constexpr OptionDraw kOptionDraws[] = {
    {"priority", one_of<-1, 0, 1, 5>},
    {"leaseTime", one_of<1, 2>},
    {"retryLimit", one_of<0, 1, 2>},
    {"retryDelay", one_of<0, 50, 300>},
    {"maxDeliveries", one_of<0, 1, 2>},
    {"maxSize", one_of<0, 3, 6, 16, 20>},
    {"maxQueueSize", one_of<0, 16>},
    {"ttl", one_of<1>},
    {"deadLetterQueue", one_of<0, 0, 1>},
    {"dlqAfterMaxRetries", one_of<0, 0, 1>},
    {"delayedProcessing", one_of<0, 1>},
    {"windowBuffer", one_of<0, 1>},
    {"windowBufferMaxSeconds", one_of<0, 2>},
    {"retentionSeconds", one_of<0, 1, 2>},
    {"completedRetentionSeconds", one_of<0, 1>},
    {"retentionEnabled", one_of<0, 1, 1>},
    {"encryptionEnabled", one_of<0, 1>},
    {"maxWaitTimeSeconds", one_of<0, 1, 2>},
    {"minPopWaitTime", one_of<0, 100>},
    {"dedupWindowSeconds", one_of<0, 1, 3600>},
    {"retentionSinkHold", any_sink_hold},
    {"retentionSinkHoldMaxSeconds", one_of<60>},
    {"retryMultiplier", one_of<1000, 1500, 3000>},
    {"retryDelayMax", one_of<0, 100>},
    {"retryJitter", one_of<0, 500, 1000>},
    {"readBeyondRetention", one_of<0, 1>},
    {"retentionMessages", one_of<0, 1, 3>},
    {"retentionBytes", one_of<0, 1, 1'500>},
    {"maxConcurrency", one_of<0, 1, 2>},
    {"rateLimit", any_rate},
    {"partitionRateLimit", any_rate},
    {"onExhausted", any_exhaustion},
    {"deadLetterRetentionSeconds", one_of<0, 1>},
    {"maxDeadLetters", one_of<0, 1, 4>},
    {"namespace", any_label},
    {"task", any_label},
};

constexpr bool is_drawn(const machine::QueueOption& option) {
  return std::ranges::count(kOptionDraws, option.name, &OptionDraw::name) == 1;
}
static_assert(std::ranges::all_of(machine::kQueueOptions, is_drawn),
              "add the new queue option to kOptionDraws, and teach MixedModel what it may cause");

// Returns whether the node and its sinks can give the option its effect in the turn's queue.
bool applies_to(const Turn& turn, std::string_view option) {
  if (option == "encryptionEnabled") return turn.stage.harness.cipher != nullptr;
  if (option == "readBeyondRetention" || option == "retentionSinkHold") return turn.queue().mirrored;
  return true;
}

// The broker refuses some combinations.
Task<void> set_any_options(Turn turn) {
  machine::ConfigureCommand body;
  for (auto left = turn.rng().between(1, 5); left > 0; --left) {
    const OptionDraw& option = kOptionDraws[turn.rng().below(std::size(kOptionDraws))];
    if (applies_to(turn, option.name)) option.draw(turn.rng(), std::string(option.name), body);
  }
  return change_options(turn, std::move(body));
}

// Retention

Task<void> configure_retention(Turn turn, RetentionRules rules) {
  const bool history = rules.history && turn.queue().mirrored;
  const bool held = (rules.held || history) && turn.queue().mirrored;
  machine::ConfigureCommand body;
  body.integers = {{"retentionEnabled", 1},
                   {"retentionSeconds", rules.all_us / kSecondUs},
                   {"completedRetentionSeconds", rules.completed_us / kSecondUs},
                   {"readBeyondRetention", history},
                   {"retentionMessages", rules.messages},
                   {"retentionBytes", rules.bytes},
                   {"dedupWindowSeconds", turn.rng().chance(80) ? 1 : 3600}};
  body.texts["retentionSinkHold"] = held ? kMixedSink : "";
  return change_options(turn, std::move(body));
}

Task<void> set_retention(Turn turn) {
  Rng& rng = turn.rng();
  return configure_retention(turn,
                             {rng.pick({0, 1, 1}) * kSecondUs, rng.pick({0, 1}) * kSecondUs, rng.chance(40)});
}

Task<void> set_limit(Turn turn) {
  Rng& rng = turn.rng();
  RetentionRules rules{rng.pick({0, 0, 0, 1}) * kSecondUs, rng.pick({0, 0, 1}) * kSecondUs};
  rules.messages = rng.pick({0, 0, 1, 2, 5});
  if (rules.messages == 0 || rng.chance(30)) rules.bytes = rng.pick({1, 300, 1'500, 30'000});
  return configure_retention(turn, rules);
}

Task<void> set_cleanup(Turn turn, std::string policy, std::int64_t retention_ms) {
  if (turn.queue().kind != QueueKind::numbered) co_return;
  RetentionRules rules = turn.queue().retention;
  rules.all_us = policy == "compact" ? 0 : std::max<std::int64_t>(retention_ms, 0) * kMsUs;
  rules.compacts = policy != "delete";
  rules.lag_us = turn.rng().pick({0, 0, 300}) * kMsUs;
  rules.tombstone_us = turn.rng().pick({0, 400, 60'000}) * kMsUs;
  machine::TopicCommand body{turn.where.queue, machine::TopicCommand::Mode::alter};
  body.configs = {
      {"cleanup.policy", policy},       {"retention.ms", std::to_string(retention_ms)},
      {"retention.bytes", "-1"},        {"min.compaction.lag.ms", std::to_string(rules.lag_us / kMsUs)},
      {"max.compaction.lag.ms", "300"}, {"delete.retention.ms", std::to_string(rules.tombstone_us / kMsUs)}};
  const Request request{.kind = Request::Kind::configure, .where = {body.topic, ""}, .retention = rules};
  co_await order(turn, request, std::move(body));
}

Task<void> set_any_cleanup(Turn turn) {
  const char* policy = turn.rng().pick({"compact", "compact,delete", "compact,delete", "delete"});
  return set_cleanup(turn, policy, turn.rng().pick({-1, -1, 2000}));
}

Task<void> toggle_encryption(Turn turn) {
  if (turn.stage.harness.cipher == nullptr) co_return;
  machine::ConfigureCommand body;
  body.integers = {{"encryptionEnabled", !turn.queue().options.encryption_enabled}};
  body.ends_encryption = turn.queue().options.encryption_enabled && turn.rng().chance(70);
  co_await change_options(turn, std::move(body));
}

// Limits

// Each of the three is set, turned off, reset or left alone, for the queue or for the turn's group.
Task<void> set_pace(Turn turn) {
  Rng& rng = turn.rng();
  machine::ConfigureCommand body;
  if (rng.chance(40)) body.group = turn.group;
  const std::optional<std::int64_t> off = rng.chance(50) ? std::optional<std::int64_t>(0) : std::nullopt;
  if (rng.chance(50)) body.integers["maxConcurrency"] = rng.chance(85) ? rng.pick({1, 1, 2}) : off;
  for (const std::string option : {"rateLimit", "partitionRateLimit"}) {
    if (rng.chance(55))
      any_rate(rng, option, body);
    else if (rng.chance(30))
      body.integers[option + ".messages"] = off;
  }
  return change_options(turn, std::move(body));
}

Task<void> set_priority(Turn turn) {
  return change_numbers(turn, {{"priority", turn.rng().pick({-1, 0, 1, 5})}});
}

Task<void> set_max_size(Turn turn) {
  return change_numbers(turn, {{"maxSize", turn.rng().pick({0, 3, 6, 16, 20})}});
}

Task<void> set_dead_letter_bounds(Turn turn) {
  return change_numbers(turn, {{"maxDeadLetters", turn.rng().pick({0, 1, 4})},
                               {"deadLetterRetentionSeconds", turn.rng().pick({0, 0, 1})}});
}

// Without dead letters, only the hold keeps a failed message from being dropped.
Task<void> set_on_exhausted(Turn turn, bool hold) {
  const bool dead_letters = turn.rng().chance(50);
  machine::ConfigureCommand body;
  body.texts["onExhausted"] = hold ? "hold" : "advance";
  body.integers = {{"deadLetterQueue", dead_letters}, {"dlqAfterMaxRetries", dead_letters}};
  return change_options(turn, std::move(body));
}

constexpr Actor kConfigurers[] = {
    {"set-retention", 2, set_retention},
    {"set-limit", 2, set_limit},
    {"set-cleanup", 3, set_any_cleanup},
    {"compact", 0, [](Turn turn) { return set_cleanup(turn, "compact,delete", -1); }},
    {"keep-history", 2,
     [](Turn turn) { return configure_retention(turn, {.all_us = kSecondUs, .history = true}); }},
    {"hold-for-sink", 1,
     [](Turn turn) { return configure_retention(turn, {.all_us = kSecondUs, .held = true}); }},
    {"expire-log", 0, [](Turn turn) { return configure_retention(turn, {.all_us = kSecondUs}); }},
    {"expire-jobs", 0, [](Turn turn) { return change_numbers(turn, {{"maxWaitTimeSeconds", 1}}); }},
    {"keep-three", 0, [](Turn turn) { return configure_retention(turn, {.messages = 3}); }},
    {"keep-all", 0, [](Turn turn) { return configure_retention(turn, {}); }},
    {"encrypt", 2, toggle_encryption},
    {"set-options", 4, set_any_options, Theme::limits},
    {"set-pace", 3, set_pace, Theme::limits},
    {"set-priority", 1, set_priority, Theme::limits},
    {"set-max-size", 2, set_max_size, Theme::limits},
    {"bound-dead-letters", 1, set_dead_letter_bounds, Theme::limits},
    {"set-on-exhausted", 1, [](Turn turn) { return set_on_exhausted(turn, turn.rng().chance(60)); },
     Theme::limits},
    {"hold", 0, [](Turn turn) { return set_on_exhausted(turn, true); }, Theme::limits},
};

}  // namespace

std::span<const Actor> configurers() {
  return kConfigurers;
}

// The model learns the rules that the change gives, in case it is undone before a state shows them.
Task<void> change_options(Turn turn, machine::ConfigureCommand body) {
  body.queue = turn.where.queue;
  body.queue_uuid = turn.client.uuid();
  Trace& trace = turn.client.trace();
  for (const auto& [name, value] : body.integers)
    trace.note("client", "sets {} of {} {} to {}", name, body.queue, body.group, value.value_or(-1));
  for (const auto& [name, value] : body.texts)
    trace.note("client", "sets {} of {} to {}", name, body.queue, value.value_or("null"));

  store::QueueRow changed = turn.queue().options;
  if (const auto invalid = machine::set_options(changed, body))
    trace.violate("queues can be configured", "{}: {}", body.queue, invalid->error);
  const Request request{.kind = Request::Kind::configure,
                        .where = {body.queue, ""},
                        .retention = with_options(turn.queue().retention, changed)};
  if (body.ends_encryption) turn.stage.ended_encryption.insert(body.queue);
  const bool was_encrypted = turn.queue().options.encryption_enabled;
  const auto result = co_await order(turn, request, std::move(body));

  const bool lost_encryption =
      was_encrypted && result && result->ok() && !result->outcome.row.encryption_enabled;
  if (lost_encryption && !turn.stage.ended_encryption.contains(turn.where.queue))
    trace.violate("only endEncryption ends encryption", "{} is no longer encrypted", turn.where.queue);
}

}  // namespace actor

Task<void> create_queue(Turn turn, QueueKind kind) {
  if (kind != QueueKind::native) co_await actor::create_topic(turn, kind);

  machine::ConfigureCommand body;
  body.queue = turn.where.queue;
  body.queue_uuid = turn.client.uuid();
  body.integers = {{"retryLimit", turn.rng().pick({0, 1})},
                   {"retryDelay", 50},
                   {"encryptionEnabled", turn.stage.harness.cipher != nullptr && turn.rng().chance(50)}};
  if (turn.stage.plan.has(Theme::limits)) body.texts["namespace"] = actor::kNamespace;
  co_await configure(turn.client, std::move(body));
}

// A Kafka consumer group has no limits, and neither has a queue that does not exist.
Task<void> raise_rates(Turn turn) {
  for (const char* group : kGroups) {
    machine::ConfigureCommand body;
    body.queue = turn.where.queue;
    body.group = group;
    for (const char* option : {"rateLimit", "partitionRateLimit"})
      actor::add_rate(body.integers, option, {700, 1000, 30});

    for (;;) {
      const auto result = co_await submit<machine::ConfigureOutcome>(turn.client, body, actor::kTimeoutUs);
      const ErrorCode code = result ? result->code : ErrorCode::timeout;
      if (code == ErrorCode::none || code == ErrorCode::conflict || code == ErrorCode::not_found) break;
      co_await turn.client.sleep(actor::kPollUs);
    }
  }
}

}  // namespace queen::sim
