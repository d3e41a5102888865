#include "sink/runtime/sink_supervisor.h"

#include <algorithm>
#include <exception>
#include <utility>

#include "base/text.h"

namespace queen::sink {
namespace {

constexpr std::size_t kErrorBytesMax = 512;
constexpr std::int64_t kBackoffMinUs = kSecondUs, kBackoffMaxUs = 30 * kSecondUs;
constexpr std::int64_t kHealthyRunUs = 3600 * kSecondUs;

std::string truncate_error(std::string text) {
  if (text.size() > kErrorBytesMax) text.resize(kErrorBytesMax);
  return to_valid_utf8(text);
}

std::string attempt_error(const UnitSettings& settings, const s3::Attempt& attempt) {
  if (attempt.error == nullptr) return {};
  if (attempt.key.empty()) return format_probe_error(settings, *attempt.error);
  return format_error(fmt::format("{} {}", attempt.op, attempt.key), *attempt.error);
}

s3::HttpSettings glue_client_settings(const UnitSettings& settings) {
  s3::HttpSettings out;
  out.untrusted_endpoint = settings.untrusted_endpoint;
  out.aws_service = "glue";
  out.aws = static_cast<const s3::BucketSettings&>(settings);
  return out;
}

Logger scope_of(const Logger& log, const std::string& tenant) {
  return tenant == kDefaultTenant ? log : log.with_field({"tenant", tenant});
}

}  // namespace

// A sink's clients and state, which are created anew each time that it starts or restarts.
struct SinkSupervisor::Instance {
  Instance(const SupervisorParts& parts, const UnitOwner& owner, const UnitSettings& settings,
           StatusBoard& board, const Logger& log, std::unique_ptr<BrokerPort> port)
      : broker(std::move(port)),
        store(parts.store(observed_client(parts, owner, settings, board))),
        glue(settings.glue.database.empty() ? nullptr : parts.glue(glue_client_settings(settings))),
        calls(*broker, parts.executor, kv_observer(parts, board)),
        urgent_calls(*broker, parts.urgent != nullptr ? *parts.urgent : parts.executor,
                     kv_observer(parts, board)),
        requests(*store, parts.executor),
        sink{.unit = settings,
             .node = parts.node,
             .tenant = owner.tenant,
             .version = parts.version,
             .executor = parts.executor,
             .builders = parts.builders,
             .random = parts.random,
             .log = log,
             .calls = calls,
             .store = requests,
             .glue = glue.get(),
             .shared = parts.shared,
             .board = board,
             .crash = parts.crash,
             .claims = {},
             .rebalancer = Rebalancer(parts.node.lease_ttl_us),
             .limit = {},
             .renewer = LeaseRenewer(urgent_calls, parts.node.queue_lease_ttl_us(), log)},
        unit(sink) {}

  static BrokerCalls::OnKv kv_observer(const SupervisorParts& parts, StatusBoard& board) {
    return [&parts, &board](bool puts, const std::string& error) {
      board.record_kv_call(puts, error, parts.executor.clock());
    };
  }

  static s3::ClientSettings observed_client(const SupervisorParts& parts, const UnitOwner& owner,
                                            const UnitSettings& settings, StatusBoard& board) {
    s3::ClientSettings out = client_settings(settings, parts.node);
    out.on_attempt = [&parts, &settings, &board, tenant = owner.tenant](const s3::Attempt& attempt) {
      parts.shared.metrics.count_request(tenant, attempt.op, attempt.status);
      board.record_attempt(attempt, attempt_error(settings, attempt), parts.executor.clock().wall_us());
    };
    return out;
  }

