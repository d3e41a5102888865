// A node with a Kafka service, in virtual time on an in-memory disk, for tests and fuzzers.
#pragma once

#include <list>

#include "base/invariant.h"
#include "broker/broker.h"
#include "broker/settings.h"
#include "crash/disk_checkpoint.h"
#include "kafka/protocol/record_batch.h"
#include "kafka/service.h"
#include "placement/relay.h"
#include "sim/runtime/scheduler.h"
#include "support/kafka_frames.h"
#include "support/ram_disk.h"

namespace queen::kafka {

struct TestConnection final : Transport {
  void send(Bytes frame, UniqueFunction<void()> written) override {
    INVARIANT(!closed, "a response follows close()");
    responses.push_back(std::move(frame));
    if (reads) written();
  }
  void close() override { closed = true; }
  void request(const auto& message) { session->receive({request_frame(message)}); }

  std::shared_ptr<Session> session;
  std::vector<Bytes> responses;
  bool reads = true, closed = false;
};

// Takes every call to the first service that was made with it.
struct LoopbackRelay final : placement::Relay {
  bool is_ready(std::size_t) const override { return true; }
  bool is_remote(std::size_t) const override { return false; }
  Task<RequestResult<Response>> call(Call given) override {
    auto body = co_await completion<std::optional<Bytes>>([&](auto done) {
      if (!reachable) return done(std::nullopt);
      handler({given.group, given.request, given.cancelled,
               [then = std::move(done)](std::optional<Bytes> response, UniqueFunction<void()>) mutable {
                 then(std::move(response));
               }});
    });
    if (!body) co_return RequestError{ErrorCode::no_leader, "no node serves the group"};
    co_return Response{NodeId{1}, *std::move(body)};
  }
  void serve(placement::RelayService, std::function<void(Incoming)> given) override {
    if (!handler) handler = std::move(given);
  }
  void drain(UniqueFunction<void()> done) override { done(); }
  void stop() override {}
  std::string metrics_text() const override { return ""; }

  std::function<void(Incoming)> handler;
  bool reachable = true;
};

class TestNode {
 public:
  explicit TestNode(request::Authenticator authenticator = nullptr)
      : authenticator_(std::move(authenticator)) {
    broker::Settings settings;
    settings.directory = "/data";
    settings.executors = &process_;
    settings.checkpoint_home = &checkpoints_;
    settings.logs.prealloc_bytes = 0;
    const Logger log(null_log(), "kafka");
    broker_ = broker::Broker::open(settings, disk_, clock_, random_, log, {}).value();
    add_service(broker::TenantGroups());
  }
  ~TestNode() {
    for (TestConnection& connection : connections_) connection.session->disconnect();
    broker_->drain();
    broker_->stop();
    executor_->stop();
  }

  const std::shared_ptr<ResponseBudget> responses = std::make_shared<ResponseBudget>();
  broker::Broker& broker() { return *broker_; }

  LoopbackRelay relay;

  // Adds the listener of another node, which serves group 0 and takes all later connections.
  Service& add_service(broker::TenantGroups tenants) {
    services_.push_back(Service::make({.executor = *executor_,
                                       .random = random_,
                                       .log = Logger(null_log(), "kafka"),
                                       .tenants = std::move(tenants),
                                       .relay = &relay,
                                       .authenticator = authenticator_,
                                       .responses = responses}));
    attach(0);
    return *services_.back();
  }
  broker::Attachment& attach(std::size_t group) {
    return *attached_.emplace_back(services_.back()->attach(group, *broker_, *executor_));
  }

  TestConnection& connect() {
    TestConnection& connection = connections_.emplace_back();
    connection.session = services_.back()->connect(connection, *executor_, "client", "node");
    return connection;
  }

  void run_for(std::int64_t us) {
    bool passed = false;
    executor_->post_after(us, [&] { passed = true; });
    run_until([&] { return passed; });
  }

  template <class Request>
  typename Request::Response call(const Request& request, TestConnection* on = nullptr) {
    TestConnection& connection = on != nullptr ? *on : connect();
    connection.responses.clear();
    connection.request(request);
    run_until([&] { return connection.closed || !connection.responses.empty(); });
    return read_response<Request>(connection.responses.at(0)).value();
  }

  Uuid create_topic(const std::string& name, std::int32_t partitions, const char* partitioning = "number") {
    return call(CreateTopicsRequest{{{name, partitions, -1, {}, {{"queen.partitioning", partitioning}}}}})
        .topics.at(0)
        .topic_id;
  }

 private:
  void run_until(const std::function<bool()>& done) {
    INVARIANT(scheduler_.run_until(done, 1'000'000), "no progress");
  }

  sim::Scheduler scheduler_{1};
  sim::SimClock clock_{scheduler_, 0};
  sim::Process process_{scheduler_, clock_, 0};
  SeededRandom random_{1};
  disk::RamDisk disk_;
  crash::DiskCheckpoints checkpoints_{disk_};
  const std::unique_ptr<Executor> executor_ = process_.thread("kafka");
  std::unique_ptr<broker::Broker> broker_;
  const request::Authenticator authenticator_;
  std::vector<std::unique_ptr<Service>> services_;
  std::vector<std::unique_ptr<broker::Attachment>> attached_;
  std::list<TestConnection> connections_;
};

inline Bytes batch_of(const std::vector<MessageContent>& contents, BatchProducer producer = {}) {
  Bytes bytes;
  BatchWriter writer(bytes, -1, producer);
  for (std::int64_t offset = 0; const MessageContent& content : contents) writer.add(offset++, -1, content);
  writer.finish();
  return bytes;
}

// Borrows `batch`.
inline ProduceRequest produce_request_for(const std::string& topic, BytesView batch,
                                          std::int32_t partition = 0) {
  return {.acks = -1, .topic_data = {{topic, {{partition, batch}}}}};
}

}  // namespace queen::kafka
