// End-to-end load. Producers push batches to the partitions in rotation. Consumers pop a batch and ack it in
// one request. With Redis a partition is a stream, and each consumer reads its share of the streams.
#include <fmt/ranges.h>

#include <charconv>

#include "driver.h"
#include "requests.h"

using namespace queen::bench;

namespace {

struct Options : LoadOptions {
  int producers = 8, consumers = 8, partitions = 1, payload = 256, window = 50'000, claim = 1, rate = 0;
};

class Flow {
 public:
  explicit Flow(const Options& options)
      : options_(options), driver_(options, options.producers + options.consumers) {
    for (int i = 0; i < options_.batch; ++i) payloads_.push_back(payload_of(options_.payload, i * 7 + 1));
    for (int i = 0; i < options_.partitions; ++i)
      streams_.push_back(fmt::format("{}:p{}", options_.queue, i));
  }

  void run() {
    if (options_.redis()) create_redis_groups();
    driver_.run_for(options_.seconds, [this](int connection) {
      if (connection < options_.producers) return push(connection);
      // At a fixed rate, wait for a full batch, so that pop latency excludes time spent long polling.
      if (options_.rate > 0 && pushed_ - acked_ < options_.batch) return;
      options_.redis() ? pop_redis(connection) : pop_queen(connection);
    });
    const double seconds = driver_.elapsed();
    fmt::println(
        R"({{"pushed":{},"consumed":{},"seconds":{:.3f},"pushed_per_s":{:.0f},"consumed_per_s":{:.0f},)"
        R"("push_p50_us":{},"push_p99_us":{},"full_pops":{},"pop_p50_us":{},"pop_p99_us":{}}})",
        pushed_, acked_, seconds, pushed_ / seconds, acked_ / seconds, percentile(push_us_, 0.5),
        percentile(push_us_, 0.99), pop_us_.size(), percentile(pop_us_, 0.5), percentile(pop_us_, 0.99));
  }

 private:
  void create_redis_groups() {
    auto stream = streams_.begin();
    driver_.drain([&](int connection) {
      if (stream == streams_.end()) return;
      driver_.send(connection, redis_command({"XGROUP", "CREATE", *stream++, "workers", "0", "MKSTREAM"}),
                   [](auto, auto) {});
    });
  }

  void push(int connection) {
    if (pushed_ - acked_ > options_.window) return;
    if (options_.rate > 0 && batches_sent_ * options_.batch > driver_.elapsed() * options_.rate) return;
    PushBuilder request(options_.redis(), options_.queue, batches_sent_++ % options_.partitions);
    for (const auto& payload : payloads_) request.add(driver_.next_id(), payload);
    const auto on_response = [this](std::string_view response, std::uint32_t latency_us) {
      if (!options_.redis()) expect_status(response, 201);
      pushed_ += options_.batch;
      push_us_.push_back(latency_us);
    };
    driver_.send(connection, request.finish(), on_response, options_.batch);
  }

  Driver::Handler count_acks(std::int64_t count) {
    return [this, count](std::string_view response, std::uint32_t) {
      if (!options_.redis()) expect_status(response, 200);
      acked_ += count;
    };
  }

  void pop_queen(int connection) {
    const auto target = fmt::format(
        "/api/v1/pop/queue/{}?consumerGroup=workers&subscriptionMode=all&batch={}&partitions={}"
        "&wait=true&timeout=2000",
        options_.queue, options_.batch, options_.claim);
    driver_.send(connection, get_request(target), [this, connection](auto response, auto latency_us) {
      if (response.starts_with("HTTP/1.1 204")) return;
      expect_status(response, 200);
      const auto acks = ack_fields(response);
      if (std::ssize(acks) >= options_.batch) pop_us_.push_back(latency_us);
      const auto body =
          fmt::format(R"({{"consumerGroup":"workers","acknowledgments":[{{{}}}]}})", fmt::join(acks, "},{"));
      driver_.send(connection, post_request("/api/v1/ack/batch", body), count_acks(std::ssize(acks)));
    });
  }

  void pop_redis(int connection) {
    const int consumer = connection - options_.producers;
    const std::string name = fmt::format("c{}", consumer), count = std::to_string(options_.batch);
    std::vector<std::string_view> words;
    for (int i = consumer; i < options_.partitions; i += options_.consumers) words.push_back(streams_[i]);
    if (words.empty()) words.push_back(streams_[0]);
    words.resize(words.size() * 2, ">");
    words.insert(words.begin(),
                 {"XREADGROUP", "GROUP", "workers", name, "COUNT", count, "BLOCK", "2000", "STREAMS"});
    driver_.send(connection, redis_command(words),
                 [this, connection](auto response, auto) { ack_redis(connection, response); });
  }

  // Each stream name precedes its entries. Entry ids are the short bulk strings that contain a dash.
  void ack_redis(int connection, std::string_view in) {
    const std::string prefix = options_.queue + ":p";
    std::vector<std::vector<std::string_view>> commands;
    int count = 0;
    for (std::size_t at = 0; (at = in.find('$', at)) != std::string_view::npos;) {
      const std::size_t start = in.find('\n', at) + 1;
      std::size_t length = 0;
      std::from_chars(&in[at + 1], in.data() + start, length);
      const std::string_view text = in.substr(start, length);
      if (text.starts_with(prefix)) {
        commands.push_back({"XACK", text, "workers"});
      } else if (text.size() < 32 && text.find('-') != std::string_view::npos) {
        commands.back().push_back(text);
        ++count;
      }
      at = start + length;
    }
    std::string request;
    for (const auto& words : commands) request += redis_command(words);
    if (count > 0) driver_.send(connection, std::move(request), count_acks(count), std::ssize(commands));
  }

  const Options options_;
  Driver driver_;
  std::vector<std::string> payloads_, streams_;
  std::vector<std::uint32_t> push_us_, pop_us_;
  std::int64_t batches_sent_ = 0, pushed_ = 0, acked_ = 0;
};

}  // namespace

int main(int argc, char** argv) {
  Options options;
  options.parse(argc, argv, "Measures push, pop and ack together and prints one JSON line.",
                {{"--protocol", &options.protocol, "Server type", 0, {"queen", "redis"}},
                 {"--payload", &options.payload, "Bytes per payload", 64},

                 {"--producers", &options.producers, "Connections that push"},
                 {"--consumers", &options.consumers, "Connections that pop and ack"},
                 {"--partitions", &options.partitions, "Partitions in the queue", 1},
                 {"--window", &options.window, "Unacknowledged messages above which producers pause"},
                 {"--claim", &options.claim, "Partitions per pop", 1},
                 {"--rate", &options.rate, "Messages pushed per second; 0 is unlimited"}});
  if (options.producers + options.consumers == 0) fail("--producers and --consumers are both 0");
  Flow(options).run();
}
