#include "postgres/service/worker.h"

#include "base/text.h"
#include "postgres/model/document_json.h"
#include "postgres/sink/hazards.h"
#include "postgres/sink/sink.h"
#include "postgres/source/source.h"

namespace queen::postgres {
namespace {

Document with_password(const connector::Document& document, const std::string& password) {
  Document out = settings_of(document);
  out.connection.password = password;
  return out;
}

connector::RunResult<void> run_result(const ConnectorResult<void>& result) {
  if (result) return {};
  connector::Failure failure = result.error();
  return failure;
}

class DatabaseWorker final : public connector::Worker {
 public:
  // Keeps the counts and the slot's lag, which must not seem to vanish when a source is disabled.
  DatabaseWorker(Databases& databases, std::size_t row_bytes_max, const connector::Context& context,
                 const connector::StoredConnector& stored, Figures earlier)
      : databases_(databases),
        stored_(stored),
        figures_(std::move(earlier)),
        context_{context, figures_, row_bytes_max} {
    figures_.copy.reset();
    figures_.held = 0;
    figures_.advice.clear();
  }

  Task<connector::RunResult<void>> run(const std::string& secret) override {
    const Document document = complete(secret);
    if (stored_.document.is_source) {
      const auto database = databases_.source(target(document));
      co_return run_result(co_await run_source(context_, document, *database));
    }

    const MakeSinkDatabase make_database = [this, &document] { return databases_.sink(target(document)); };
    co_return run_result(co_await run_sink(context_, document, make_database));
  }

  Task<connector::RunResult<void>> release(const std::string& secret) override {
    const Document document = complete(secret);
    const auto database = databases_.source(target(document));
    co_return run_result(co_await drop_source(context_, *database));
  }

  // A source that does not run keeps the database from discarding its WAL.
  bool can_observe() const override {
    const auto& error = context_.status.error;
    const bool is_unreachable = error && (error->code == Code::connection ||
                                          error->code == Code::authentication || error->code == Code::egress);
    return stored_.document.is_source && !is_unreachable;
  }

  // A failure leaves the last figure.
  Task<void> observe(const std::string& secret) override {
    const Document document = complete(secret);
    const auto database = databases_.source(target(document));
    const auto seen = co_await observe_slot(context_, document, *database);
    if (!seen) context_.log.debug("slot_not_read", {{"code", name_of(seen.error().code)}});
  }

  std::string figures() const override {
    // These texts may quote the server, and are shown as JSON.
    Figures shown = figures_;
    for (std::string& advice : shown.advice) advice = to_valid_utf8(advice);
    if (shown.copy) shown.copy->reason = to_valid_utf8(shown.copy->reason);
    return wire::to_json(shown);
  }

 private:
  Document complete(const std::string& password) const {
    Document document = with_password(stored_.document, password);
    document.resyncs = stored_.resyncs;
    document.table_resyncs = stored_.part_resyncs;
    document.restores = stored_.restores;
    return document;
  }

  Databases::Target target(const Document& document) const {
    return {.tenant = context_.tenant, .name = stored_.name, .document = document, .reach = stored_.reach};
  }

  Databases& databases_;
  const connector::StoredConnector& stored_;
  Figures figures_;
  Context context_;
};

using Checked = connector::Engine::Checked;

Task<ConnectorResult<connector::Diagnosis>> check_database(SourceDatabase& database, const Checked& checked) {
  if (Done connected = co_await database.connect(); !connected) co_return std::move(connected).error();
  auto findings = co_await database.check(checked.is_upgraded);
  if (!findings) co_return findings.error();

  connector::Diagnosis out{.problems = {findings->problems.begin(), findings->problems.end()},
                           .advice = std::move(findings->advice)};
  for (const ConnectorError& obstacle : findings->obstacles) {
    if (checked.continues)
      out.advice.push_back(obstacle.message);
    else
      out.problems.push_back(obstacle);
  }
  co_return out;
}

Task<ConnectorResult<connector::Diagnosis>> check_database(SinkDatabase& database, const Checked& checked) {
  const auto problems = co_await check_sink(database);
  if (!problems) co_return problems.error();
  connector::Diagnosis out{.problems = {problems->begin(), problems->end()}};

  const SinkFeed feed = feed_of(settings_of(checked.document), checked.others);
  const auto hazards = co_await database.hazards(feed);
  if (!hazards && problems->empty()) co_return hazards.error();
  for (const TargetHazard& hazard : hazards.value_or(std::vector<TargetHazard>())) {
    if (hazard.is_grave && !checked.continues)
      out.problems.push_back(ConnectorError{Code::target, hazard.message});
    else
      out.advice.push_back(hazard.message);
  }
  co_return out;
}

template <class Database>
Task<ConnectorResult<connector::Diagnosis>> check_until(std::stop_token stop,
                                                        std::unique_ptr<Database> database,
                                                        const Checked& checked) {
  const std::stop_callback on_stop(stop, [&database] { database->close(); });
  co_return co_await check_database(*database, checked);
}

}  // namespace

std::unique_ptr<connector::Worker> make_worker(Databases& databases, std::size_t row_bytes_max,
                                               connector::Context& context,
                                               const connector::StoredConnector& stored,
                                               std::string_view earlier_figures) {
  return std::make_unique<DatabaseWorker>(databases, row_bytes_max, context, stored,
                                          figures_from(earlier_figures));
}

Task<connector::RunResult<connector::Diagnosis>> check_connector(Databases& databases,
                                                                 const connector::Engine::Checked& checked,
                                                                 std::stop_token stop) {
  const Document document = with_password(checked.document, checked.secret);
  const Databases::Target target{
      .tenant = checked.tenant, .name = checked.name, .document = document, .reach = checked.reach};
  Task<ConnectorResult<connector::Diagnosis>> checking =
      checked.document.is_source ? check_until(stop, databases.source(target), checked)
                                 : check_until(stop, databases.sink(target), checked);

  auto found = co_await checking;
  if (found) co_return *std::move(found);
  connector::Failure failure = found.error();
  co_return failure;
}

}  // namespace queen::postgres
