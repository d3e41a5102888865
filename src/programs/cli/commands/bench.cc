// `queenctl bench`: a quick measurement of a running server, on a queue of its own.
#include <atomic>
#include <future>

#include "base/clock.h"
#include "base/time_units.h"
#include "cli/commands/ack_batch.h"
#include "cli/commands/groups.h"
#include "cli/commands/push/pusher.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/progress.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kBenchPayloadBytesMax = 1 << 20;

class Bench {
 public:
  Bench(Invocation& in, PushSettings settings) : in_(in), settings_(std::move(settings)) {}

  Outcome push() {
    Progress progress(in_.out(), "push", Unit::none);
    Pusher pusher(settings_);
    const auto partitions = static_cast<std::uint64_t>(in_.integer("partitions").value_or(1));
    SeededRandom random(1);
    std::string payload(payload_bytes_, '"');
    for (std::uint64_t i = 0; i < messages_; ++i) {
      // Random letters, because the log compresses payloads.
      std::uint64_t bits = 0;
      for (std::size_t at = 1; at + 1 < payload.size(); ++at, bits >>= 4)
        payload[at] = static_cast<char>('a' + ((bits = bits == 0 ? random.next() : bits) & 15));
      const std::string partition = fmt::format("p{}", i / settings_.batch % partitions),
                        id = std::to_string(i);
      if (!pusher.add({partition, id, payload, "", i + 1}).ok()) break;
      progress.update(i, messages_);
    }
    return pusher.finish();
  }

  Outcome consume() {
    Progress progress(in_.out(), "pop and ack", Unit::none);
    std::vector<std::future<Outcome>> consumers;
    while (consumers.size() < settings_.connections)
      consumers.push_back(std::async(std::launch::async, [this] { return consume_until_empty(); }));
    Outcome outcome;
    for (auto& consumer : consumers) {
      while (consumer.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready)
        progress.update(consumed_, messages_);
      if (Outcome ended = consumer.get(); !ended.ok()) outcome = std::move(ended);
    }
    if (!outcome.ok() || consumed_ == messages_) return outcome;
    return {Exit::server, fmt::format("only {} of {} messages were delivered", consumed_.load(), messages_)};
  }

  // Runs a phase and appends its row.
  Outcome measure(std::string_view name, Outcome (Bench::*phase)(), std::vector<std::string>& rows) {
    SystemClock clock;
    const std::int64_t start_us = clock.mono_us();
    Outcome outcome = (this->*phase)();
    const double seconds = static_cast<double>(clock.mono_us() - start_us) / kSecondUs;
    const double rate = static_cast<double>(messages_) / seconds;
    JsonObject row;
    row.text("phase", name).add("messages", messages_).add("seconds", seconds);
    row.add("messagesPerSecond", static_cast<std::int64_t>(rate));
    row.add("bytesPerSecond", static_cast<std::int64_t>(rate * static_cast<double>(payload_bytes_)));
    rows.push_back(row.str());
    return outcome;
  }

 private:
  // A consumer that finds nothing may stop: every partition with messages is then leased to another.
  Outcome consume_until_empty() {
    HttpClient client(settings_.endpoint);
    const Request pop{.path = fmt::format("/api/v1/pop/queue/{}?batch={}", settings_.queue, settings_.batch)};
    while (true) {
      const auto body = client.call(pop);
      if (!body) return body.error();
      AckBatch acks;
      for (const JsonView message : JsonView(*body)["messages"].elements()) acks.add(message);
      const std::size_t count = acks.count;
      if (Outcome sent = acks.send(client); !sent.ok() || count == 0) return sent;
      consumed_ += count;
    }
  }

  Invocation& in_;
  const PushSettings settings_;
  const std::uint64_t messages_ = static_cast<std::uint64_t>(in_.integer("messages").value_or(0));
  const std::size_t payload_bytes_ = static_cast<std::size_t>(in_.integer("size").value_or(0));
  std::atomic<std::uint64_t> consumed_ = 0;
};

Outcome run_bench(Invocation& in) {
  const std::string queue = fmt::format("queenctl-bench-{:016x}", SystemRandom().next());
  auto settings = PushSettings::of(in, queue);
  if (!settings) return settings.error();
  Bench bench(in, *std::move(settings));
  std::vector<std::string> rows;
  catch_interrupts();
  Outcome outcome = bench.measure("push", &Bench::push, rows);
  if (outcome.ok()) outcome = bench.measure("pop and ack", &Bench::consume, rows);
  const Request cleanup{
      .method = "DELETE", .path = "/api/v1/resources/queues/" + queue, .interruptible = false};
  if (const auto deleted = in.call(cleanup); !deleted)
    in.out().note(fmt::format("warning: cannot delete the queue {}: {}", queue, deleted.error().message));
  if (outcome.ok())
    in.out().document(json_array(rows), {"",
                                         {{"PHASE", "phase"},
                                          {"MESSAGES", "messages"},
                                          {"TIME", "seconds", Unit::seconds},
                                          {"MESSAGES/S", "messagesPerSecond"},
                                          {"PAYLOAD/S", "bytesPerSecond", Unit::bytes}}});
  return outcome;
}

}  // namespace

Command bench_command() {
  return {.name = "bench",
          .summary = "Measure the rates of pushing and of consuming",
          .options = {Option{"-n,--messages", Type::integer, "How many messages", "", "200000"}.within(1),
                      Option{"--size", Type::size, "Bytes per payload", "", "256"}.within(
                          2, kBenchPayloadBytesMax),
                      Option{"--partitions", Type::integer, "How many partitions", "", "16"}.within(1),
                      Option{"--batch", Type::integer, "Messages per request", "", "1000"}.within(
                          1, kBatchMessagesMax),
                      kConcurrencyOption},
          .examples = {"queenctl bench", "queenctl bench -n 1000000 --size 1024 --batch 100"},
          .run = run_bench,
          .details =
              "It writes to a new queue and deletes it at the end, which needs the admin role. It "
              "loads the server."};
}

}  // namespace queen::cli
