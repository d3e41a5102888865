#include "sink/sink.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdlib>
#include <mutex>
#include <utility>

#include "base/text.h"
#include "sink/monitoring/metrics.h"
#include "sink/runtime/tenant_sinks.h"

namespace queen::sink {
namespace {

void abort_here(CrashPoint /*point*/) {
  std::abort();
}

SupervisorParts supervisor_parts(const SinkSettings& settings, SinkParts& parts, SinkNode& shared,
                                 Executor& executor, Random& random, const Logger& log, std::string version) {
  if (parts.builders.empty()) parts.builders.push_back(&executor);
  if (!parts.crash) parts.crash = abort_here;
  return {.node = settings.node,
          .version = std::move(version),
          .executor = executor,
          .builders = std::move(parts.builders),
          .random = random,
          .log = log,
          .shared = shared,
          .crash = std::move(parts.crash),
          .broker = std::move(parts.broker),
          .store = std::move(parts.store)};
}

class Manager final : public SinkManager {
 public:
  Manager(SinkSettings settings, SinkParts parts, Executor& executor, Random& random, Logger log,
          std::string version)
      : settings_(std::move(settings)),
        executor_(executor),
        log_(std::move(log)),
        shared_(executor, settings_.node),
        parts_(supervisor_parts(settings_, parts, shared_, executor, random, log_, std::move(version))),
        units_(executor) {
    if (settings_.environment) {
      UnitOwner owner{.tenant = std::string(kDefaultTenant),
                      .source = "env",
                      .cluster = "",
                      .registration = {executor.clock().wall_us(), executor.clock().mono_us(),
                                       std::move(parts.on_registered)}};
      environment_ = std::make_unique<SinkSupervisor>(parts_, std::move(owner), *settings_.environment);
    }
    if (parts.control_plane != nullptr)
      tenants_ = std::make_unique<TenantSinks>(parts_, *parts.control_plane, parts.cipher);
  }

  void start() override {
    executor_.post([this] { begin(); });
  }

  void drain(UniqueFunction<void()> done) override {
    executor_.post([this, done = std::move(done)]() mutable {
      drained_ = std::move(done);
      if (environment_) environment_->stop();
      if (tenants_) tenants_->stop();
      if (!running_) return finish("stopped");
      executor_.post_after(settings_.node.shutdown_grace_us, [this] {
        if (!drained_) return;
        log_.warn("not stopped inside the grace", {{"grace_ms", settings_.node.shutdown_grace_us / 1000}});
        finish("running");
      });
    });
  }

  std::string status_json() const override {
    const std::string error = tenants_ ? tenants_->error() : std::string();
    std::string out = fmt::format(
        R"({{"mode":"in-process","phase":"{}","threads":{},"controlPlane":{{"error":{}}},"sinks":[)", phase(),
        settings_.node.threads, error.empty() ? "null" : json_string(error));
    bool first = true;
    each_unit([&](const SinkSupervisor& unit) {
      if (!first) out += ',';
      first = false;
      out += unit.status_json();
    });
    return out + "]}";
  }

  std::string metrics_text() const override {
    SinkQueues running;
    each_unit([&](const SinkSupervisor& unit) { running[unit.tenant()] = unit.running_queues(); });
    return sink::metrics_text(shared_.metrics.snapshot(), running, shared_.memory.total(),
                              executor_.clock().wall_us());
  }

  bool healthy() const override {
    bool healthy = true;
    each_unit([&](const SinkSupervisor& unit) { healthy = healthy && unit.healthy(); });
    return healthy;
  }

  std::optional<SinkStatus> status(std::string_view tenant) const override {
    std::optional<SinkStatus> out;
    each_unit([&](const SinkSupervisor& unit) {
      if (!out && unit.tenant() == tenant) out = unit.status();
    });
    return out;
  }

  bool loading(std::string_view tenant) const override {
    return tenants_ && tenant != kDefaultTenant && tenants_->loading(std::string(tenant));
  }

  std::shared_ptr<TenantLake> lake(std::string_view tenant) const override {
    std::shared_ptr<TenantLake> out;
    each_unit([&](const SinkSupervisor& unit) {
      if (!out && unit.tenant() == tenant) out = unit.lake();
    });
    return out;
  }

 private:
  void begin() {
    log_.info("sink_started",
              {{"threads", settings_.node.threads}, {"environment", settings_.environment.has_value()}});
    if (!settings_.ignored.empty())
      log_.warn("variables_ignored", {{"names", fmt::format("{}", fmt::join(settings_.ignored, ", "))}});
    if (settings_.node.crash_at != CrashPoint::never)
      log_.warn("crash_point_armed", {{"name", name_of(settings_.node.crash_at)}});
    set_phase("running");
    if (!environment_ && !tenants_) return;
    running_ = true;
    spawn(executor_, run_all(), [this] {
      running_ = false;
      finish("stopped");
    });
  }

  Task<void> run_all() {
    if (environment_) units_.start(environment_->run());
    if (tenants_) units_.start(tenants_->run());
    co_await units_.join();
  }

  // Visits the default tenant's sink, then the others in tenant order.
  void each_unit(const std::function<void(const SinkSupervisor&)>& visitor) const {
    if (environment_) visitor(*environment_);
    if (tenants_) tenants_->visit(visitor);
  }

  void finish(const char* phase) {
    set_phase(phase);
    if (!drained_) return;
    auto done = std::exchange(drained_, nullptr);
    done();
  }

  std::string phase() const {
    const std::lock_guard lock(mutex_);
    return phase_;
  }
  void set_phase(const char* phase) {
    const std::lock_guard lock(mutex_);
    phase_ = phase;
  }

  SinkSettings settings_;
  Executor& executor_;
  Logger log_;
  SinkNode shared_;
  SupervisorParts parts_;
  TaskGroup units_;
  std::unique_ptr<SinkSupervisor> environment_;
  std::unique_ptr<TenantSinks> tenants_;
  bool running_ = false;            // on the executor
  UniqueFunction<void()> drained_;  // on the executor
  mutable std::mutex mutex_;        // guards phase_
  std::string phase_ = "starting";
};

}  // namespace

std::unique_ptr<SinkManager> make_sink(SinkSettings settings, SinkParts parts, Executor& executor,
                                       Random& random, Logger log, std::string version) {
  log = log.with_target("queen-s3");
  return std::make_unique<Manager>(std::move(settings), std::move(parts), executor, random, std::move(log),
                                   std::move(version));
}

}  // namespace queen::sink
