#include "postgres/service/engine.h"

#include <fmt/format.h>

#include "base/invariant.h"
#include "machine/model/announced_types.h"
#include "machine/model/checked_tables.h"
#include "postgres/model/keys.h"
#include "postgres/service/metrics.h"
#include "postgres/service/rules.h"
#include "postgres/service/started_tables.h"
#include "postgres/service/views.h"
#include "postgres/service/worker.h"
#include "postgres/sink/hazards.h"
#include "postgres/sink/state.h"
#include "postgres/source/pointer.h"
#include "postgres/source/source.h"
#include "query/state/state_reads.h"

namespace queen::postgres {
namespace {

connector::Engine::Traits engine_traits() {
  return {.name = kEngineName,
          .request = &wire::kShape<ConnectorRequest, wire::Use::read>,
          .view = &wire::kShape<ConnectorView, wire::Use::write>,
          .codes = &wire::kShape<Code, wire::Use::write>,
          .example = R"({"kind":"source","connection":{"url":"postgres://queen@db.example/shop"},)"
                     R"("source":{"tables":[{"table":"orders","queue":"orders"}]}})",
          .metrics = engine_metrics(),
          .secret = "password",
          .secret_field = "connection.password",
          .scope_fields = "host, port, sslMode, sslRootCert, channelBinding or allowWeakPassword",
          .fewer_connections = "delete one, give a source several tables, or lower sink.workers",
          .released = "the slot",
          .restored =
              "this broker's data was restored or recovered after the connector was last written, so it does "
              "not connect: the original may still be using the database. If this broker has replaced the "
              "original, PUT the connector again; a source then usually needs a resync. Otherwise delete it "
              "with dropSlot=false"};
}

// Turns the deletions of announced types in `ops` into writes that expire. A source that has copied a table
// once may be deleted before the lake has closed a window, and the lake would then guess the types for good.
void let_announced_types_expire(broker::Broker& broker, const std::string& tenant,
                                std::span<machine::KvOp> ops) {
  constexpr std::int64_t kKeptSeconds = 86'400;
  constexpr std::size_t kKeptBytesMax = 1 << 20;

  std::size_t bytes = 0;
  for (machine::KvOp& op : ops) {
    if (!op.key.starts_with(machine::kAnnouncedTypesPrefix) && !op.key.starts_with(machine::kCheckedPrefix))
      continue;
    auto row = find_connector_row(broker, tenant, op.key);
    if (!row || bytes + row->value.size() > kKeptBytesMax) continue;

    bytes += row->value.size();
    op.kind = machine::KvKind::put;
    op.value = std::move(row->value);
    op.ttl_seconds = kKeptSeconds;
  }
}

class DatabaseEngine final : public connector::Engine {
 public:
  using Stored = connector::StoredConnector;

  DatabaseEngine(Databases* databases, NetworkSettings settings)
      : Engine(engine_traits()), databases_(databases), settings_(std::move(settings)) {}

  RequestResult<connector::ParsedDocument> parse(std::string_view name,
                                                 const JsonValue& body) const override {
    auto parsed = parse_document(name, body);
    if (!parsed) return std::move(parsed).error();
    if (auto refusal = check_row_conditions(parsed->document)) return *std::move(refusal);
    return to_connector(name, *std::move(parsed));
  }

  Result<connector::Document> decode(std::string_view name, std::string_view json) const override {
    const auto fields = wire::from_json<ConnectorDocument>(json, "the row of a connector");
    if (!fields) return fields.error();
    auto parsed = document_from_json(name, *fields);
    if (!parsed) return Error{Errc::corrupt, "the row of a connector is invalid: " + parsed.error().error};
    return to_connector(name, *std::move(parsed)).document;
  }

  // A sweep deletes rows, so a document that does not mention it never turns it on for a sink that exists.
  connector::Document complete_document(broker::Broker& broker, std::string_view name,
                                        connector::Document sent,
                                        const connector::Document* stored) const override {
    const auto* earlier =
        stored != nullptr ? std::get_if<SinkSettings>(&settings_of(*stored).settings) : nullptr;
    const bool is_new = earlier == nullptr || earlier->mode != SinkMode::cdc;

    ParsedDocument completed{.document = settings_of(sent)};
    std::get<SinkSettings>(completed.document.settings).sweep =
        is_new ? broker.queries().state().upgrade_complete() : earlier->sweep;
    return to_connector(name, std::move(completed)).document;
  }

  std::optional<RequestError> admit(broker::Broker& broker, const connector::Document& wanted,
                                    Reach reach) const override {
    if (!has_libpq()) return RequestError{ErrorCode::connectors_unsupported, std::string(kNoLibpq)};
    if (auto why = egress_refusal(settings_of(wanted).connection, reach, settings_))
      return RequestError{ErrorCode::egress_refused, *std::move(why)};

    const auto setting = find_new_setting(settings_of(wanted));
    return setting ? broker.queries().state().require_upgrade_complete(*setting) : std::nullopt;
  }

  std::optional<RequestError> check_beside(const connector::Document& wanted,
                                           const connector::Document& other) const override {
    return check_shares_no_slot(settings_of(wanted), settings_of(other));
  }

