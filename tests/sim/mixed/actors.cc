#include "sim/mixed/actors.h"

#include "base/varint.h"
#include "broker/backup/snapshot_source.h"
#include "kafka/protocol/record_batch.h"
#include "kafka/share/share_session.h"
#include "replica/raft/snapshot/file_tree.h"
#include "replica/raft/snapshot/snapshot_format.h"
#include "sim/workloads/history_reader.h"
#include "sim/workloads/kafka_client.h"
#include "sink/runtime/calls.h"

namespace queen::sim {
namespace {

using machine::AckStatus;
using Ids = std::vector<std::string>;
using RecordKind = MixedModel::Record::Kind;
using Request = MixedModel::Request;

constexpr const char* kMixedNamespace = "shop";  // of all queues, if the plan has limits
constexpr std::int64_t kActorTimeoutUs = kSecondUs, kActorPollUs = 100 * kMsUs;

// Submits a command that can do what `request` says.
template <class Body>
Task<std::optional<CallResult<typename Body::Outcome>>> order(Turn turn, Request request, Body body) {
  const std::size_t number = turn.model().began(std::move(request));
  auto result = co_await submit<typename Body::Outcome>(turn.client, std::move(body), kActorTimeoutUs);
  if (result) turn.model().ended(number);
  turn.client.trace().note("client", "{} got {}", turn.client.endpoint(),
                           result ? name_of(result->code) : "nothing");
  co_return result;
}

// Waits until `done`, but not for long: other scripts may have made that impossible.
Task<void> await_state(Turn turn, std::function<bool()> done) {
  for (int polls = 0; polls < 30 && !done(); ++polls) co_await turn.client.sleep(kActorPollUs);
}

// Producers

// Sizes differ by three orders of magnitude, within an append and between appends.
Ids new_records(const Turn& turn, RecordKind kind, std::int64_t count) {
  const std::uint64_t large_pct = turn.rng().pick<std::uint64_t>({0, 0, 0, 10, count < 4 ? 100U : 10U});
  Ids ids;
  while (std::ssize(ids) < count) {
    const std::size_t padding_max = turn.rng().chance(large_pct) ? turn.rng().pick({2'000U, 40'000U}) : 20;
    ids.push_back(turn.model().sending(turn.where, kind, turn.rng().below(padding_max)));
  }
  return ids;
}

std::int64_t draw_count(Rng& rng) {
  return rng.pick({1, 2, 3, 6, 16});
}

const crypto::PayloadCipher* cipher_for(const Turn& turn) {
  return turn.queue().encrypted ? turn.stage.harness.cipher : nullptr;
}

// `outcome` is null if the push was refused.
void record_push(const Turn& turn, const Ids& ids, const machine::PushOutcome* outcome) {
  for (std::size_t i = 0; i < ids.size(); ++i) {
    if (outcome != nullptr)
      turn.model().stored(ids[i], static_cast<std::int64_t>(outcome->batches.at(0).items.at(i).offset));
    else
      turn.model().refused(ids[i]);
  }
}

Task<void> push(Turn turn) {
  const Ids ids = new_records(turn, RecordKind::message, draw_count(turn.rng()));
  machine::PushCommand body;
  body.batches.push_back(batch_of(turn.client, turn.where, ids, cipher_for(turn)));
  const auto result = co_await submit<machine::PushOutcome>(turn.client, std::move(body), kActorTimeoutUs);
  if (result && result->code == ErrorCode::queue_full) turn.count(MixedEvent::push_refused);
  if (result) record_push(turn, ids, result->ok() ? &result->outcome : nullptr);
}

Task<void> schedule_timer(Turn turn) {
  const std::string id = new_records(turn, RecordKind::timer, 1).front();
  machine::TimersCommand body;
  machine::TimerOp& timer = body.ops.emplace_back();
  timer.queue = turn.where.queue;
  timer.partition = turn.where.partition;
  timer.key = timer.transaction_id = id;
  timer.delay_us = turn.rng().between(0, 2 * kSecondUs);
  timer.encrypted = cipher_for(turn) != nullptr;
  timer.payload = maybe_encrypt(turn.client, payload_of(id), cipher_for(turn));
  timer.message_id = turn.client.uuid();
  const auto result = co_await submit<machine::TimersOutcome>(turn.client, std::move(body), kActorTimeoutUs);
  if (result && result->ok()) turn.model().stored(id);
  if (result && !result->ok()) turn.model().refused(id);
}

Task<void> record_trace(Turn turn) {
  if (!turn.partition().pid) co_return;
  const std::string id = new_records(turn, RecordKind::trace, 1).front();
  machine::TraceCommand body{turn.partition().pid, id, {}};
  body.row.id = body.row.trace_id = turn.client.uuid();
  body.row.event_type = "step";
  body.row.data = payload_of(id);
  const auto result = co_await submit<machine::TraceOutcome>(turn.client, std::move(body), kActorTimeoutUs);
  if (result && result->ok() && result->outcome.stored) turn.model().accepted(id);
}

// Kafka clients

std::int32_t kafka_partition(const Turn& turn) {
  return turn.keyed() ? 0 : std::stoi(turn.where.partition);
}

// Returns whether there is no error. Any but `allowed` is a violation.
bool kafka_succeeded(const Turn& turn, kafka::Code code, kafka::Code allowed = kafka::Code::none) {
  const bool fenced_itself =
      code == kafka::Code::producer_fenced && turn.stage.unanswered_inits.contains(turn.client.endpoint());
  if (code != kafka::Code::none && code != allowed && !fenced_itself)
    turn.client.trace().violate("Kafka clients survive faults", "client {} got error {}",
                                turn.client.endpoint(), static_cast<int>(code));
  return code == kafka::Code::none;
}

Bytes produce_frame(const Turn& turn, const Ids& ids, const store::Producer& producer,
                    const std::optional<std::string>& transaction) {
  Bytes records;
  kafka::BatchWriter writer(records, -1, {producer.id, producer.epoch, 0, transaction.has_value()});
  for (std::int64_t i = 0; const std::string& id : ids) {
    const Bytes payload = payload_of(id);
    MessageContent content = MessageContent::of(payload);
    content.key = turn.where.partition;
    const std::uint64_t number = turn.rng().below(4);
    const std::string key = std::to_string(number);
    Bytes headers;
    if (!turn.keyed()) {
      const bool tombstone = turn.rng().chance(15);
      turn.model().keyed(id, number, tombstone);
      if (tombstone) {
        append_header(headers, {"id", content.value});
        content = {.headers = {headers}};
      }
      content.key = key;
    }
    writer.add(i++, 0, content);
  }
  writer.finish(any_compression(turn.rng()));
  kafka::ProduceRequest request{transaction, -1, 30'000};
  request.topic_data.push_back({turn.where.queue, {{kafka_partition(turn), records}}});
  return kafka::request_frame(request);
}

Task<store::Producer> init_producer(Turn turn, std::optional<std::string> transaction) {
  KafkaClient connection(turn.stage.harness, turn.client);
  const kafka::InitProducerIdRequest request{transaction, 5000, -1, -1};
  const auto response = co_await connection.ask(request);
  if (transaction && connection.timed_out()) turn.stage.unanswered_inits.insert(turn.client.endpoint());
  kafka_succeeded(turn, response.error_code);
  co_return store::Producer{response.producer_id, response.producer_epoch};
}

// Repeats the request as clients do, but gives up if the queue may be full, because no other script need
// consume. The records may then have been stored or not.
Task<std::optional<kafka::ProduceResponse>> send_records(Turn turn, Bytes frame) {
  KafkaClient connection(turn.stage.harness, turn.client);
  const KafkaPort::Frames frames{frame};
  for (int attempt = 0;; ++attempt) {
    auto responses = co_await connection.send<kafka::ProduceRequest>(frames, attempt);
    if (responses.empty()) continue;
    const kafka::Code code = code_of(responses[0]);
    if (!clients_retry(code)) co_return std::move(responses[0]);
    if (attempt >= 8 && code == kafka::Code::not_enough_replicas && turn.queue().max_size > 0) break;
  }
  turn.count(MixedEvent::produce_refused);
  co_return std::nullopt;
}

Task<void> produce(Turn turn, std::int64_t count) {
  const store::Producer producer = co_await init_producer(turn, std::nullopt);
  const Ids ids = new_records(turn, RecordKind::message, count);
  const Bytes request = produce_frame(turn, ids, producer, std::nullopt);
  const auto response = co_await send_records(turn, request);
  if (!response || !kafka_succeeded(turn, code_of(*response))) co_return;
  std::int64_t offset = response->responses[0].partition_responses[0].base_offset;
  for (const std::string& id : ids)
    turn.model().stored(id, offset >= 0 ? std::optional(offset++) : std::nullopt);
}

// A Kafka request may arrive again after its response, so the model is never told that one has ended.
void begin_kafka_commit(const Turn& turn, std::int64_t offset) {
  turn.model().began({Request::Kind::move, turn.where, kKafkaGroup, offset});
}

Task<void> end_kafka_transaction(Turn turn, kafka::EndTxnRequest request, Ids ids) {
  KafkaClient connection(turn.stage.harness, turn.client);
  co_await turn.client.sleep(turn.rng().pick({0L, 300 * kMsUs, 4 * kSecondUs}));
  const auto response = co_await connection.ask(request);
  if (!kafka_succeeded(turn, response.error_code, kafka::Code::invalid_producer_epoch)) co_return;
  if (request.committed) turn.count(MixedEvent::kafka_transaction);
  for (const std::string& id : ids) {
    if (request.committed)
      turn.model().stored(id);
    else
      turn.model().refused(id);
  }
}

// The script goes on while the transaction is open.
Task<void> kafka_transaction(Turn step) {
  constexpr kafka::Code kTimedOut = kafka::Code::invalid_producer_epoch;
  const Turn turn{step.stage, step.stage.new_client(), step.where};
  KafkaClient connection(turn.stage.harness, turn.client);
  const std::string name = fmt::format("t{}", turn.client.endpoint());
  const store::Producer producer = co_await init_producer(turn, name);
  kafka::AddPartitionsToTxnRequest add{name, producer.id, producer.epoch};
  add.v3_and_below_topics.push_back({turn.where.queue, {kafka_partition(turn)}});
  const auto added = co_await connection.ask(add);
  if (!kafka_succeeded(turn, code_of(added), kTimedOut)) co_return;
  const Ids ids = new_records(turn, RecordKind::staged, turn.rng().between(1, 3));
  const Bytes records = produce_frame(turn, ids, producer, name);
  const auto staged = co_await send_records(turn, records);
  if (!staged) {
    turn.stage.tasks.start(end_kafka_transaction(turn, {name, producer.id, producer.epoch, false}, ids));
    co_return;
  }
  if (!kafka_succeeded(turn, code_of(*staged), kTimedOut)) co_return;
  for (const std::string& id : ids) turn.model().accepted(id);
  if (!turn.keyed() && turn.rng().chance(50)) {
    const std::int64_t offset = turn.rng().between(0, turn.partition().end);
    begin_kafka_commit(turn, offset);
    kafka::TxnOffsetCommitRequest offsets{name, kKafkaGroup, producer.id, producer.epoch};
    offsets.topics.push_back({turn.where.queue, {{kafka_partition(turn), offset}}});
    const auto committed = co_await connection.ask(offsets);
    if (!kafka_succeeded(turn, code_of(committed), kTimedOut)) co_return;
  }
  turn.stage.tasks.start(
      end_kafka_transaction(turn, {name, producer.id, producer.epoch, turn.rng().chance(75)}, ids));
}

Task<void> delete_records(Turn turn) {
  const PartitionState& partition = turn.partition();
  if (turn.keyed() || partition.start == partition.end) co_return;
  const std::int64_t before =
      turn.rng().pick({turn.rng().between(partition.fetch_start(), partition.end), partition.end - 1});
  turn.model().began({.kind = Request::Kind::trim, .where = turn.where, .last = before - 1});
  KafkaClient connection(turn.stage.harness, turn.client);
  kafka::DeleteRecordsRequest request;
  request.topics.push_back({turn.where.queue, {{kafka_partition(turn), before}}});
  const auto response = co_await connection.ask(request);
  kafka_succeeded(turn, code_of(response),
                  kafka::Code::policy_violation);  // with readBeyondRetention, or compact
}

Task<void> kafka_consume(Turn turn) {
  if (!turn.keyed()) co_await drain_by_kafka(turn);
}

// Tells the model that a fetch has left out [from, end), unless a node is ahead of the model. That happens
// while its log is damaged.
void skip_offsets(const Turn& turn, std::int64_t from, std::int64_t end) {
  if (from >= end) return;
  for (SimNode* node : turn.stage.harness.clients.nodes())
    if (*node->alive() && node->up() && applied_index_of(*node) > turn.model().state().index) return;
  turn.model().skipped(turn.where, from, end);
}

// Reads a zigzag varint, with 0 for a negative one.
std::size_t take_size(ByteReader& in) {
  const std::uint64_t zigzag = take_varint(in);
  return zigzag % 2 == 0 ? zigzag / 2 : 0;
}

// Reads a batch whose offsets have gaps, which read_batch() would refuse from a producer. Returns false,
// having visited nothing, if it has none.
bool read_compacted(BytesView bytes, FunctionRef<void(std::int64_t offset, BytesView value)> visit) {
  const auto base = static_cast<std::int64_t>(load_be<std::uint64_t>(bytes.data()));
  const auto last_delta = load_be<std::uint32_t>(&bytes[23]), count = load_be<std::uint32_t>(&bytes[57]);
  if (last_delta + 1 == count) return false;
  kafka::RecordBatch batch;
  batch.compression = static_cast<kafka::Compression>(bytes[22] & 7);
  batch.records = bytes.substr(record_batch::kHeaderBytes);
  const Bytes records = uncompressed_records(batch);
  const auto sized = [](ByteReader& in) { return in.take(take_size(in)); };
  for (ByteReader in(records); in.ok() && !in.done();) {
    ByteReader record(sized(in));
    record.take(1);
    take_size(record);
    const auto delta = static_cast<std::int64_t>(take_size(record));
    sized(record);
    visit(base + delta, sized(record));
  }
  return true;
}

// Share consumers. They join the groups that pop, whose configs exist before their topic does, so that a node
// that knows the topic also knows them.

Task<void> configure_share_group(Turn turn) {
  constexpr std::int8_t kGroupResource = 32, kSet = 0;
  kafka::IncrementalAlterConfigsRequest request;
  request.resources.push_back({kGroupResource,
                               turn.group,
                               {{"share.auto.offset.reset", kSet, "earliest"},
                                {"share.record.lock.duration.ms", kSet, "1000"},
                                {"share.delivery.count.limit", kSet, std::to_string(kShareDeliveryLimit)}}});
  KafkaClient connection(turn.stage.harness, turn.client);
  const auto response = co_await connection.ask(request);
  kafka_succeeded(turn, code_of(response));
}

// Tells the model of the records, and returns an acknowledgement for some of them.
std::vector<kafka::AckBatch> receive_shared(const Turn& turn,
                                            const kafka::share_fetch_response::PartitionData& data,
                                            std::int64_t began_us) {
  using enum kafka::AckType;
  std::vector<kafka::AckBatch> acks;
  if (data.records.empty()) return acks;
  const kafka::RecordBatch batch = kafka::read_batch(data.records).value();
  std::int64_t number = batch.base_offset;
  const auto decoded =
      kafka::read_records(batch, uncompressed_records(batch), [&](const MessageContent& content) {
        PartitionName where = turn.where;
        std::int64_t offset = -1;
        for (const MessageHeader header : content.headers) {
          if (header.name == "queen-partition") where.partition = header.value.value();
          if (header.name == "queen-offset") offset = std::stoll(std::string(header.value.value()));
        }
        const auto range = std::ranges::find_if(data.acquired_records,
                                                [&](const auto& one) { return number <= one.last_offset; });
        turn.client.trace().note("client", "{} acquired {} offset {}, delivery {}", turn.group,
                                 where.partition, offset, range->delivery_count);
        turn.model().acquired(where, turn.group, offset, content.value, range->delivery_count, began_us);
        const kafka::AckType type = turn.rng().pick({accept, release, release, reject, gap, gap});
        turn.model().began(
            {Request::Kind::settle, where, turn.group, offset, type == accept ? offset : offset - 1});
        if (type != gap) acks.push_back({number, number, {static_cast<std::int8_t>(type)}});
        ++number;
      });
  if (!decoded) turn.client.trace().violate("payloads are as sent", "a malformed batch in a share fetch");
  return acks;
}

// Consumers come one after the other. Each fetches once, and then closes or crashes.
Task<void> share_consume(Turn turn) {
  KafkaClient connection(turn.stage.harness, turn.client);
  for (auto left = turn.rng().between(1, 4); left > 0; --left) {
    kafka::ShareFetchRequest fetch{turn.group, turn.client.uuid().str()};
    fetch.max_records = turn.rng().pick({1, 10});
    fetch.topics.push_back({turn.queue().id, {{0}}});
    const std::int64_t began_us = turn.now_us();
    const KafkaPort::Frames fetches{kafka::request_frame(fetch)};
    const auto fetched = co_await connection.send<kafka::ShareFetchRequest>(fetches, 0);
    if (fetched.empty() || fetched[0].responses.empty()) continue;
    kafka::ShareAcknowledgeRequest close{fetch.group_id, fetch.member_id, kafka::ShareSession::kCloseEpoch};
    close.topics.push_back({fetch.topics[0].topic_id,
                            {{0, receive_shared(turn, fetched[0].responses[0].partitions.at(0), began_us)}}});
    const KafkaPort::Frames closes{kafka::request_frame(close)};
    const bool crashes = turn.rng().chance(25);
    if (!crashes) co_await connection.send<kafka::ShareAcknowledgeRequest>(closes, 0);
    co_await turn.client.sleep(crashes ? kSecondUs : kActorPollUs);
  }
}

Task<void> share_reset(Turn turn) {
  if (turn.keyed()) co_return;
  const std::int64_t offset = turn.rng().between(0, turn.partition().end);
  turn.model().began({Request::Kind::move, turn.where, turn.group, offset});
  KafkaClient connection(turn.stage.harness, turn.client);
  kafka::AlterShareGroupOffsetsRequest request{turn.group};
  request.topics.push_back({turn.where.queue, {{kafka_partition(turn), offset}}});
  const auto response = co_await connection.ask(request);
  kafka_succeeded(turn, code_of(response));
}

// Consumers that pop

// What a consumer does with a batch: it completes some messages, and gives `status` to the next or, if that
// is `dlq`, to the rest.
struct Reaction {
  AckStatus status = AckStatus::completed;
  std::uint64_t completed_pct = 100;
  bool in_transaction = false;  // with a push to the same partition
};

machine::AckCommand ack_for(const Turn& turn, const broker::PopPart& part, Uuid lease, std::size_t completed,
                            AckStatus status) {
  machine::AckCommand ack;
  ack.group = turn.group;
  for (const broker::Message& message : part.messages) {
    if (ack.items.size() > completed && status != AckStatus::dlq) break;
    machine::AckItem& item = ack.items.emplace_back();
    item.partition_id = std::to_string(part.claim.pid.value);
    item.lease_id = lease.str();
    item.transaction_id = message.transaction_id;
    item.hash = xxh3_128(item.transaction_id);
    item.dlq_id = turn.client.uuid();
    if (ack.items.size() <= completed) continue;
    item.status = status;
    item.error = fmt::format("{} {:.40}", status == AckStatus::dlq ? "rejected" : "cannot handle",
                             MessageContent::of(message.payload).value);
  }
  return ack;
}

Task<void> react(Turn turn, const broker::PopPart& part, Uuid lease, Reaction reaction) {
  const std::size_t completed = part.messages.size() * reaction.completed_pct / 100;
  machine::AckCommand ack = ack_for(turn, part, lease, completed, reaction.status);
  const auto first = static_cast<std::int64_t>(part.messages.front().offset);
  const Request request{Request::Kind::settle, turn.where, turn.group, first,
                        first + static_cast<std::int64_t>(completed) - 1};
  if (!reaction.in_transaction) {
    co_await order(turn, request, std::move(ack));
    co_return;
  }
  const Ids ids = new_records(turn, RecordKind::message, turn.rng().between(1, 2));
  machine::TransactionCommand body;
  body.acks.push_back(std::move(ack));
  body.push.batches.push_back(batch_of(turn.client, turn.where, ids, cipher_for(turn)));
  const auto result = co_await order(turn, request, std::move(body));
  if (!result) co_return;
  const bool committed = result->ok() && result->outcome.reason.empty();
  if (committed) turn.count(MixedEvent::transaction);
  record_push(turn, ids, committed ? &result->outcome.push : nullptr);
}

// Returns the error of the pop.
Task<std::optional<RequestError>> pop_and_react(Turn turn, machine::PopCommand pop, Reaction reaction,
                                                bool wait = false) {
  pop.lease_seconds = 1;
  const std::int64_t began_us = turn.now_us();
  const auto reply = co_await untracked_pop(turn.client, pop, wait);
  if (!reply) co_return std::nullopt;
  if (!reply->value) {
    const RequestError& error = reply->value.error();
    turn.client.trace().note("client", "the pop of {} failed: {}", turn.group, error.error);
    if (error.code == ErrorCode::lake_range_lost && !pop.labels)
      turn.model().reported_lost(turn.where.queue, error.error);
    co_return error;
  }
  if (wait && !reply->value->parts.empty()) turn.count(MixedEvent::waited_for_limit);
  for (const broker::PopPart& part : reply->value->parts) {
    if (pop.labels) turn.where.queue = part.claim.queue.str();
    turn.where.partition = part.claim.partition.str();
    turn.client.trace().note("client", "{} received {} messages of {} from offset {}", turn.group,
                             part.messages.size(), turn.where.partition, part.claim.first);
    for (std::uint64_t next = part.claim.first; const broker::Message& message : part.messages) {
      if (message.offset != next++)
        turn.client.trace().violate("delivered in order", "offset {}", message.offset);
      turn.model().delivered(turn.where, turn.group, message, began_us);
    }
    // Others get time to remove the messages under the lease.
    if (!turn.stage.harness.quiet && turn.rng().chance(20)) co_await turn.client.sleep(600 * kMsUs);
    co_await react(turn, part, pop.lease_id, reaction);
  }
  co_return std::nullopt;
}

Task<void> pop_once(Turn turn, Reaction reaction) {
  machine::PopCommand pop = pop_command(turn.client, turn.where.queue, turn.group);
  pop.batch = turn.rng().pick<std::uint32_t>({2, 5, 100});
  if (turn.rng().chance(30)) pop.partition = turn.where.partition;
  co_await pop_and_react(turn, std::move(pop), reaction);
}

Reaction draw_reaction(Rng& rng) {
  return {rng.pick({AckStatus::failed, AckStatus::failed, AckStatus::retry, AckStatus::dlq}),
          rng.pick<std::uint64_t>({0, 50, 100, 100})};
}

Task<void> consume(Turn turn) {
  return pop_once(turn, draw_reaction(turn.rng()));
}

Task<void> reject(Turn turn) {
  return pop_once(turn, {AckStatus::dlq, 0});
}

Task<void> reject_all(Turn turn) {
  machine::PopCommand pop = pop_command(turn.client, turn.where.queue, turn.group);
  pop.partition = turn.where.partition;
  const Reaction reaction{AckStatus::dlq, 0};
  co_await pop_and_react(turn, std::move(pop), reaction);
}

Task<void> transact(Turn turn) {
  Reaction reaction = draw_reaction(turn.rng());
  reaction.in_transaction = true;
  return pop_once(turn, reaction);
}

Task<void> fetch(Turn turn) {
  const std::int64_t from = turn.rng().between(0, turn.partition().end / (turn.partition().base ? 1 : 2));
  co_await fetch_from(turn, from);
}

// Operators

Task<void> seek_to(Turn turn, machine::SeekCommand body, std::int64_t offset) {
  body.queue = turn.where.queue;
  body.group = turn.group;
  const Request request{Request::Kind::move, {body.queue, body.partition.value_or("")}, body.group, offset};
  const auto result = co_await order(turn, request, std::move(body));
  if (result && result->ok()) turn.count(MixedEvent::seek);
}

// To an offset, to the time of a message, or to the end of the queue.
Task<void> seek(Turn turn) {
  machine::SeekCommand body;
  if (turn.rng().chance(15)) return seek_to(turn, body, -1);
  body.partition = turn.where.partition;
  const std::int64_t offset = turn.rng().between(0, turn.partition().end);
  const MixedModel::Messages& messages = turn.model().messages(turn.where);
  if (!messages.contains(offset) || turn.rng().chance(50)) {
    body.offset = offset;
    return seek_to(turn, body, offset);
  }
  body.since_us = messages.at(offset).ts_us;
  const auto first =
      std::ranges::find(messages, body.since_us, [](const auto& one) { return one.second.ts_us; });
  return seek_to(turn, body, first->first);
}

Task<void> unblock(Turn turn) {
  using Action = machine::UnblockCommand::Action;
  const Debt debt = turn.partition().debt_of(turn.group);
  const std::int64_t head =
      debt.held.value_or(debt.redriven.empty() ? turn.model().next_readable(turn.where, debt.committed + 1)
                                               : *debt.redriven.begin());
  machine::UnblockCommand body{turn.where.queue, turn.where.partition, turn.group};
  body.action = turn.rng().pick({Action::skip, Action::dead_letter, Action::dead_letter});
  body.offset = head;
  const Request request{Request::Kind::unblock, turn.where, turn.group, head,
                        body.action == Action::skip ? head : -1};
  co_await order(turn, request, std::move(body));
}

Task<void> release(Turn turn) {
  machine::UnblockCommand body{turn.where.queue, turn.where.partition, turn.group};
  const Request request{Request::Kind::unblock, turn.where, turn.group, -1, -1};
  co_await order(turn, request, std::move(body));
}

// Returns whether it has begun.
Task<bool> start_redrive(Turn turn, std::uint32_t rate) {
  for (const auto& [name, partition] : turn.queue().partitions)
    for (const auto& group : partition.groups)
      for (const auto& [offset, has_copy] : group.second.dead)
        if (has_copy && turn.model().next_readable({turn.where.queue, name}, offset) > offset)
          turn.count(MixedEvent::redriven_after_expiry);
  // The first step corrects the number that remain.
  machine::RedriveStartCommand body{turn.where.queue, turn.client.uuid(), {}, rate, 1};
  const Request request{Request::Kind::redrive, {turn.where.queue, ""}};
  const auto result = co_await order(turn, request, std::move(body));
  co_return result && result->ok();
}

Task<void> redrive(Turn turn) {
  const auto rate = turn.rng().pick<std::uint32_t>({20, 1000});
  co_await start_redrive(turn, rate);
}

template <bool kForce>
Task<void> purge(Turn turn) {
  const Request request{kForce ? Request::Kind::forced_purge : Request::Kind::purge, {turn.where.queue, ""}};
  machine::PurgeCommand body{turn.where.queue, std::nullopt, kForce};
  const auto result = co_await order(turn, request, std::move(body));
  if (result && result->ok()) turn.count(kForce ? MixedEvent::forced_purge : MixedEvent::purge);
  if (result && result->code == ErrorCode::not_mirrored_yet) turn.count(MixedEvent::purge_refused);
}

Task<void> erase(Turn turn) {
  const Request request{Request::Kind::erase, turn.where};
  machine::EraseCommand body{turn.where.queue, turn.where.partition};
  body.whole_partition = !turn.keyed();
  co_await order(turn, request, std::move(body));
}

Task<void> configure_retention(Turn turn, RetentionRules rules) {
  rules.history = rules.history && turn.queue().mirrored;
  machine::ConfigureCommand body;
  body.queue = turn.where.queue;
  body.integers = {{"retentionEnabled", 1},
                   {"retentionSeconds", rules.all_us / kSecondUs},
                   {"completedRetentionSeconds", rules.completed_us / kSecondUs},
                   {"readBeyondRetention", rules.history},
                   {"retentionMessages", rules.messages},
                   {"retentionBytes", rules.bytes},
                   {"dedupWindowSeconds", turn.rng().chance(80) ? 1 : 3600}};
  body.texts["retentionSinkHold"] = rules.history ? kMixedSink : "";
  turn.client.trace().note("client", "{} keeps messages for {} us, completed ones for {} us, and {} history",
                           body.queue, rules.all_us, rules.completed_us, rules.history ? "its" : "no");
  if (rules.messages > 0 || rules.bytes > 0)
    turn.client.trace().note("client", "its partitions keep {} messages and {} bytes", rules.messages,
                             rules.bytes);
  const Request request{.kind = Request::Kind::configure, .where = {body.queue, ""}, .retention = rules};
  co_await order(turn, request, std::move(body));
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
  if (turn.keyed()) co_return;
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
  body.queue = turn.where.queue;
  body.integers["encryptionEnabled"] = !turn.queue().encrypted;
  co_await submit<machine::ConfigureOutcome>(turn.client, std::move(body), kActorTimeoutUs);
}

Task<void> put_sink_row(Turn turn, std::string key, std::string value) {
  if (!turn.queue().mirrored) co_return;
  machine::KvCommand body;
  body.ops.push_back(sink::kv_put(std::move(key), std::move(value), std::nullopt));
  co_await submit<machine::KvOutcome>(turn.client, std::move(body), kActorTimeoutUs);
}

// Turns the table's retention on or off, or has its files merged.
template <bool kRetention>
Task<void> change_table_policy(Turn turn) {
  sink::TablePolicy& policy = turn.stage.policies[turn.where.queue];
  policy.queue = turn.where.queue;
  if (kRetention) {
    policy.retention_seconds = 1 - policy.retention_seconds;
    turn.model().began({Request::Kind::expire_table, {policy.queue, ""}});
  } else {
    policy.compact_before = turn.model().state().time_us;
  }
  return put_sink_row(turn, sink::table_policy_key(policy.queue), encode(policy));
}

// It resumes by itself, or with its node's next boot.
Task<void> stop_sink(Turn turn) {
  const std::int64_t us = turn.rng().pick({kSecondUs, 2 * kSecondUs, 2 * kSecondUs});
  for (SimNode* node : turn.stage.harness.clients.nodes())
    for (std::size_t sink = 0; sink < node->sinks(); ++sink) node->freeze_sink(sink, us);
  co_return;
}

// Backups

// Moves the snapshot in `directory` to a disk of its own. Returns null if that fails.
std::unique_ptr<disk::RamDisk> download(disk::Disk& from, const std::string& directory) {
  auto to = std::make_unique<disk::RamDisk>();
  Status done = to->make_dirs(kDataDirectory);
  if (done)
    done = replica::walk_tree(from, directory, [&](const replica::TreeEntry& entry) -> Status {
      const std::string path = fmt::format("{}/{}", kDataDirectory, entry.relative);
      if (entry.kind != replica::TreeEntry::Kind::file) return to->make_dirs(path);
      const auto bytes = disk::read_file(from, entry.path, UINT32_MAX);
      return bytes ? disk::replace_file(*to, path, *bytes) : Status(bytes.error());
    });
  if (replica::clear_tree(from, directory)) ignore(from.remove_dir(directory), "the next boot removes it");
  return done ? std::move(to) : nullptr;
}

// Follows the backup route. The call is not a client's, because a snapshot may outlast any timeout.
void begin_backup(Stage& stage, SimNode& node, std::shared_ptr<MixedBackup> backup, const Uuid& id) {
  const std::string directory =
      fmt::format("{}/backup-{}", replica::snapshots_directory(node.directory()), id.str());
  if (!node.env().disk.make_dirs(directory)) return;
  queen::start(node.broker().admin().snapshots()->create(directory),
               [&stage, &node, backup, directory,
                alive = node.alive()](RequestResult<broker::GroupSnapshot> snapshot) {
                 if (!*alive) return;
                 backup->disk = download(node.env().disk, directory);
                 if (!snapshot || !backup->disk) return;
                 stage.harness.trace.note("client", "has a backup of entry {}", snapshot->index.value);
                 backup->snapshot = *std::move(snapshot);
                 backup->requests = stage.model.requests();
                 stage.backup = backup;
               });
}

Task<void> back_up(Turn turn) {
  const std::vector<SimNode*> nodes = turn.stage.harness.clients.nodes();
  SimNode& node = *nodes[turn.rng().below(nodes.size())];
  if (turn.model().is_restored() || !*node.alive() || !node.up() || node.powered_off()) co_return;
  const auto backup = std::make_shared<MixedBackup>(MixedBackup{turn.model(), turn.model().requests()});
  if (nodes.size() == 1 && turn.rng().chance(50)) {
    backup->disk = node.env().disk.copy();
    backup->disk->end_process();
    turn.stage.backup = backup;
    co_return;
  }
  node.calls().post([&stage = turn.stage, &node, backup, id = turn.client.uuid(), alive = node.alive()] {
    if (*alive) begin_backup(stage, node, backup, id);
  });
  std::function<bool()> done = [&] { return turn.stage.backup == backup; };
  if (turn.rng().chance(70)) co_await await_state(turn, std::move(done));
}

// Limits

using Numbers = decltype(machine::ConfigureCommand::integers);

Task<void> change_options(Turn turn, machine::ConfigureCommand body) {
  body.queue = turn.where.queue;
  for (const auto& [name, value] : body.integers)
    turn.client.trace().note("client", "sets {} of {} {} to {}", name, body.queue, body.group,
                             value.value_or(-1));
  const auto result = co_await submit<machine::ConfigureOutcome>(turn.client, body, kActorTimeoutUs);
  if (result && result->code == ErrorCode::bad_request)
    turn.client.trace().violate("queues can be configured", "{}", body.queue);
}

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

// Each of the three is set, turned off, reset or left alone, for the queue or for the turn's group. Most
// intervals between messages are no whole number of µs.
Task<void> set_pace(Turn turn) {
  Rng& rng = turn.rng();
  machine::ConfigureCommand body;
  if (rng.chance(40)) body.group = turn.group;
  const std::optional<std::int64_t> off = rng.chance(50) ? std::optional<std::int64_t>(0) : std::nullopt;
  if (rng.chance(50)) body.integers["maxConcurrency"] = rng.chance(85) ? rng.pick({1, 1, 2}) : off;
  for (const std::string option : {"rateLimit", "partitionRateLimit"}) {
    if (rng.chance(55))
      add_rate(body.integers, option,
               {rng.pick({3, 7, 30}), rng.pick({100, 700, 1000}), rng.pick({1, 2, 5})});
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
  const bool dead_letters = !hold || turn.rng().chance(50);
  machine::ConfigureCommand body;
  body.texts["onExhausted"] = hold ? "hold" : "advance";
  body.integers = {{"deadLetterQueue", dead_letters}, {"dlqAfterMaxRetries", dead_letters}};
  return change_options(turn, std::move(body));
}

Task<void> push_everywhere(Turn turn) {
  for (const MixedPlan::Queue& queue : turn.stage.plan.queues) {
    for (const std::string& partition : queue.partitions) {
      turn.where = {queue.name, partition};
      co_await push(turn);
    }
  }
}

// Pops and acks as fast as the limits allow, for half a second. It waits only while it has a backlog, because
// a long poll would prolong the history.
Task<void> work(Turn turn) {
  const std::int64_t until_us = turn.now_us() + 500 * kMsUs;
  for (int pops = 0; pops < 10 && turn.now_us() < until_us; ++pops) {
    machine::PopCommand pop = pop_command(turn.client, turn.where.queue, turn.group);
    pop.batch = turn.rng().pick<std::uint32_t>({1, 3, 100});
    pop.partitions_max = turn.rng().pick<std::uint32_t>({1, 10});
    if (turn.rng().chance(25)) pop.partition = turn.where.partition;
    const Debt debt = turn.partition().debt_of(turn.group);
    const bool wait =
        !debt.held && std::max(debt.committed + 1, turn.partition().start) < turn.partition().end;
    const Reaction reaction{AckStatus::retry, turn.rng().pick<std::uint64_t>({0, 100, 100})};
    co_await pop_and_react(turn, std::move(pop), reaction, wait);
    if (!wait) break;
  }
}

// The pops of two workers are often planned before the other's entry is applied.
Task<void> work_in_parallel(Turn turn) {
  turn.stage.tasks.start(work({turn.stage, turn.stage.new_client(), turn.where, turn.group}));
  return work(turn);
}

// Several pops arrive together for the only lease that the group may have.
Task<void> contend(Turn turn) {
  machine::ConfigureCommand body;
  body.integers["maxConcurrency"] = 1;
  co_await change_options(turn, std::move(body));
  for (int others = 0; others < 3; ++others)
    turn.stage.tasks.start(consume({turn.stage, turn.stage.new_client(), turn.where, turn.group}));
  co_await consume(turn);
}

Task<void> consume_by_label(Turn turn) {
  machine::PopCommand pop = pop_command(turn.client, "", turn.group);
  pop.labels = machine::PopLabels{kMixedNamespace, std::nullopt};
  pop.batch = turn.rng().pick<std::uint32_t>({1, 3, 100});
  pop.partitions_max = turn.rng().pick<std::uint32_t>({1, 2, 10});
  turn.model().leases_by_label.insert(pop.lease_id);
  co_await pop_and_react(turn, std::move(pop), draw_reaction(turn.rng()));
}

// Fails a message as often as the queue's retryLimit can allow.
Task<void> exhaust(Turn turn) {
  const Reaction reaction{AckStatus::failed, turn.rng().pick<std::uint64_t>({0, 0, 50})};
  for (int attempt = 0; attempt < 2; ++attempt) {
    machine::PopCommand pop = pop_command(turn.client, turn.where.queue, turn.group);
    pop.partition = turn.where.partition;
    co_await pop_and_react(turn, std::move(pop), reaction);
    co_await turn.client.sleep(kActorPollUs);
  }
}

Task<void> operate(Turn turn) {
  return turn.rng().chance(40) ? release(turn) : unblock(turn);
}

// The waits of stories

// Returns the timestamp of the partition's newest message, or 0.
std::int64_t newest_us(const Turn& turn) {
  const MixedModel::Messages& messages = turn.model().messages(turn.where);
  return messages.empty() ? 0 : messages.rbegin()->second.ts_us;
}

Task<void> await_mirror(Turn turn) {
  return await_state(turn, [turn, ts_us = newest_us(turn)] {
    return !turn.queue().mirrored || turn.queue().pointer.t_end > ts_us;
  });
}

Task<void> await_removal(Turn turn) {
  return await_state(turn, [turn, start = turn.partition().start] { return turn.partition().start > start; });
}

Task<void> await_compaction(Turn turn) {
  return await_state(turn, [turn, end = turn.partition().end] { return turn.partition().ids_start >= end; });
}

Task<void> await_base(Turn turn) {
  return await_state(turn, [turn, end = turn.partition().end] { return turn.partition().start + 1 >= end; });
}

Task<void> await_pass(Turn turn) {
  for (int polls = 0; polls < 1'000; ++polls) {
    if (turn.partition().base && turn.partition().base->pass.records > 0) co_return;
    co_await turn.client.sleep(2 * kMsUs);
  }
}

Task<void> await_expiry(Turn turn) {
  return await_state(turn,
                     [turn] { return !turn.queue().mirrored || turn.queue().pointer.expired_before > 0; });
}

constexpr Actor kActors[] = {
    {"push", 4, push},
    {"produce", 3, [](Turn turn) { return produce(turn, draw_count(turn.rng())); }},
    {"produce-many", 0, [](Turn turn) { return produce(turn, 16); }},
    {"timer", 2, schedule_timer},
    {"trace", 1, record_trace},
    {"transact", 2, transact},
    {"kafka-transaction", 2, kafka_transaction},
    {"consume", 4, consume},
    {"reject", 4, reject},
    {"reject-all", 0, reject_all},
    {"fetch", 1, fetch},
    {"kafka-consume", 2, kafka_consume},
    {"share-consume", 3, share_consume},
    {"share-reset", 1, share_reset},
    {"seek", 2, seek},
    {"unblock", 2, unblock},
    {"redrive", 3, redrive},
    {"trim", 3, delete_records},
    {"purge", 1, purge<false>},
    {"force-purge", 1, purge<true>},
    {"erase", 1, erase},
    {"set-retention", 2, set_retention},
    {"set-limit", 2, set_limit},
    {"set-cleanup", 3, set_any_cleanup},
    {"compact", 0, [](Turn turn) { return set_cleanup(turn, "compact,delete", -1); }},
    {"keep-history", 2, [](Turn turn) { return configure_retention(turn, {kSecondUs, 0, true}); }},
    {"expire-log", 0, [](Turn turn) { return configure_retention(turn, {kSecondUs, 0, false}); }},
    {"keep-all", 0, [](Turn turn) { return configure_retention(turn, {}); }},
    {"encrypt", 2, toggle_encryption},
    {"expire-table", 1, change_table_policy<true>},
    {"compact-table", 1, change_table_policy<false>},
    {"stop-sink", 1, stop_sink},
    {"back-up", 1, back_up},
    {"wait", 0, [](Turn turn) { return turn.client.sleep(600 * kMsUs); }},
    {"await-mirror", 0, await_mirror},
    {"await-removal", 0, await_removal},
    {"await-compaction", 0, await_compaction},
    {"await-base", 0, await_base},
    {"await-pass", 0, await_pass},
    {"await-expiry", 0, await_expiry},
};

constexpr Actor kLimitActors[] = {
    {"set-pace", 3, set_pace},
    {"set-priority", 1, set_priority},
    {"set-max-size", 2, set_max_size},
    {"bound-dead-letters", 1, set_dead_letter_bounds},
    {"set-on-exhausted", 1, [](Turn turn) { return set_on_exhausted(turn, turn.rng().chance(60)); }},
    {"hold", 0, [](Turn turn) { return set_on_exhausted(turn, true); }},
    {"push-everywhere", 2, push_everywhere},
    {"work", 3, work_in_parallel},
    {"contend", 0, contend},
    {"consume-by-label", 2, consume_by_label},
    {"exhaust", 2, exhaust},
    {"operate", 2, operate},
};

}  // namespace

std::span<const Actor> actors() {
  return kActors;
}

std::span<const Actor> limit_actors() {
  return kLimitActors;
}

Task<void> create_queue(Turn turn) {
  for (const char* group : kPoppingGroups) {
    const Turn of_group{turn.stage, turn.client, turn.where, group};
    co_await configure_share_group(of_group);
  }
  KafkaClient connection(turn.stage.harness, turn.client);
  const auto partitions = static_cast<std::int32_t>(turn.queue().partitions.size());
  kafka::CreateTopicsRequest request;
  request.topics.push_back(
      {turn.where.queue, partitions, -1, {}, {{"queen.partitioning", turn.keyed() ? "key" : "number"}}});
  const auto response = co_await connection.ask(request);
  kafka_succeeded(turn, code_of(response), kafka::Code::topic_already_exists);
  machine::ConfigureCommand body;
  body.queue = turn.where.queue;
  body.integers = {{"retryLimit", turn.rng().pick({0, 1})},
                   {"retryDelay", 50},
                   {"encryptionEnabled", turn.stage.harness.cipher != nullptr && turn.rng().chance(50)}};
  if (turn.stage.plan.has_limits) body.texts["namespace"] = kMixedNamespace;
  co_await configure(turn.client, std::move(body));
}

Task<void> raise_rates(Turn turn) {
  for (const char* group : kPoppingGroups) {
    machine::ConfigureCommand body;
    body.queue = turn.where.queue;
    body.group = group;
    for (const char* option : {"rateLimit", "partitionRateLimit"})
      add_rate(body.integers, option, {700, 1000, 30});
    co_await configure(turn.client, std::move(body));
  }
}

Task<void> redrive_all(Turn turn) {
  for (bool started = false; !started;) {
    started = co_await start_redrive(turn, 1000);
    if (!started) co_await turn.client.sleep(kActorPollUs);
  }
}

Task<void> continue_lake(Turn turn) {
  return put_sink_row(turn, sink::continue_key(kMixedSink, turn.where.queue), "null");
}

// The errors of a lost range and of a base tell the operator to seek past it.
Task<std::string> drain_by_pop(Turn turn) {
  if (turn.partition().debt_of(turn.group).held) co_await release(turn);
  machine::PopCommand pop = pop_command(turn.client, turn.where.queue, turn.group);
  pop.partition = turn.where.partition;
  const auto error = co_await pop_and_react(turn, std::move(pop), Reaction());
  if (!error) co_return "";
  const std::int64_t unread = turn.partition().debt_of(turn.group).committed + 1;
  const bool in_base = error->code == ErrorCode::conflict && turn.partition().base;
  const std::int64_t readable =
      in_base ? turn.partition().start : turn.model().next_readable(turn.where, unread);
  if ((in_base || error->code == ErrorCode::lake_range_lost) && readable > unread) {
    turn.count(in_base ? MixedEvent::base_refused : MixedEvent::seek_past_loss);
    machine::SeekCommand body;
    body.partition = turn.where.partition;
    body.offset = readable;
    co_await seek_to(turn, std::move(body), readable);
  }
  co_return error->error;
}

// A Kafka fetch has no read barrier, so a node that has been deposed may answer from an old state.
Task<std::string> drain_by_kafka(Turn turn) {
  KafkaClient connection(turn.stage.harness, turn.client);
  MixedModel& model = turn.model();
  std::int64_t next = model.next_readable(turn.where, turn.partition().debt_of(kKafkaGroup).committed + 1);
  if (next >= turn.partition().end) co_return "";
  const bool current = turn.stage.harness.clients.cluster == nullptr;
  const std::int64_t began_us = current ? turn.now_us() : 0;
  kafka::FetchRequest request;
  request.topics.push_back(
      {turn.where.queue, {}, {{kafka_partition(turn), -1, next, -1, -1, turn.rng().pick({500, 1 << 20})}}});
  const auto response = co_await connection.ask(request);
  const kafka::Code code = code_of(response);
  if (code == kafka::Code::offset_out_of_range)
    model.denied(turn.where, next, began_us);
  else if (code == kafka::Code::corrupt_message)
    model.reported_lost(turn.where.queue, "a Kafka fetch got CORRUPT_MESSAGE");
  else
    kafka_succeeded(turn, code);
  if (code != kafka::Code::none) co_return fmt::format("error {}", static_cast<int>(code));
  const Bytes& records = response.responses[0].partitions[0].records;
  if (records.empty()) co_return "";
  for (ByteReader in(records); !in.done();) {
    const BytesView bytes = record_batch::take_batch(in);
    const auto take_survivor = [&](std::int64_t offset, BytesView value) {
      if (offset < next)
        turn.client.trace().violate("delivered in order", "offset {} after {}", offset, next);
      skip_offsets(turn, std::exchange(next, offset + 1), offset);
      model.read(turn.where, offset, value, began_us);
    };
    if (read_compacted(bytes, take_survivor)) continue;
    const kafka::RecordBatch batch = kafka::read_batch(bytes).value();
    // Only the first may begin earlier, if it was stored as it arrived.
    const bool is_first = in.left() + record_batch::kHeaderBytes + batch.records.size() == records.size();
    std::int64_t offset = batch.base_offset;
    skip_offsets(turn, next, offset);
    if (offset + batch.count <= next || (offset < next && !is_first))
      turn.client.trace().violate("delivered in order", "offset {} instead of {}", offset, next);
    if (offset < response.responses[0].partitions[0].log_start_offset)
      turn.client.trace().violate("removed records are not sent", "a batch begins at offset {}", offset);
    const auto decoded =
        kafka::read_records(batch, uncompressed_records(batch), [&](const MessageContent& content) {
          model.read(turn.where, offset++, content.value, began_us);
          turn.count(MixedEvent::kafka_fetched);
        });
    if (!decoded) turn.client.trace().violate("payloads are as sent", "a malformed batch at offset {}", next);
    next = offset;
  }

  begin_kafka_commit(turn, next);
  kafka::OffsetCommitRequest commit{kKafkaGroup};
  commit.topics.push_back({turn.where.queue, {}, {{kafka_partition(turn), next}}});
  const auto committed = co_await connection.ask(commit);
  kafka_succeeded(turn, code_of(committed));
  co_return "";
}

Task<std::int64_t> fetch_from(Turn turn, std::int64_t from) {
  from = turn.model().next_readable(turn.where, from);
  if (from >= turn.partition().end) co_return from;
  const std::int64_t began_us = turn.now_us();
  const broker::FetchEntry entry{turn.where.queue, turn.where.partition, static_cast<std::uint64_t>(from)};
  Client::Start<Fetched> start = [entry, &harness = turn.stage.harness](SimNode& node,
                                                                        UniqueFunction<void(Fetched)> done) {
    queen::start(fetch_on(node, entry, harness.sink_scenarios), std::move(done));
  };
  const auto reply = co_await turn.client.call<Fetched>(std::move(start), kActorTimeoutUs);
  if (!reply) co_return from;
  if (!reply->value) {
    const RequestError& error = reply->value.error();
    turn.client.trace().note("client", "the fetch failed: {}", error.error);
    if (error.code == ErrorCode::lake_range_lost) turn.model().reported_lost(turn.where.queue, error.error);
    co_return from;
  }
  if (reply->value->error == "OFFSET_OUT_OF_RANGE") turn.model().denied(turn.where, from, began_us);
  if (reply->value->compacted && from < turn.partition().start) turn.count(MixedEvent::base_fetched);
  for (const broker::Message& message : reply->value->messages.messages) {
    const auto offset = static_cast<std::int64_t>(message.offset);
    if (offset < from) turn.client.trace().violate("delivered in order", "offset {} after {}", offset, from);
    skip_offsets(turn, std::exchange(from, offset + 1), offset);
    turn.model().read(turn.where, offset, message.payload, began_us);
  }
  co_return from;
}

}  // namespace queen::sim
