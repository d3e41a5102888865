#include <fmt/format.h>

#include <algorithm>

#include "advice/rules.h"
#include "base/quoting.h"

namespace queen::advice {
namespace {

// The default max_wal_size, so a slot that is further behind makes the database keep more WAL than usual.
constexpr std::uint64_t kSlotLagBytesMax = std::uint64_t{1} << 30;

// Adds advice about one connector.
struct ConnectorAdviser {
  const ConnectorFacts& connector;
  AdviceList& out;

  void add(Rule rule, Severity severity, std::string title, std::string remedy,
           std::optional<std::string> error = {}) const {
    out.add({.rule = rule,
             .severity = severity,
             .subject = {.connector = connector.name},
             .title = std::move(title),
             .remedy = std::move(remedy),
             .command = queenctl_line("connector describe", {connector.name}),
             .error = std::move(error)});
  }
};

std::string_view remedy_for_connector_error(std::string_view code) {
  constexpr std::array<std::string_view, 4> kGaps{"slot_lost", "slot_invalidated", "slot_ahead",
                                                  "system_changed"};
  if (std::ranges::count(kGaps, code) > 0)
    return "Changes are missing, and only queenctl connector resync continues the source. That copies the "
           "tables again, and ends each with a marker for the rows that were deleted meanwhile.";
  if (code == "refused")
    return "Make room, or raise the limit that the error names. It then goes on by itself, and loses "
           "nothing.";
  if (code == "connection" || code == "authentication" || code == "egress")
    return "Check that the database runs, and the connector's host, user and password. It retries by itself.";
  if (code == "slot_in_use")
    return "Stop the other reader of the slot, which pg_replication_slots shows as active_pid. The session "
           "of a node that has failed ends within a minute.";
  if (code == "unseal")
    return "Add the missing key to QUEEN_ENCRYPTION_OLD_KEYS on every node, or send the password again.";
  return "Correct what the error names. It retries by itself.";
}

std::string_view remedy_for_delivery_error(std::string_view code) {
  if (code == "connection" || code == "endpoint")
    return "Check that the endpoint runs, and its URL. Delivery goes on by itself, and makes no dead letters "
           "meanwhile.";
  if (code == "authentication") return "Give the connector the secret or header that the endpoint expects.";
  if (code == "egress") return "Add the host to QUEEN_CONNECTORS_PRIVATE_ENDPOINTS, or use a public address.";
  if (code == "throttled") return "If this lasts, lower sink.concurrency, or give the group a rate limit.";
  if (code == "unseal")
    return "Add the missing key to QUEEN_ENCRYPTION_OLD_KEYS on every node, or send the secrets again.";
  if (code == "restored")
    return "If this broker has replaced the original, enable it. If this is a rehearsal, leave it disabled.";
  return remedy_for_connector_error(code);
}

void advise_on_connector_error(const ConnectorAdviser& advise) {
  const ConnectorFacts& connector = advise.connector;
  const std::optional<ConnectorErrorFacts>& error = connector.status.error;
  if (!error) return;

  if (connector.engine == "http") {
    advise.add(error->code == "restored" ? Rule::connector_restored : Rule::connector_error,
               error->code == "throttled" ? Severity::warning : Severity::failure,
               fmt::format("The HTTP delivery {} is paused with {}", connector.name, error->code),
               std::string(remedy_for_delivery_error(error->code)), error->message);
    return;
  }

  // A sink reports a held partition as an error, but goes on with the others.
  if (connector.status.held > 0 && error->code == "statement") {
    advise.add(
        Rule::connector_held, Severity::failure,
        fmt::format("The sink {} is stopped in {}", connector.name,
                    counted(connector.status.held, "partition")),
        "The table refuses a message, and later ones of its partition wait behind it. Correct the table, "
        "or pass the message with queenctl partition skip.",
        error->message);
    return;
  }

  if (error->code == "restored") {
    advise.add(
        Rule::connector_restored, Severity::failure,
        fmt::format("The {} {} is disabled after a restore or a recovery", connector.kind, connector.name),
        "If this broker has replaced the original, PUT the connector again; a source then usually "
        "needs a resync. Until then its slot keeps the database's WAL. If this is a rehearsal, leave it "
        "disabled.");
    return;
  }
  advise.add(Rule::connector_error, Severity::failure,
             fmt::format("The {} {} has stopped with {}", connector.kind, connector.name, error->code),
             std::string(remedy_for_connector_error(error->code)), error->message);
}

void advise_on_slot(const ConnectorAdviser& advise) {
  const std::string& name = advise.connector.name;
  const ConnectorStatusFacts& status = advise.connector.status;
  if (!status.slot_lag_bytes) return;

  if (*status.slot_lag_bytes > kSlotLagBytesMax) {
    const bool is_reading = status.phase == "streaming" || status.phase == "snapshot";
    advise.add(Rule::slot_lag, is_reading ? Severity::warning : Severity::failure,
               fmt::format("The slot of {} keeps {:.1f} GiB of WAL on the database's disk", name,
                           static_cast<double>(*status.slot_lag_bytes) / (1 << 30)),
               is_reading
                   ? "The source is behind, or a long transaction is open in the database. See whether "
                     "the lag falls."
                   : "It grows until the source runs again. Repair or enable the source, or delete it, "
                     "which drops the slot.");
  }

  if (status.slot_bounded == false)
    advise.add(
        Rule::slot_unbounded, Severity::warning,
        fmt::format("The slot of {} can fill the database's disk", name),
        "Limit the WAL that it may keep, such as with ALTER SYSTEM SET max_slot_wal_keep_size = '20GB'; "
        "SELECT pg_reload_conf(). A source that falls further behind needs a resync.");
}

// Reports what a connector has not passed on.
void advise_on_omissions(const ConnectorAdviser& advise) {
  const std::string& name = advise.connector.name;
  const ConnectorStatusFacts& status = advise.connector.status;

  if (!status.alarms.empty())
    advise.add(
        Rule::connector_alarm, Severity::failure,
        fmt::format("The {} {} has {}", advise.connector.kind, name, counted(status.alarms.size(), "alarm")),
        "Each says what has happened, and what is left to do. Afterwards run queenctl connector acknowledge.",
        status.alarms.back().message);
  if (status.rejected > 0)
    advise.add(
        Rule::outbox_rejected, Severity::warning,
        fmt::format("The source {} has rejected {} of an outbox", name, counted(status.rejected, "row")),
        fmt::format("They are in the queue pg-{}.rejected, each with its error. Correct the application, "
                    "and insert them again.",
                    name));

  if (status.missed > 0)
    advise.add(Rule::connector_loss, Severity::failure,
               fmt::format("The sink {} has missed {}", name, counted(status.missed, "message")),
               "Its table lacks them. If a seek has passed them, seek its group back. If retention, a purge "
               "or an erasure has removed them, send them again, such as with a "
               "resync of their source, and lengthen the retention.");
}

}  // namespace

bool ConnectorFacts::uses(std::string_view queue) const {
  const auto writes_to_it = [queue](const SourceTableFacts& table) {
    const auto* outbox = std::get_if<OutboxFacts>(&table.outbox);
    return table.queue == queue || (outbox != nullptr && std::ranges::count(outbox->queues, queue) > 0);
  };
  return (sink && sink->queue == queue) || (source && std::ranges::any_of(source->tables, writes_to_it));
}

void advise_on_connector(const ConnectorFacts& connector, AdviceList& out) {
  const ConnectorAdviser advise{.connector = connector, .out = out};
  advise_on_connector_error(advise);
  advise_on_slot(advise);
  advise_on_omissions(advise);
}

}  // namespace queen::advice
