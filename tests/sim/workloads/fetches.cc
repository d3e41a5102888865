#include "sim/workloads/fetches.h"

#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

constexpr int kFetchesMax = 20;
constexpr std::int64_t kFetchPauseUsMax = 800 * kMsUs;

class FetchesWorkload final : public Workload {
 public:
  explicit FetchesWorkload(Harness& harness)
      : harness_(harness), tasks_(harness.clients.lane), client_(harness.new_client()) {}

  std::string_view name() const override { return "fetches"; }
  void start() override { tasks_.start(run()); }
  bool ended() const override { return tasks_.ended(); }
  void check() override {}

 private:
  Task<void> run();
  Task<void> fetch(PartitionName where, std::uint64_t known_end);

  Harness& harness_;
  Tasks tasks_;
  std::unique_ptr<Client> client_;
};

Task<void> FetchesWorkload::run() {
  for (int i = 0; i < kFetchesMax && !harness_.quiet && !harness_.trace.failed(); ++i) {
    if (const auto ends = harness_.messages.known_ends(); !ends.empty()) {
      const auto& [where, end] = ends[client_->rng().below(ends.size())];
      tasks_.start(fetch(where, end));
    }
    co_await client_->sleep(client_->rng().between(0, kFetchPauseUsMax));
  }
}

Task<void> FetchesWorkload::fetch(PartitionName where, std::uint64_t known_end) {
  using Read = std::optional<PartitionRead>;
  Client::Start<Read> start = [this, where](SimNode& node, UniqueFunction<void(Read)> done) {
    queen::start(node.broker().queries().barrier(),
                 [this, where, &node, done = std::move(done)](const RequestResult<void>& passed) mutable {
                   done(passed && !node.powered_off() ? harness_.messages.read(node, where) : std::nullopt);
                 });
  };
  ++harness_.calls;
  const auto reply = co_await client_->call<Read>(std::move(start), kCallTimeoutUs);
  if (!reply || !reply->value) co_return;
  ++harness_.responses;
  const PartitionRead& log = *reply->value;
  if (log.end < known_end || log.log_start + log.records.size() != log.end)
    harness_.trace.violate("fetches are linearizable",
                           "{}/{}: {} records of [{}, {}), but offset {} was known", where.queue,
                           where.partition, log.records.size(), log.log_start, log.end, known_end - 1);
  for (const LogRecord& record : log.records) harness_.messages.seen(where, record);
}

}  // namespace

std::unique_ptr<Workload> make_fetches(Harness& harness) {
  return std::make_unique<FetchesWorkload>(harness);
}

}  // namespace queen::sim