  std::unique_ptr<BrokerPort> broker;
  std::unique_ptr<s3::ObjectStore> store;
  std::unique_ptr<s3::HttpClient> glue;
  BrokerCalls calls, urgent_calls;
  StoreCalls requests;
  SinkContext sink;
  SinkUnit unit;
};

SinkSupervisor::SinkSupervisor(const SupervisorParts& parts, UnitOwner owner, Result<UnitSettings> settings)
    : parts_(parts),
      owner_(std::move(owner)),
      log_(scope_of(parts.log, owner_.tenant)),
      interrupt_(parts.executor),
      board_(settings ? settings->max_window_us : 0) {
  state_.tenant = owner_.tenant;
  state_.source = owner_.source;
  state_.workspace = owner_.workspace;
  if (settings) {
    settings_ = std::move(*settings);
    const std::string& url = settings_->registry.url;
    schemas_ = std::make_shared<TenantSchemas>(parts.executor.clock(), url,
                                               url.empty() ? nullptr : parts.registry(*settings_));
    lake_ = std::make_shared<TenantLake>(owner_.tenant, *settings_, parts.node, parts.store, schemas_);
  } else {
    state_.error = truncate_error(settings.error().what);
    state_.phase = "error";
  }
}

SinkSupervisor::~SinkSupervisor() = default;

void SinkSupervisor::update_state(const std::function<void(UnitState&)>& change) {
  const MutexLock lock(mutex_);
  change(state_);
}

void SinkSupervisor::stop() {
  interrupt_.stop();
  if (instance_) instance_->unit.stop();
}

void SinkSupervisor::review_duty() {
  if (off_duty_) return interrupt_.hand_off();
  if (!instance_ || parts_.duty(owner_.tenant) == Duty::run) return;
  off_duty_ = true;
  instance_->unit.stop();
}

// Waits while this node is not to run the tenant's sink, until review_duty() or stop() is called. The sink's
// earlier status is cleared first, because it would be out of date.
Task<void> SinkSupervisor::stand_by(Duty duty) {
  update_state([](UnitState& state) {
    state.phase = "standby";
    state.backoff_us = 0;
  });

  const SinkStatus last = status();
  for (const auto& [queue, row] : last.board.queues) {
    board_.forget_queue(queue);
    board_.health_forget(queue);
  }
  board_.forget_failures();
  board_.forget_kv_calls();
  board_.set_bucket({});
  board_.set_assignment({});
  board_.set_unknown_losses({});
  parts_.shared.metrics.forget(owner_.tenant);

  if (duty == Duty::standby && owner_.registration.on_attempted) owner_.registration.on_attempted();
  co_await interrupt_.pause(kHealthyRunUs);
}

// Runs the sink once. Returns the reason if it exits unexpectedly.
Task<std::string> SinkSupervisor::run_once() {
  std::string why;
  try {
    auto port = parts_.broker(owner_.tenant);
    off_duty_ = !port;
    if (off_duty_) co_return why;
    instance_ = std::make_unique<Instance>(parts_, owner_, *settings_, board_, log_, std::move(port));
    instance_->sink.schemas = schemas_;
    co_await instance_->unit.run(owner_.registration);
    why = instance_->unit.failure();
  } catch (const std::exception& thrown) {
    why = thrown.what();
  }
  if (why.empty() && !interrupt_.stopping()) why = "the sink exited unexpectedly";
  co_return why;
}

Task<RestartLoop::End> SinkSupervisor::run_or_stand_by() {
  interrupt_.hand_off_done();
  const Duty duty = parts_.duty(owner_.tenant);
  off_duty_ = duty != Duty::run;
  if (off_duty_) {
    co_await stand_by(duty);
    co_return RestartLoop::End::yielded;
  }

  parts_.shared.metrics.begin_tenant(owner_.tenant);
  running_since_us_ = parts_.executor.clock().mono_us();
  update_state([](UnitState& state) {
    state.phase = "running";
    state.backoff_us = 0;
  });
  exit_reason_ = truncate_error(co_await run_once());
  instance_.reset();
  if (off_duty_) co_return RestartLoop::End::yielded;

  const bool was_healthy = parts_.executor.clock().mono_us() - running_since_us_ >= kHealthyRunUs;
  co_return was_healthy ? RestartLoop::End::failed_after_working : RestartLoop::End::failed;
}

Task<void> SinkSupervisor::wait_to_restart(std::int64_t us) {
  update_state([&](UnitState& state) {
    state.phase = "backoff";
    state.last_exit = exit_reason_;
    state.backoff_us = us;
    ++state.restarts;
  });
  log_.error("sink_restarted", {{"reason", exit_reason_}, {"backoff_ms", us / 1000}});
  co_await interrupt_.pause(us);
}

Task<void> SinkSupervisor::run() {
  if (!settings_) {
    log_.error("sink_not_started", {{"cluster", owner_.workspace}, {"error", status().unit.error}});
    while (!interrupt_.stopping()) co_await interrupt_.pause(kHealthyRunUs);
    co_return;
  }

  log_.info(start_line(*settings_, parts_.node, owner_.tenant, parts_.version));
  RestartLoop loop{.backoff = Backoff(kBackoffMinUs, kBackoffMaxUs),
                   .stopping = [this] { return interrupt_.stopping(); },
                   .attempt = [this] { return run_or_stand_by(); },
                   .pause = [this](std::int64_t us) { return wait_to_restart(us); }};
  co_await loop.run();

  update_state([](UnitState& state) {
    state.phase = "stopped";
    state.backoff_us = 0;
  });
}

SinkStatus SinkSupervisor::status() const {
  MutexLock lock(mutex_);
  UnitState unit = state_;
  const std::int64_t mono = parts_.executor.clock().mono_us();
  if (unit.phase == "running") unit.uptime_us = mono - running_since_us_;
  lock.unlock();
  return {unit, board_.snapshot(mono)};
}

std::string SinkSupervisor::status_json() const {
  const SinkStatus now = status();
  const NodeState node{
      .node = parts_.node, .version = parts_.version, .buffered_bytes = parts_.shared.memory.total()};
  return unit_json(now.unit, settings_ ? &*settings_ : nullptr, node, now.board);
}

bool SinkSupervisor::healthy() const {
  const StatusBoard::Snapshot now = board_.snapshot(parts_.executor.clock().mono_us());
  return settings_ && now.health.ok && now.bucket.reachable.value_or(true);
}

}  // namespace queen::sink
