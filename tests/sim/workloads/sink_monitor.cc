#include "sim/workloads/sink_monitor.h"

#include <charconv>

namespace queen::sim {
namespace {

constexpr std::int64_t kScrapeEveryUs = 1'500 * kMsUs;

class SinkMonitor final : public Workload {
 public:
  explicit SinkMonitor(Harness& harness) : harness_(harness), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "sink monitor"; }
  void start() override {
    client_ = harness_.new_client();
    tasks_.start(watch());
  }
  bool ended() const override { return tasks_.ended(); }
  void check() override { scrape(); }

 private:
  using Samples = std::map<std::string, double>;  // by name and labels

  Task<void> watch() {
    while (!harness_.quiet && !harness_.trace.failed()) {
      co_await client_->sleep(kScrapeEveryUs);
      scrape();
    }
  }

  void scrape() {
    if (!harness_.node.up() || harness_.node.powered_off()) return;
    if (boot_ != harness_.node.boots()) last_.clear();
    boot_ = harness_.node.boots();
    for (std::size_t i = 0; i < harness_.node.sinks(); ++i) {
      if (harness_.node.sink_healthy(i) &&
          harness_.node.sink_status(i).find(R"("reachable":false)") != std::string::npos)
        harness_.trace.violate("health is not overstated", "sink {}: a bucket is unreachable", i);
      compare(i, samples_of(harness_.node.sink_metrics(i)));
    }
    scraped_us_ = harness_.node.clock().mono_us();
  }

  // Parses the Prometheus text format. A malformed or duplicate sample is a violation.
  Samples samples_of(const std::string& text) {
    Samples out;
    std::string_view rest = text;
    while (!rest.empty()) {
      const std::string_view line = rest.substr(0, rest.find('\n'));
      rest.remove_prefix(std::min(rest.size(), line.size() + 1));
      if (line.empty() || line.starts_with('#')) continue;
      const std::size_t space = line.rfind(' ');
      double value = 0;
      if (space != std::string_view::npos) {
        const auto read = std::from_chars(line.data() + space + 1, line.data() + line.size(), value);
        if (read.ec == std::errc{} && out.emplace(line.substr(0, space), value).second) continue;
      }
      harness_.trace.violate("metrics are well-formed and unique", "{}", line);
    }
    return out;
  }

  // A tenant's series are removed with its sink, so a sink started since the last scrape may reset them.
  bool is_of_a_new_sink(std::size_t sink, std::string_view series) {
    constexpr std::string_view kLabel = "{tenant=\"", kUptime = "\"uptimeMs\":";
    const std::size_t label = series.find(kLabel);
    if (label == std::string_view::npos) return false;
    series.remove_prefix(label + kLabel.size());
    const std::string status = harness_.node.sink_status(sink);
    const std::size_t uptime = status.find(kUptime, status.find(series.substr(0, series.find('"'))));
    if (uptime == std::string::npos) return false;
    return std::stoll(status.substr(uptime + kUptime.size())) * kMsUs <=
           harness_.node.clock().mono_us() - scraped_us_;
  }

  // Counters must not decrease between restarts.
  void compare(std::size_t sink, Samples samples) {
    for (const auto& [name, value] : last_[sink]) {
      const auto now = samples.find(name);
      if (name.find("_total") == std::string::npos || now == samples.end() || now->second >= value) continue;
      if (is_of_a_new_sink(sink, name)) continue;
      harness_.trace.violate("counters are monotonic", "sink {}: {} was {}, is {}", sink, name, value,
                             now->second);
    }
    last_[sink] = std::move(samples);
  }

  Harness& harness_;
  Tasks tasks_;
  std::unique_ptr<Client> client_;
  std::uint64_t boot_ = 0;
  std::int64_t scraped_us_ = 0;
  std::map<std::size_t, Samples> last_;  // by sink
};

}  // namespace

std::unique_ptr<Workload> make_sink_monitor(Harness& harness) {
  return std::make_unique<SinkMonitor>(harness);
}

}  // namespace queen::sim
