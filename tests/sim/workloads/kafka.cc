#include "sim/workloads/kafka.h"

#include "kafka/protocol/record_batch.h"
#include "query/state/state_reads.h"
#include "sim/models/kafka_model.h"
#include "sim/workloads/kafka_client.h"

namespace queen::sim {
namespace {

using kafka::Code;

constexpr const char* kTrimmedTopic = "trimmed";

class KafkaProducer {
 public:
  KafkaProducer(Harness& harness, KafkaModel& model, bool transactional)
      : harness_(harness), model_(model), client_(harness.new_client()) {
    if (transactional) name_ = fmt::format("t{}", client_->endpoint());
  }

  Task<void> create_topic(std::string name) {
    kafka::CreateTopicsRequest request;
    request.topics.push_back({name, 2, -1, {}, {{"queen.partitioning", name == "keyed" ? "key" : "number"}}});
    const auto response = co_await connection_.ask(request);
    succeeded(code_of(response), Code::topic_already_exists);
  }

  Task<void> run(KafkaPlan plan) {
    co_await init();
    for (std::int64_t round = 0; round < plan.rounds && (round == 0 || !harness_.quiet); ++round) {
      if (name_)
        co_await transact();
      else
        co_await produce(new_batches(rng().pick({kMirroredTopics[0], kMirroredTopics[1], kTrimmedTopic})));
      co_await client_->sleep(rng().between(0, plan.pause_us_max));
    }
    if (name_ && timeout_ms_ < 1000) co_await stage();  // for the broker to abort
  }

 private:
  using Fate = KafkaModel::Fate;
  struct Batch {
    Bytes request;
    std::vector<KafkaModel::Record*> records;
  };

  Rng& rng() { return client_->rng(); }

  // By default the only error that is allowed is that of a transaction that has timed out.
  bool succeeded(Code code, Code allowed = Code::invalid_producer_epoch) {
    if (code == Code::producer_fenced && late_inits_ > 0) return false;

    if (code != Code::none && (code != allowed || (code == Code::invalid_producer_epoch && !name_)))
      harness_.trace.violate("Kafka clients survive faults", "client {} got error {}", client_->endpoint(),
                             static_cast<int>(code));
    return code == Code::none;
  }

  // As in Kafka, the first request of an instance fences all earlier ones. If it got no response, it may
  // arrive after its own retry. The application then has to start another instance. Every fence ends here,
  // because a producer initializes again after any error.
  Task<void> init() {
    timeout_ms_ = rng().pick({200, 60'000, 60'000});
    while (true) {
      KafkaClient connection(harness_, *client_);
      const kafka::InitProducerIdRequest request{name_, timeout_ms_, id_.id, id_.epoch};
      const auto response = co_await connection.ask(request);
      if (name_ && id_.id < 0) late_inits_ += connection.unanswered();

      if (response.error_code == Code::producer_fenced && late_inits_ > 0) {
        --late_inits_;
        id_ = {};
        continue;
      }

      succeeded(response.error_code, Code::none);
      id_ = {response.producer_id, response.producer_epoch};
      sequences_.clear();
      co_return;
    }
  }

  void new_unit(Fate fate) {
    unit_ = model_.units.size();
    model_.units.push_back({fate});
  }

