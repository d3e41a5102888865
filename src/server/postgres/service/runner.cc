#include "postgres/service/runner.h"

#include "base/text.h"
#include "base/time_units.h"
#include "broker/pipeline/submit.h"
#include "postgres/model/keys.h"
#include "postgres/model/origin.h"
#include "postgres/service/editor.h"
#include "postgres/sink/sink.h"
#include "postgres/source/source.h"

namespace queen::postgres {
namespace {

constexpr std::int64_t kFirstBackoffUs = 250 * kMsUs, kBackoffMaxUs = 10 * kSecondUs;
// A run that has worked for this long, or has moved a message, was not just another failed attempt.
constexpr std::int64_t kSettledRunUs = 2 * kSecondUs;
// How often the slot of a source that does not run is read.
constexpr std::int64_t kSlotLookUs = 5 * kSecondUs;

bool is_working_phase(Phase phase) {
  return phase == Phase::snapshot || phase == Phase::streaming || phase == Phase::running;
}

bool may_reach_database(const std::optional<ConnectorError>& error) {
  return !error || (error->code != Code::connection && error->code != Code::authentication &&
                    error->code != Code::egress);
}

// Keeps the counts and the slot's lag, which must not seem to vanish when a source is disabled.
Status continued_status(Status earlier, Standing standing, std::int64_t now_us) {
  Status first = first_status(standing, now_us);
  earlier.phase = first.phase;
  earlier.since_us = first.since_us;
  earlier.error = std::move(first.error);
  earlier.copy.reset();
  earlier.held = 0;
  return earlier;
}

}  // namespace

Status first_status(Standing standing, std::int64_t since_us) {
  Status status;
  status.since_us = since_us;
  if (standing == Standing::disabled || standing == Standing::restored) status.phase = Phase::disabled;
  if (standing == Standing::restored)
    status.error = ConnectorError{.code = Code::restored, .message = std::string(kRestoredMessage)};
  return status;
}

Runner::Runner(const Service::Parts& parts, qlog::CompressorPool& compressors, broker::Broker& broker,
               Assignment assignment)
    : parts_(parts),
      connector_(std::move(assignment.connector)),
      standing_(assignment.standing),
      status_(continued_status(std::move(assignment.earlier), standing_, parts.executor.clock().wall_us())),
      context_{
          .executor = parts.executor,
          .random = parts.random,
          .broker = broker,
          .compressors = compressors,
          .cipher = parts.cipher,
          .log =
              parts.log.with_field({"tenant", assignment.tenant}).with_field({"connector", connector_.name}),
          .tenant = assignment.tenant,
          .name = connector_.name,
          .node = parts.node,
          .document_version = connector_.version,
          .stop = stop_.get_token(),
          .status = status_,
          .row_bytes_max = parts.row_bytes_max} {}

bool Runner::is_current(std::uint64_t version) const {
  return version == connector_.version && standing_of(context_.broker, connector_) == standing_;
}

ConnectorReport Runner::report() const {
  ConnectorReport out{.tenant = context_.tenant,
                      .name = connector_.name,
                      .is_source = connector_.source() != nullptr,
                      .version = connector_.version,
                      .status = status_};
  // A message may quote the server, and is shown as JSON.
  if (auto& error = out.status.error) {
    error->message = to_valid_utf8(error->message);
    error->sqlstate = to_valid_utf8(error->sqlstate);
  }
  return out;
}

Task<void> Runner::run() {
  if (standing_ == Standing::runs || standing_ == Standing::deleting) co_return co_await keep_trying();

  while (!stopping()) {
    if (standing_ == Standing::disabled) co_await look_at_slot();
    co_await context_.pause(kSlotLookUs);
  }
}

Task<void> Runner::keep_trying() {
  Clock& clock = context_.clock();
  std::int64_t backoff_us = kFirstBackoffUs;
  std::int64_t next_look_us = clock.mono_us();

  while (!stopping()) {
    const std::int64_t began_us = clock.mono_us();
    const std::uint64_t messages_before = status_.messages;
    Done result = co_await attempt();
    if (stopping()) break;

    const bool settled = is_working_phase(status_.phase) && clock.mono_us() - began_us >= kSettledRunUs;
    if (settled || status_.messages > messages_before) backoff_us = kFirstBackoffUs;

    // A run fails when its document is replaced under it. That is no error of the connector.
    const auto row = find_connector_row(context_.broker, context_.tenant, document_key(connector_.name));
    if (!result && row && row->version == connector_.version) context_.report(std::move(result).error());

    // A source that keeps failing keeps the database from discarding its WAL.
    if (status_.error && may_reach_database(status_.error) && clock.mono_us() >= next_look_us) {
      co_await look_at_slot();
      next_look_us = clock.mono_us() + kSlotLookUs;
    }

    co_await context_.pause(backoff_us);
    backoff_us = std::min(2 * backoff_us, kBackoffMaxUs);
  }
}

// Returns nullopt if the assignment is out of date, in which case the supervisor is about to stop this
// runner. The barrier keeps a node that only believes that it leads from dropping the slot of a newer source.
Task<ConnectorResult<std::optional<Document>>> Runner::current_document() {
  const auto caught_up = co_await return_to(context_.executor, context_.broker.queries().barrier());
  if (!caught_up) co_return ConnectorError{.code = Code::broker, .message = caught_up.error().error};

  const auto row = find_connector_row(context_.broker, context_.tenant, document_key(connector_.name));
  if (stopping() || !row || !is_current(row->version)) co_return std::optional<Document>();

  auto document = unseal(parts_.cipher, context_.tenant, connector_);
  if (!document) co_return std::move(document).error();
  co_return std::optional(*std::move(document));
}

Databases::Target Runner::target(const Document& document) const {
  return {
      .tenant = context_.tenant, .name = connector_.name, .document = document, .reach = connector_.reach};
}

Task<Done> Runner::attempt() {
  const auto current = co_await current_document();
  if (!current) co_return current.error();
  if (!*current) co_return Done();
  const Document& document = **current;
  if (standing_ == Standing::deleting) co_return co_await drop_and_forget(document);

  context_.plans = connector_.has_plan ? parts_.plans : nullptr;
  if (connector_.has_plan && parts_.plans == nullptr)
    co_return ConnectorError{.code = Code::refused,
                             .message =
                                 "the leader cannot apply the tenant's plan, because it does not run the "
                                 "proxy; set QUEEN_PROXY_EMBEDDED on every node"};

  if (connector_.source() != nullptr) {
    const auto database = parts_.databases.source(target(document));
    co_return co_await run_source(context_, document, *database);
  }
  const MakeSinkDatabase make_database = [this, &document] {
    return parts_.databases.sink(target(document));
  };
  co_return co_await run_sink(context_, document, make_database);
}

Task<Done> Runner::drop_and_forget(const Document& document) {
  const auto database = parts_.databases.source(target(document));
  if (Done dropped = co_await drop_source(context_, *database); !dropped) co_return dropped;

  machine::Command command = context_.command(forget_connector(context_.broker, context_.tenant, connector_));
  const auto forgotten = co_await context_.submit(std::move(command));
  if (!forgotten) co_return ConnectorError{.code = Code::broker, .message = forgotten.error().error};

  context_.log.info("source_deleted");
  co_return Done();
}

// A failure leaves the last figure. It must not replace the error that says why the source does not run.
Task<void> Runner::look_at_slot() {
  if (connector_.source() == nullptr) co_return;
  const auto current = co_await current_document();
  if (!current || !*current) co_return;

  const auto database = parts_.databases.source(target(**current));
  const Done seen = co_await observe_slot(context_, **current, *database);
  if (!seen) context_.log.debug("slot_not_read", {{"code", name_of(seen.error().code)}});
}

}  // namespace queen::postgres
