#include "connector/service/runner.h"

#include "base/text.h"
#include "base/time_units.h"
#include "broker/pipeline/submit.h"
#include "connector/model/alarms.h"
#include "connector/model/keys.h"
#include "connector/service/editor.h"

namespace queen::connector {
namespace {

constexpr std::int64_t kFirstBackoffUs = 250 * kMsUs, kBackoffMaxUs = 10 * kSecondUs;
// A run that has worked for this long, or has moved a message, was not just another failed attempt.
constexpr std::int64_t kSettledRunUs = 2 * kSecondUs;
// How often a connector that does not run is observed.
constexpr std::int64_t kObserveUs = 5 * kSecondUs;

// Keeps the counts.
Status continued_status(Status first, const Status& earlier) {
  first.errors = earlier.errors;
  first.messages = earlier.messages;
  return first;
}

}  // namespace

Status first_status(const Engine& engine, Standing standing, std::int64_t since_us) {
  Status status;
  status.since_us = since_us;
  if (standing == Standing::disabled || standing == Standing::restored) status.phase = Phase::disabled;
  if (standing == Standing::restored)
    status.error = Failure{.code = Code::restored, .message = std::string(engine.traits.restored)};
  return status;
}

Runner::Runner(const Service::Parts& parts, qlog::CompressorPool& compressors, broker::Broker& broker,
               Assignment assignment)
    : parts_(parts),
      connector_(std::move(assignment.connector)),
      engine_(parts.engines.of(connector_.document)),
      standing_(assignment.standing),
      status_(continued_status(first_status(engine_, standing_, parts.executor.clock().wall_us()),
                               assignment.earlier.status)),
      context_{.executor = parts.executor,
               .random = parts.random,
               .broker = broker,
               .engines = parts.engines,
               .compressors = compressors,
               .cipher = parts.cipher,
               .plans = connector_.has_plan ? parts.plans : nullptr,
               .log = parts.log.with_target(std::string(engine_.traits.name))
                          .with_field({"tenant", assignment.tenant})
                          .with_field({"connector", connector_.name}),
               .tenant = assignment.tenant,
               .name = connector_.name,
               .node = parts.node,
               .document_version = connector_.version,
               .document_written_us = connector_.updated_us,
               .stop = stop_.get_token(),
               .status = status_},
      worker_(engine_.worker(context_, connector_, assignment.earlier.figures)) {}

bool Runner::is_current(std::uint64_t version) const {
  return version == connector_.version && standing_of(context_.broker, connector_) == standing_;
}

ConnectorReport Runner::report() const {
  ConnectorReport out{.tenant = context_.tenant,
                      .name = connector_.name,
                      .engine = connector_.document.engine,
                      .is_source = connector_.document.is_source,
                      .version = connector_.version,
                      .status = status_,
                      .figures = worker_->figures(),
                      .alarms = find_alarms(context_.broker, context_.tenant, connector_.name).size()};
  // A message may quote the server, and is shown as JSON.
  if (auto& error = out.status.error) error->message = to_valid_utf8(error->message);
  return out;
}

Task<void> Runner::run() {
  if (standing_ == Standing::runs || standing_ == Standing::deleting) {
    next_look_us_ = context_.clock().mono_us();
    RestartLoop loop{.backoff = Backoff(kFirstBackoffUs, kBackoffMaxUs),
                     .stopping = [this] { return stopping(); },
                     .attempt = [this] { return attempt_and_report(); },
                     .pause = [this](std::int64_t us) { return context_.pause(us); }};
    co_return co_await loop.run();
  }

  while (!stopping()) {
    if (standing_ == Standing::disabled && worker_->can_observe()) co_await observe();
    co_await context_.pause(kObserveUs);
  }
}

Task<RestartLoop::End> Runner::attempt_and_report() {
  Clock& clock = context_.clock();
  const std::int64_t began_us = clock.mono_us();
  const std::uint64_t messages_before = status_.messages;
  RunResult<void> result = co_await attempt();
  if (stopping()) co_return RestartLoop::End::yielded;

  const bool was_working = !status_.error && status_.phase != Phase::connecting;
  const bool has_worked =
      (was_working && clock.mono_us() - began_us >= kSettledRunUs) || status_.messages > messages_before;

  // A run fails when its document is replaced under it. That is no error of the connector.
  const auto row = find_connector_row(context_.broker, context_.tenant, document_key(connector_.name));
  if (!result && row && row->version == connector_.version) context_.report(std::move(result).error());

  // A source that keeps failing may make the other system keep more and more for it.
  if (status_.error && worker_->can_observe() && clock.mono_us() >= next_look_us_) {
    co_await observe();
    next_look_us_ = clock.mono_us() + kObserveUs;
  }
  co_return has_worked ? RestartLoop::End::failed_after_working : RestartLoop::End::failed;
}

// Returns nullopt if the assignment is out of date, in which case the supervisor is about to stop this
// runner. The barrier keeps a node that only believes that it leads from releasing what a newer source needs.
Task<RunResult<std::optional<std::string>>> Runner::current_secret() {
  const auto caught_up = co_await return_to(context_.executor, context_.broker.queries().barrier());
  if (!caught_up) co_return Failure{.code = Code::broker, .message = caught_up.error().error};

  const auto row = find_connector_row(context_.broker, context_.tenant, document_key(connector_.name));
  if (stopping() || !row || !is_current(row->version)) co_return std::optional<std::string>();

  auto secret = unseal(parts_.cipher, context_.tenant, connector_);
  if (secret) co_return secret;
  co_return Failure{
      .code = Code::unseal,
      .message = fmt::format("this node cannot decrypt the stored {0}; give it the encryption key that "
                             "was in use when the {0} was set, or PUT the connector with its {0}",
                             engine_.traits.secret),
      .needs_operator = true};
}

Task<RunResult<void>> Runner::attempt() {
  const auto secret = co_await current_secret();
  if (!secret) co_return secret.error();
  if (!*secret) co_return {};
  if (standing_ == Standing::deleting) co_return co_await release_and_forget(**secret);

  if (connector_.has_plan && parts_.plans == nullptr)
    co_return Failure{.code = Code::refused,
                      .message =
                          "the leader cannot apply the tenant's plan, because it does not run the "
                          "proxy; set QUEEN_PROXY_EMBEDDED on every node",
                      .needs_operator = true};
  co_return co_await worker_->run(**secret);
}

Task<RunResult<void>> Runner::release_and_forget(const std::string& secret) {
  if (auto released = co_await worker_->release(secret); !released) co_return released;

  machine::Command command =
      context_.command(forget_connector(engine_, context_.broker, context_.tenant, connector_));
  const auto forgotten = co_await context_.submit(std::move(command));
  if (!forgotten) co_return Failure{.code = Code::broker, .message = forgotten.error().error};

  context_.log.info("source_deleted");
  co_return {};
}

// A failure must not replace the error that says why the connector does not run.
Task<void> Runner::observe() {
  const auto secret = co_await current_secret();
  if (secret && *secret) co_await worker_->observe(**secret);
}

}  // namespace queen::connector