  Batch new_batch(const std::string& topic, std::int32_t partition) {
    if (!name_) new_unit(Fate::unknown);
    std::int32_t& sequence = sequences_[{topic, partition}];
    Batch batch;
    Bytes records;
    kafka::BatchWriter writer(records, -1, {id_.id, id_.epoch, sequence, name_.has_value()});
    for (std::int64_t i = 0, count = rng().between(1, 4); i < count; ++i, ++sequence) {
      const std::size_t number = model_.records.size();
      const Bytes payload = payload_of(fmt::format("kafka-{}", number));
      const std::string key = fmt::format("k{}-{}", partition, rng().below(3));
      MessageContent content = MessageContent::of(payload);
      content.key = key;
      content.timestamp_ms = static_cast<std::int64_t>(number) + rng().between(0, 20);
      writer.add(i, 0, content);
      const PartitionName where{topic, topic == "keyed" ? key : std::to_string(partition)};
      model_.partitions[where];
      batch.records.push_back(&(model_.records[content.encode()] = {where, unit_, client_->endpoint(), number,
                                                                    *content.timestamp_ms}));
    }
    writer.finish(any_compression(rng()));
    kafka::ProduceRequest request{name_, -1, 30'000};
    request.topic_data.push_back({topic, {{partition, records}}});
    batch.request = kafka::request_frame(request);
    return batch;
  }

  std::deque<Batch> new_batches(const std::string& topic) {
    const std::int32_t partition = rng().pick({0, 1});
    std::deque<Batch> batches;
    for (int left = rng().pick({1, 2, 5}); left > 0; --left) batches.push_back(new_batch(topic, partition));
    return batches;
  }

  // Keeps all batches in flight until they are acknowledged. Returns false if the transaction has timed out.
  Task<bool> produce(std::deque<Batch> batches) {
    const KafkaModel::Record& last = *batches.back().records.back();
    for (int attempt = 0; !batches.empty(); ++attempt) {
      const bool loses_first = batches.size() > 1 && rng().chance(15);
      KafkaPort::Frames frames;
      for (std::size_t i = loses_first ? 1 : 0; i < batches.size(); ++i) frames.push_back(batches[i].request);
      const auto responses = co_await connection_.send<kafka::ProduceRequest>(frames, attempt);
      for (const kafka::ProduceResponse& response : responses) {
        if (loses_first || clients_retry(code_of(response))) break;
        if (!succeeded(code_of(response))) co_return false;
        acknowledge(batches.front(), response.responses[0].partition_responses[0].base_offset);
        batches.pop_front();
      }
    }
    if (last.where.queue == kTrimmedTopic) co_await delete_before(last);
    if (last.where.queue != "keyed" && rng().chance(50)) co_await look_up(last);
    co_return true;
  }

  void acknowledge(const Batch& batch, std::int64_t offset) {
    if (!name_) model_.units[batch.records[0]->unit].fate = Fate::stored;
    for (KafkaModel::Record* record : batch.records)
      if (offset >= 0) (name_ ? record->offset_min : record->offset) = offset++;
  }

  Task<void> look_up(const KafkaModel::Record& record) {
    const std::int64_t wanted_ms = rng().chance(30)
                                       ? KafkaModel::Lookup::kMaxTimestamp
                                       : std::max<std::int64_t>(record.time_ms + rng().between(-30, 10), 0);
    const KafkaModel::Start& start = model_.partitions[record.where];
    const std::int64_t start_min = start.min;
    kafka::ListOffsetsRequest request;
    request.topics.push_back({record.where.queue, {{std::stoi(record.where.partition), -1, wanted_ms}}});
    const auto response = co_await connection_.ask(request);
    if (!succeeded(code_of(response), Code::none)) co_return;
    const auto& found = response.topics[0].partitions[0];
    model_.lookups.push_back(
        {record.where, wanted_ms, record.offset + 1, {start_min, start.max}, found.offset, found.timestamp});
  }

  Task<void> delete_before(const KafkaModel::Record& record) {
    KafkaModel::Start& start = model_.partitions[record.where];
    start.max = std::max(start.max, record.offset);
    kafka::DeleteRecordsRequest request;
    request.topics.push_back({record.where.queue, {{std::stoi(record.where.partition), record.offset}}});
    const auto response = co_await connection_.ask(request);
    if (succeeded(code_of(response))) start.min = std::max(start.min, record.offset);
  }

  // Begins a transaction and sends its records and offset. Returns false if it has timed out.
  Task<bool> stage() {
    new_unit(Fate::aborted);
    model_.units[unit_].group = *name_;
    for (int left = rng().pick({1, 2}); left > 0; --left) {
      const std::string topic = kMirroredTopics[rng().below(2)];
      kafka::AddPartitionsToTxnRequest add{*name_, id_.id, id_.epoch};
      add.v3_and_below_topics.push_back({topic, {0, 1}});
      const auto added = co_await connection_.ask(add);
      if (!succeeded(code_of(added))) co_return false;
      if (const bool sent = co_await produce(new_batches(topic)); !sent) co_return false;
      if (timeout_ms_ < 1000 && rng().chance(25)) co_await client_->sleep(1500 * kMsUs);
    }
    kafka::TxnOffsetCommitRequest offsets{*name_, *name_, id_.id, id_.epoch};
    offsets.topics.push_back({KafkaModel::kOffsetsOf.queue, {{0, static_cast<std::int64_t>(unit_)}}});
    const auto staged = co_await connection_.ask(offsets);
    co_return succeeded(code_of(staged));
  }

  // A new instance takes over in the middle of a transaction. The old one goes on, into the new one's.
  Task<bool> replace_instance() {
    const Batch late = new_batch(kMirroredTopics[0], 0);
    const kafka::EndTxnRequest commit{*name_, id_.id, id_.epoch, true};
    id_ = {};
    co_await init();
    const bool open = co_await stage();
    const auto produced = co_await connection_.ask_with<kafka::ProduceRequest>(late.request);
    const auto committed = co_await connection_.ask(commit);
    if (succeeded(code_of(produced)) || succeeded(committed.error_code, Code::producer_fenced))
      harness_.trace.violate("a replaced producer is fenced", "{}", *name_);
    co_return open;
  }

  Task<void> transact() {
    bool open = co_await stage();
    if (rng().chance(20)) open = co_await replace_instance();
    if (open) {
      const kafka::EndTxnRequest request{*name_, id_.id, id_.epoch, rng().chance(70)};
      const auto ended = co_await connection_.ask(request);
      open = succeeded(ended.error_code);
      if (open && request.committed) model_.units[unit_].fate = Fate::stored;
      // An attempt before the fence may have committed.
      if (ended.error_code == Code::producer_fenced && request.committed)
        model_.units[unit_].fate = Fate::unknown;
    }
    if (!open) co_await init();
  }

  Harness& harness_;
  KafkaModel& model_;
  std::unique_ptr<Client> client_;
  KafkaClient connection_{harness_, *client_};
  std::optional<std::string> name_;  // its transactional id and its group
  store::Producer id_;
  int late_inits_ = 0;  // first requests without a response, each of which may fence one instance
  std::int32_t timeout_ms_ = 0;
  std::map<std::pair<std::string, std::int32_t>, std::int32_t> sequences_;
  std::size_t unit_ = 0;
};

class KafkaWorkload final : public Workload {
 public:
  KafkaWorkload(Harness& harness, KafkaPlan plan)
      : harness_(harness), plan_(plan), tasks_(harness.clients.lane) {
    for (std::int64_t i = 0; i < plan.idempotent + plan.transactional; ++i)
      producers_.emplace_back(harness, model_, i < plan.transactional);
  }
  std::string_view name() const override { return "kafka"; }
  void start() override { tasks_.start(run()); }
  bool ended() const override { return tasks_.ended(); }
  void drain() override { tasks_.start(await_timeouts()); }
  void check() override {
    for (SimNode* node : harness_.clients.nodes()) model_.check(*node, harness_.messages, harness_.trace);
  }

 private:
  Task<void> run() {
    for (const char* topic : kMirroredTopics) co_await producers_.front().create_topic(topic);
    co_await producers_.front().create_topic(kTrimmedTopic);
    for (KafkaProducer& producer : producers_) tasks_.start(producer.run(plan_));
  }

  Task<void> await_timeouts() {
    SimNode& node = harness_.replica();
    while (!node.up() || node.broker().queries().state().rows().read()->rows(store::Keyspace::staged) > 0)
      co_await sleep_for(harness_.clients.lane, 500 * kMsUs);
  }

  Harness& harness_;
  KafkaPlan plan_;
  KafkaModel model_;
  std::deque<KafkaProducer> producers_;
  Tasks tasks_;
};

}  // namespace

std::unique_ptr<Workload> make_kafka(Harness& harness, KafkaPlan plan) {
  return std::make_unique<KafkaWorkload>(harness, plan);
}

}  // namespace queen::sim
