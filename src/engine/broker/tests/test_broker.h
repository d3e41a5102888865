// A broker on real files with an adjustable wall clock, and blocking helpers for tests.
#pragma once

#include <gtest/gtest.h>
#include <stdlib.h>

#include <atomic>
#include <filesystem>
#include <thread>

#include "broker/broker.h"
#include "broker/health.h"
#include "broker/settings.h"
#include "broker/tests/result_waiter.h"
#include "query/resources.h"

namespace queen::broker::testing {

constexpr std::int64_t kSecond = 1'000'000;
inline const std::string kTenant{kDefaultTenant};
inline const std::string kOther = "00000000-0000-0000-0000-0000000000aa";

class ShiftedClock final : public Clock {
 public:
  std::int64_t wall_us() override { return system_.wall_us() + shift_.load(); }
  std::int64_t mono_us() override { return system_.mono_us(); }
  void shift(std::int64_t us) { shift_ += us; }

 private:
  SystemClock system_;
  std::atomic<std::int64_t> shift_{0};
};

class TestBroker {
 public:
  explicit TestBroker(bool rows_window = true, MemorySettings memory = {}) {
    char name[] = "/tmp/queen-resources-XXXXXX";
    directory_ = mkdtemp(name);
    settings_.directory = directory_;
    settings_.disk_high_pct = 100;
    settings_.durable_every_us = 50'000;
    settings_.wall_clock = true;
    settings_.retention.interval_us = 5'000;
    settings_.retention.rows_window = rows_window;
    settings_.memory = std::move(memory);
    auto opened = Broker::open(settings_, *disk_, clock_, random_, Logger(null_log(), "rsm"), nullptr);
    EXPECT_TRUE(opened) << opened.error().what;
    broker_ = std::move(*opened);
  }
  ~TestBroker() {
    broker_.reset();
    std::filesystem::remove_all(directory_);
  }
  Broker& broker() { return *broker_; }
  query::Resources& resources() { return broker_->admin().resources(); }
  std::int64_t wall() { return clock_.wall_us(); }
  std::int64_t soon() { return clock_.mono_us() + 30 * kSecond; }

  void shift(std::int64_t seconds) { clock_.shift(seconds * kSecond); }
  // Advances the clock and waits for a complete retention round.
  void run_retention(std::int64_t seconds) {
    shift(seconds);
    const std::uint64_t before = broker_->admin().health().retention_rounds;
    const std::int64_t until = clock_.mono_us() + 60 * kSecond;
    while (broker_->admin().health().retention_rounds < before + 2 && clock_.mono_us() < until)
      std::this_thread::yield();
    EXPECT_GE(broker_->admin().health().retention_rounds, before + 2);
  }

