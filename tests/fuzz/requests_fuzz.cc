// Sequences of requests over every API route, through planner, log, apply, checkpoint and restart. The node
// runs in virtual time on an in-memory disk. QUEEN_FUZZ_TRACE=1 prints each request and response.
#include <cstdlib>

#include "api/route.h"
#include "base/async/fair_pool.h"
#include "base/async/pool.h"
#include "base/invariant.h"
#include "broker/health.h"
#include "broker/settings.h"
#include "crash/disk_checkpoint.h"
#include "crypto/payload_cipher.h"
#include "fuzz/request_generator.h"
#include "http/detail/responder_impl.h"
#include "machine/verify/check_state.h"
#include "sim/runtime/scheduler.h"
#include "store/store.h"
#include "support/ram_disk.h"

namespace queen::fuzz {
namespace {

constexpr int kActionsMax = 48;
constexpr std::uint64_t kStepsMax = 1'000'000;  // per wait; more indicates a livelock

const std::vector<api::Route>& all_routes() {
  static const std::vector<api::Route> routes = api::api_routes();
  return routes;
}

class FuzzedNode {
 public:
  void boot() {
    static const auto cipher = crypto::PayloadCipher::from_hex(std::string(64, '7'));
    broker::Settings settings;
    settings.directory = "/data";
    settings.executors = &process_;
    settings.checkpoint_home = &checkpoints_;
    settings.cipher = cipher->get();
    settings.logs.segment_bytes = 4096;
    settings.logs.prealloc_bytes = 0;
    settings.retention.interval_us = kSecondUs;
    auto opened = broker::Broker::open(settings, disk_, clock_, random_, Logger(null_log(), "broker"), {});
    INVARIANT(opened.has_value(), "the node does not boot: {}", opened.error().what);
    broker_ = std::move(*opened);
    timers_ = process_.thread("calls");
    api::ApiSettings api;
    api.tenancy_header = true;
    api.cipher = cipher->get();
    context_.reset(new api::Context{*broker_, clock_, random_, *timers_, api, Logger(null_log(), "api")});
    parser_threads_.stop();  // so that it runs its work inline
    api::add_routes(routes_.emplace(), all_routes(), context_, parsers_);
  }

  // Returns nullopt for an idle long poll, after disconnecting its client.
  std::optional<http::Response> call(http::Request request) {
    const auto received = std::make_shared<std::optional<http::Response>>();
    const auto client = std::make_shared<http::Responder::Impl>();
    client->done = [received, &gone = client->disconnected](http::Response response) {
      if (const auto undelivered = std::move(response.undelivered); undelivered && !gone)
        undelivered->run = nullptr;
      *received = std::move(response);
    };
    const http::Handler& handler = *routes_->match(request);
    handler(std::move(request), http::Responder(client));
    const std::int64_t deadline_us = scheduler_.now_us() + 200 * kMsUs;
    UniqueFunction<void()> disconnect;
    run_until([&] {
      const MutexLock lock(client->mutex);
      if (!*received && !disconnect && scheduler_.now_us() > deadline_us)
        disconnect = std::exchange(client->disconnect_callback, {});
      return *received || disconnect;
    });
    if (*received) return *received;
    client->disconnected = true;
    disconnect();
    return std::nullopt;
  }

  // Jumps ahead, then runs long enough for timers, retention and a checkpoint.
  void pass_time(std::int64_t us) {
    scheduler_.pass(us);
    const std::int64_t until_us = scheduler_.now_us() + 1'100 * kMsUs;
    run_until([&] { return scheduler_.now_us() >= until_us; });
  }

  void stop() {
    broker_->drain();
    context_->ephemeral.release_pops();
    broker_->stop();
    timers_->stop();
    routes_.reset();
    context_.reset();
    broker_.reset();
  }

  void lose_power() {
    const std::string cause = broker_->admin().health().stopped_cause;
    INVARIANT(cause.empty(), "the node stopped: {}", cause);
    disk_.power_off_after(0);
    stop();
    disk_.crash();
  }

  // Requires stop().
  void check_checkpoint() {
    store::Store store;
    INVARIANT(checkpoints_.open("/data/store").value()->load(store).has_value(),
              "the checkpoint does not load");
    FindingList findings;
    machine::check_state(store, "", findings);
    for (const Finding& finding : findings.all)
      INVARIANT(finding.severity != Severity::damage, "{}: {}", finding.keyspace, finding.what);
  }

 private:
  void run_until(const std::function<bool()>& done) {
    INVARIANT(scheduler_.run_until(done, kStepsMax), "no progress");
  }

  sim::Scheduler scheduler_{1};
  sim::SimClock clock_{scheduler_, 0};
  sim::Process process_{scheduler_, clock_, 0};
  SeededRandom random_{1};
  disk::RamDisk disk_;
  crash::DiskCheckpoints checkpoints_{disk_};
  std::unique_ptr<Executor> timers_;
  std::unique_ptr<broker::Broker> broker_;
  api::SharedContext context_;
  ThreadPool parser_threads_{"parse", 1};
  FairPool parsers_{parser_threads_, 1, clock_};
  std::optional<http::Routes> routes_;
};

const api::Route& pick_route(FuzzedDataProvider& input) {
  const auto& routes = all_routes();
  if (input.ConsumeIntegralInRange(0, 1) > 0)
    return routes[input.ConsumeIntegralInRange<std::size_t>(0, routes.size() - 1)];
  // These create the state that the other routes act on.
  const auto pattern = input.PickValueInArray<std::string_view>(
      {"/api/v1/push", "/api/v1/pop/queue/:queue", "/api/v1/ack", "/api/v1/configure", "/api/v1/transaction",
       "/streams/v1/queries", "/streams/v1/cycle", "/api/v1/dlq"});
  return *std::ranges::find(routes, pattern, &api::Route::pattern);
}

void send_request(FuzzedNode& node, RequestGenerator& generator, const api::Route& route) {
  static const bool trace = std::getenv("QUEEN_FUZZ_TRACE") != nullptr;
  static simdjson::dom::parser parser;
  http::Request request = generator.request_for(route);
  if (trace) fmt::print(stderr, "> {}?{} {}\n", request.path, request.query, request.body);
  const auto response = node.call(std::move(request));
  if (!response) return;
  if (trace) fmt::print(stderr, "< {} {}\n", response->status, response->body);
  INVARIANT(response->status != 500, "{}: {}", route.pattern, response->body);
  if (response->content_type == "application/x-queen-pop") return;  // binary frames
  INVARIANT(is_utf8(response->body), "{}: the response is not UTF-8", route.pattern);
  if (simdjson::dom::element body; parser.parse(response->body).get(body) == simdjson::SUCCESS)
    generator.learn(body);
}

void run(FuzzedDataProvider input) {
  RequestGenerator generator(input);
  FuzzedNode node;
  node.boot();
  for (int i = 0; i < kActionsMax && input.remaining_bytes() > 0; ++i) {
    const int action = input.ConsumeIntegralInRange(0, 63);
    if (action < 59) {
      send_request(node, generator, pick_route(input));
    } else if (action < 63) {
      node.pass_time(input.PickValueInArray<std::int64_t>({0, kMinuteUs, 2 * kHourUs, 40 * kDayUs}));
    } else {
      node.lose_power();
      node.boot();
    }
  }
  node.lose_power();
  node.boot();
  node.stop();
  node.check_checkpoint();
}

}  // namespace
}  // namespace queen::fuzz

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  queen::fuzz::run(FuzzedDataProvider(data, size));
  return 0;
}
