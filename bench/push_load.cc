// Closed-loop pushes, one partition per connection. Requests are built once and only their ids are
// rewritten, which keeps the generator's CPU use low.
#include <fmt/compile.h>

#include "driver.h"
#include "requests.h"

using namespace queen::bench;

namespace {

struct Options : LoadOptions {
  int connections = 16, payload = 256;
  std::string bearer, encoding = "json";

  bool binary() const { return encoding == "binary"; }
};

// Every transaction id is UINT64_MAX.
std::string push_template(const Options& options, int partition) {
  std::vector<std::string> payloads;
  for (int i = 0; i < options.batch; ++i)
    payloads.push_back(payload_of(options.payload, partition * 1009 + i));
  if (options.binary())
    return binary_push_request(options.queue, partition, fmt::format("{:x}", UINT64_MAX), payloads);
  PushBuilder push(options.redis(), options.queue, partition);
  for (const std::string& payload : payloads) push.add(UINT64_MAX, payload);
  return push.finish();
}

class PreparedPush {
 public:
  PreparedPush(const Options& options, int partition) : request_(push_template(options, partition)) {
    if (!options.bearer.empty())
      request_.insert(request_.find('\n') + 1, "Authorization: Bearer " + options.bearer + "\r\n");
    const std::string placeholder = fmt::format("{:x}", UINT64_MAX);
    for (std::size_t at = 0; (at = request_.find(placeholder, at + 1)) != std::string::npos;)
      id_offsets_.push_back(at);
  }

  const std::string& with_new_ids(Driver& driver) {
    for (const std::size_t at : id_offsets_)
      fmt::format_to(&request_[at], FMT_COMPILE("{:016x}"), driver.next_id());
    return request_;
  }

 private:
  std::string request_;
  std::vector<std::size_t> id_offsets_;
};

}  // namespace

int main(int argc, char** argv) {
  Options options;
  options.parse(argc, argv, "Measures pushes and prints one JSON line.",
                {{"--protocol", &options.protocol, "Server type", 0, {"queen", "redis"}},
                 {"--encoding", &options.encoding, "Of a push to Queen", 0, {"json", "binary"}},
                 {"--payload", &options.payload, "Bytes per payload", 64},
                 {"--bearer", &options.bearer, "Token or API key"},
                 {"--connections", &options.connections, "Requests in flight", 1}});
  if (options.redis() && options.binary()) fail("--encoding binary needs --protocol queen");
  const std::string queued =
      options.binary() ? fmt::format(R"("queued":{})", options.batch) : R"("status":"queued")";
  Driver driver(options, options.connections);
  std::vector<PreparedPush> pushes;
  for (int i = 0; i < options.connections; ++i) pushes.emplace_back(options, i);
  std::vector<std::uint32_t> latencies;
  const auto on_response = [&](std::string_view response, std::uint32_t latency_us) {
    if (!options.redis()) {
      expect_status(response, 201);
      if (response.find(queued) == std::string_view::npos) fail(response);
    }
    latencies.push_back(latency_us);
  };
  driver.drain([&](int connection) {
    if (driver.elapsed() < options.seconds)
      driver.send(connection, pushes[connection].with_new_ids(driver), on_response, options.batch);
  });
  const std::size_t messages = latencies.size() * options.batch;
  fmt::println(
      R"({{"messages":{},"seconds":{:.3f},"messages_per_s":{:.0f},"requests":{},"p50_us":{},"p99_us":{}}})",
      messages, driver.elapsed(), messages / driver.elapsed(), latencies.size(), percentile(latencies, 0.5),
      percentile(latencies, 0.99));
}