  void configure(const std::string& queue, std::map<std::string, std::optional<std::int64_t>> options,
                 std::map<std::string, std::optional<std::string>> texts = {}) {
    machine::ConfigureCommand body;
    body.queue = queue;
    body.integers = std::move(options);
    body.texts = std::move(texts);
    body.queue_uuid = make_uuid_v7(clock_.wall_us(), random_);
    submit(std::move(body));
  }
  // Pushes the messages in one append. The payload of `id` is {"id":"<id>"}.
  void push(const std::string& queue, const std::string& partition, const std::vector<std::string>& ids,
            const std::string& tenant = kTenant) {
    machine::PushBatch batch;
    batch.queue = queue;
    batch.partition = partition;
    Bytes hashes, frames;
    for (const auto& id : ids) {
      hashes += xxh3_128(id).view();
      qlog::MessageFrame frame;
      frame.message_id = make_uuid_v7(clock_.wall_us(), random_);
      frame.transaction_id = id;
      const std::string payload = "{\"id\":\"" + id + "\"}";
      frame.payload = payload;
      qlog::append_frame(frames, frame);
      batch.frame_ends.push_back(static_cast<std::uint32_t>(frames.size()));
    }
    batch.hashes = std::move(hashes);
    batch.frames = std::move(frames);
    batch.stored.emplace().bytes = batch.frames;
    batch.stored->raw_bytes = static_cast<std::uint32_t>(batch.frames.size());
    machine::PushCommand body;
    body.batches.push_back(std::move(batch));
    ResultWaiter<RequestResult<PushResponse>> waiting;
    queen::start(broker_->writes().push(command(std::move(body), tenant)), waiting.callback());
    EXPECT_TRUE(waiting.get());
  }
  PopResponse pop(const std::string& queue, const std::string& group, std::uint32_t batch = 200,
                  machine::Subscription::Mode mode = machine::Subscription::Mode::all) {
    machine::PopCommand body;
    body.queue = queue;
    body.group = group;
    body.batch = batch;
    body.partitions_max = 64;
    body.lease_seconds = 60;
    body.subscription.mode = mode;
    body.lease_id = make_uuid_v7(clock_.wall_us(), random_);
    body.queue_uuid = make_uuid_v7(clock_.wall_us(), random_);
    body.group_uuid = make_uuid_v7(clock_.wall_us(), random_);
    ResultWaiter<RequestResult<PopResponse>> waiting;
    queen::start(broker_->writes().pop(command(std::move(body)), false, clock_.mono_us() + 20 * kSecond, {}),
                 waiting.callback());
    auto response = waiting.get();
    EXPECT_TRUE(response) << response.error().error;
    return response ? std::move(*response) : PopResponse{};
  }
  void ack(const std::string& group, const PopResponse& response,
           machine::AckStatus status = machine::AckStatus::completed) {
    EXPECT_TRUE(try_ack(group, response, status));
  }
  RequestResult<machine::Outcome> try_ack(const std::string& group, const PopResponse& response,
                                          machine::AckStatus status) {
    machine::AckCommand body;
    body.group = group;
    for (const auto& part : response.parts) {
      for (const auto& message : part.messages) {
        machine::AckItem item;
        item.partition_id = std::to_string(part.claim.pid.value);
        item.transaction_id = message.transaction_id;
        item.hash = xxh3_128(message.transaction_id);
        item.status = status;
        item.error = "because";
        item.dlq_id = make_uuid_v7(clock_.wall_us(), random_);
        body.items.push_back(std::move(item));
      }
    }
    ResultWaiter<RequestResult<machine::Outcome>> waiting;
    queen::start(broker_->writes().submit(command(std::move(body))), waiting.callback());
    return waiting.get();
  }

  RequestResult<query::MessagesView> messages(const std::string& tenant, const query::MessageQuery& query) {
    return result_of(resources().messages(tenant, query, {}));
  }
  RequestResult<std::optional<query::MessageDetail>> message(const std::string& tenant,
                                                             std::string_view partition, std::string_view id,
                                                             std::int64_t deadline_mono_us) {
    return result_of(resources().message(tenant, partition, id, deadline_mono_us, {}));
  }
  // Returns a query that matches all messages.
  query::MessageQuery everything() {
    query::MessageQuery out;
    out.to_us = wall() + 3'600 * kSecond;
    return out;
  }
  // Returns the page's transaction ids, each followed by a space.
  std::string browse(const query::MessageQuery& query, const std::string& tenant = kTenant) {
    const auto view = messages(tenant, query);
    EXPECT_TRUE(view) << view.error().error;
    std::string out;
    for (const auto& message : view->messages) out += message.transaction_id + ' ';
    return out;
  }
  std::int64_t timestamp_of(const std::string& id) {
    const auto view = messages(kTenant, everything());
    for (const auto& message : view->messages)
      if (message.transaction_id == id) return message.created_at;
    ADD_FAILURE() << id << " is not there";
    return 0;
  }
  query::DepthView depth(const std::string& queue, const std::optional<std::string>& group = std::nullopt) {
    const auto view = resources().depth(kTenant, queue, group);
    EXPECT_TRUE(view && *view);
    return **view;
  }

 private:
  machine::Command command(auto body, const std::string& tenant = kTenant) {
    return {tenant, make_uuid_v7(clock_.wall_us(), random_), std::move(body)};
  }
  void submit(auto body) {
    ResultWaiter<RequestResult<machine::Outcome>> waiting;
    queen::start(broker_->writes().submit(command(std::move(body))), waiting.callback());
    EXPECT_TRUE(waiting.get());
  }

  std::string directory_;
  Settings settings_;
  std::unique_ptr<disk::Disk> disk_ = disk::make_posix_disk();
  ShiftedClock clock_;
  SystemRandom random_;
  std::unique_ptr<Broker> broker_;
};

inline std::string depth_text(const query::DepthView& depth) {
  std::string out;
  for (const auto& partition : depth.partitions)
    out += fmt::format("{}:{}/{} ", partition.name, partition.pending, partition.processing);
  return out;
}

}  // namespace queen::broker::testing