  std::optional<RequestError> check_replaces(broker::Broker& broker, const std::string& tenant,
                                             const connector::Document& wanted,
                                             const Stored& stored) const override {
    // The sink would report the messages that the filter has passed as missed.
    const auto is_filtered = [](const connector::Document& document) {
      const auto* sink = std::get_if<SinkSettings>(&settings_of(document).settings);
      return sink != nullptr && !sink->filter.empty();
    };
    if (is_filtered(stored.document) && !is_filtered(wanted))
      return RequestError{
          ErrorCode::conflict,
          "sink.where cannot be removed; to write every message, set it to `partition exists`"};

    return check_keeps_slot(broker, tenant, settings_of(wanted), stored);
  }

  std::optional<RequestError> check_resync(const connector::Document& source) const override {
    return check_has_no_outbox(std::get<SourceSettings>(settings_of(source).settings));
  }

  RequestResult<std::string> part_to_resync(const connector::Document& source,
                                            std::string_view table) const override {
    const auto found = find_table_to_resync(std::get<SourceSettings>(settings_of(source).settings), table);
    if (!found) return found.error();
    return found->text();
  }

  std::optional<std::string> unstarted_part(broker::Broker& broker, const std::string& tenant,
                                            const Stored& stored) const override {
    const auto outbox = find_unstarted_outbox(broker, tenant, stored);
    return outbox ? std::optional("the outbox " + outbox->text()) : std::nullopt;
  }

  bool continues(broker::Broker& broker, const std::string& tenant, const connector::Document& wanted,
                 const Stored& stored) const override {
    if (!wanted.is_source) return writes_the_same_target(settings_of(wanted), settings_of(stored.document));
    return follows_nothing_new(broker, tenant, settings_of(wanted), stored);
  }

  std::unique_ptr<connector::Worker> worker(connector::Context& context, const Stored& stored,
                                            std::string_view earlier_figures) const override {
    return make_worker(databases(), settings_.row_bytes_max, context, stored, earlier_figures);
  }

  Task<connector::RunResult<connector::Diagnosis>> check(const Checked& checked,
                                                         std::stop_token stop) const override {
    return check_connector(databases(), checked, std::move(stop));
  }

  std::string view(broker::Broker& broker, const std::string& tenant, const Stored& stored,
                   const connector::ConnectorReport& report) const override {
    return wire::to_json(connector_view(broker, tenant, stored, report));
  }

  std::string preview(broker::Broker& broker, const Stored& stored, bool has_secret,
                      bool changes_secret) const override {
    ConnectorView out = document_view(broker, stored);
    out.connection.password_set = has_secret;
    out.password_changed = changes_secret;
    return wire::to_json(out);
  }

  std::vector<machine::KvOp> forget(broker::Broker& broker, const std::string& tenant,
                                    const Stored& stored) const override {
    if (!stored.document.is_source) return forget_sink(broker, tenant, stored.name);

    const auto pointer = find_connector_row(broker, tenant, pointer_key(stored.name));
    std::vector<machine::KvOp> ops = forget_source(stored.name, pointer.value_or(store::KvRow()).value);
    let_announced_types_expire(broker, tenant, ops);
    return ops;
  }

  // Nothing else records where the slots are.
  void report_left(broker::Broker& broker, const std::string& tenant, const Stored& stored, Logger& log,
                   api::ConnectorsRemoved& out) const override {
    if (!stored.document.is_source) return;

    // Without a pointer the source has made no slot, and one of that name is not its own.
    const auto row = find_connector_row(broker, tenant, pointer_key(stored.name));
    const auto pointer = decode_pointer(row.value_or(store::KvRow()).value);
    if (!pointer) return;

    const ConnectionSettings& server = settings_of(stored.document).connection;
    out.slots_left.push_back({.connector = stored.name,
                              .host = server.host,
                              .port = server.port,
                              .database = server.database,
                              .slot = pointer->slot});
    log.warn("slot_left", {{"tenant", tenant},
                           {"connector", stored.name},
                           {"host", server.host},
                           {"port", server.port},
                           {"database", server.database},
                           {"slot", pointer->slot}});
  }

  std::string remainder(const connector::Document& document, std::string_view subject) const override {
    if (document.applies_deletions)
      return fmt::format("The PostgreSQL table of {}, which keeps a row until it has read its deletion.",
                         subject);
    if (!document.is_source)
      return fmt::format("The PostgreSQL table of {}, which keeps what it has written.", subject);
    return fmt::format(
        "The PostgreSQL tables and WAL of {}: a later change of the row, a repair or a resync brings it "
        "back. The "
        "row's key may also be in the position that the source stored during a copy, as a KV entry.",
        subject);
  }

 private:
  Databases& databases() const {
    INVARIANT(databases_ != nullptr, "this engine was made only for documents");
    return *databases_;
  }

  Databases* const databases_;
  const NetworkSettings settings_;
};

}  // namespace

std::unique_ptr<connector::Engine> make_engine(Databases* databases, NetworkSettings settings) {
  return std::make_unique<DatabaseEngine>(databases, std::move(settings));
}

}  // namespace queen::postgres
