#include "connector/service/editor.h"

#include <fmt/format.h>

#include "broker/pipeline/key_activation.h"
#include "connector/model/keys.h"
#include "connector/model/origin.h"
#include "crypto/envelope.h"
#include "crypto/payload_cipher.h"
#include "query/state/state_reads.h"

namespace queen::connector {
namespace {

constexpr int kEditAttemptsMax = 32;

RequestError edits_collide() {
  return {ErrorCode::retry, "others keep changing the connectors of this tenant; retry"};
}

RequestError being_deleted() {
  return {ErrorCode::deleting,
          "this source is being deleted; wait until it is gone, or DELETE it with dropSlot=false"};
}

// Returns an operation that fails its command unless the row has the version `expect`, which is 0 for none.
machine::KvOp guarded_op(machine::KvKind kind, std::string key, std::uint64_t expect,
                         std::string value = "") {
  machine::KvOp op = connector_op(kind, std::move(key), std::move(value));
  op.expect = expect;
  op.required = true;
  return op;
}

machine::KvCommand rewrite_connector(const StoredConnector& connector) {
  return {.ops = {guarded_op(machine::KvKind::put, document_key(connector.name), connector.version,
                             encode_connector(connector))},
          .by_broker = true};
}

broker::OutcomeTask submit_edit(const Editor& editor, machine::Command command) {
  command.deadline_mono_us = editor.clock.mono_us() + 30 * kSecondUs;
  return editor.submit ? editor.submit(std::move(command))
                       : editor.broker.writes().submit(std::move(command));
}

Task<RequestResult<machine::KvOutcome>> write_rows(const Editor& editor, machine::KvCommand rows) {
  machine::Command command{editor.tenant, make_uuid_v7(editor.clock.wall_us(), editor.random),
                           std::move(rows)};
  auto outcome = co_await submit_edit(editor, std::move(command));
  if (auto failure = broker::failure_of(outcome)) co_return *std::move(failure);
  co_return std::get<machine::KvOutcome>(std::move(outcome->body));
}

// Returns the stored connector, if there is one and the caller may change it.
RequestResult<std::optional<StoredConnector>> find_authorized(const Editor& editor, std::string_view name) {
  auto stored = find_connector(editor.engines, editor.broker, editor.tenant, name);
  if (stored && editor.authorize)
    if (auto refusal = editor.authorize(*stored)) return *std::move(refusal);
  return stored;
}

RequestResult<StoredConnector> require_authorized(const Editor& editor, std::string_view name) {
  auto stored = find_authorized(editor, name);
  if (!stored) return std::move(stored).error();
  if (!*stored) return connector_not_found(name);
  return **std::move(stored);
}

RequestResult<std::string> complete_secret(const Editor& editor, const ParsedDocument& wanted,
                                           const std::optional<StoredConnector>& stored) {
  const Engine& engine = editor.engines.of(wanted.document);
  if (!wanted.keeps_secret) return wanted.secret;
  if (!stored || stored->sealed_secret.empty() || !engine.lacks_secret_of(wanted.document, stored->document))
    return engine.complete_secret(wanted.secret, "");

  // Whoever may change a connector must not be able to make it send its secret to a server of their own.
  if (stored->document.engine != wanted.document.engine ||
      stored->document.secret_scope != wanted.document.secret_scope)
    return RequestError{ErrorCode::invalid_connector,
                        fmt::format("{} must be sent again if {} changes; send an empty one to remove it",
                                    engine.traits.secret_field, engine.traits.scope_fields)};

  auto before = unseal(editor.cipher, editor.tenant, *stored);
  if (!before)
    return RequestError{
        ErrorCode::invalid_connector,
        fmt::format("{} must be sent again, because this node lacks the encryption key of the stored one",
                    engine.traits.secret_field)};
  return engine.complete_secret(wanted.secret, *std::move(before));
}

Document complete_document(const Editor& editor, const WantedConnector& wanted,
                           const std::optional<StoredConnector>& stored) {
  const Document& sent = wanted.parsed.document;
  if (!wanted.parsed.keeps_settings) return sent;

  const Document* before = stored && stored->document.engine == sent.engine ? &stored->document : nullptr;
  return editor.engines.of(sent).complete_document(editor.broker, wanted.name, sent, before);
}

// The error does not name the other connector, which the caller may not be allowed to see.
std::optional<RequestError> check_shares_nothing(const Editor& editor, const Document& ours,
                                                 const Document& theirs) {
  const bool shares_group = !ours.is_source && !theirs.is_source &&
                            ours.consumer_group == theirs.consumer_group &&
                            std::ranges::find_first_of(ours.queues, theirs.queues) != ours.queues.end();
  if (shares_group)
    return RequestError{
        ErrorCode::conflict,
        "another sink reads this queue with this consumer group, so each would get only some of the "
        "messages; set sink.consumerGroup"};

  if (ours.engine != theirs.engine) return std::nullopt;
  return editor.engines.of(ours).check_beside(ours, theirs);
}

// Each connection takes a descriptor, buffers and time of the thread that all tenants share. A change that
// needs no more of them passes, so that a tenant above a lowered limit can still repair its connectors.
std::optional<RequestError> check_connections(const Editor& editor, const WantedConnector& wanted,
                                              std::span<const StoredConnector> stored) {
  if (wanted.reach != Reach::tenant) return std::nullopt;

  std::size_t before = 0, after = wanted.parsed.document.connections;
  for (const StoredConnector& one : stored) {
    if (one.reach != Reach::tenant) continue;
    before += one.document.connections;
    if (one.name != wanted.name) after += one.document.connections;
  }
  if (after <= std::max(before, editor.tenant_connections_max)) return std::nullopt;

  return RequestError{
      ErrorCode::too_many_connectors,
      fmt::format("the connectors would need {} connections, and QUEEN_CONNECTORS_TENANT_CONNECTIONS "
                  "is {}; {}",
                  after, editor.tenant_connections_max,
                  editor.engines.of(wanted.parsed.document).traits.fewer_connections)};
}

std::optional<RequestError> check_among_others(const Editor& editor, const WantedConnector& wanted) {
  std::vector<StoredConnector> others = connectors_of_tenant(editor.engines, editor.broker, editor.tenant);
  if (auto error = check_connections(editor, wanted, others)) return error;

  const bool is_new = std::erase_if(others, [&](const auto& one) { return one.name == wanted.name; }) == 0;
  if (is_new && others.size() >= editor.connectors_max)
    return RequestError{
        ErrorCode::too_many_connectors,
        fmt::format("a tenant may have {} connectors; delete one, or raise QUEEN_CONNECTORS_MAX",
                    editor.connectors_max)};

  for (const StoredConnector& other : others)
    if (auto error = check_shares_nothing(editor, wanted.parsed.document, other.document)) return error;
  return std::nullopt;
}

std::optional<RequestError> check_replaces(const Editor& editor, const Document& wanted,
                                           const StoredConnector& stored) {
  if (wanted.engine != stored.document.engine)
    return RequestError{ErrorCode::kind_change, "a connector cannot change its engine; delete it first"};
  if (wanted.is_source != stored.document.is_source)
    return RequestError{ErrorCode::kind_change,
                        "a source cannot become a sink, or a sink a source; delete the connector first"};
  // A deletion that a restore has brought back never ends by itself, so a PUT may call it off.
  if (standing_of(editor.broker, stored) == Standing::deleting) return being_deleted();
  return editor.engines.of(wanted).check_replaces(editor.broker, editor.tenant, wanted, stored);
}

// Encrypts the secret unless the stored ciphertext stays, and wipes it.
Task<RequestResult<void>> seal_connector(const Editor& editor, Editor::Preview& planned) {
  StoredConnector& connector = planned.connector;
  if (!planned.secret.empty() && connector.sealed_secret.empty()) {
    const query::EncryptionKeys keys(editor.cipher, editor.broker.queries().state());
    const broker::Submit submit = std::bind_front(submit_edit, std::cref(editor));
    auto active =
        co_await broker::activate_key(keys, submit, make_uuid_v7(editor.clock.wall_us(), editor.random));
    if (!active) co_return active;

    connector.sealed_secret = seal_secret(*editor.cipher, editor.tenant, connector.document, planned.secret);
  }

  crypto::wipe(planned.secret);
  co_return {};
}

// Notes the resync in the source, which is discarded if it returns a refusal.
using SourceChange = std::function<std::optional<RequestError>(StoredConnector&)>;

Task<RequestResult<StoredConnector>> request_resync(const Editor& editor, const std::string& name,
                                                    const SourceChange& change) {
  for (int attempt = 0; attempt < kEditAttemptsMax; ++attempt) {
    auto stored = require_authorized(editor, name);
    if (!stored) co_return stored;
    if (!stored->document.is_source)
      co_return RequestError{ErrorCode::not_a_source,
                             "only a source can be resynced; to repeat a sink, seek its consumer group"};
    if (stored->deleting) co_return being_deleted();
    if (auto refusal = change(*stored)) co_return *std::move(refusal);

    const auto written = co_await write_rows(editor, rewrite_connector(*stored));
    if (!written) co_return written.error();
    if (written->failed_index) continue;

    stored->version = written->ops.at(0).row.value().version;
    co_return stored;
  }
  co_return edits_collide();
}

}  // namespace

RequestError connector_not_found(std::string_view name) {
  return {ErrorCode::connector_not_found, fmt::format("there is no connector named {}", name)};
}

RequestResult<Engine::Checked> Editor::to_check(const WantedConnector& wanted) const {
  const auto found = find_authorized(*this, wanted.name);
  if (!found) return found.error();
  const std::optional<StoredConnector>& stored = *found;
  auto secret = complete_secret(*this, wanted.parsed, stored);
  if (!secret) return std::move(secret).error();

  std::vector<Document> others;
  for (StoredConnector& other : connectors_of_tenant(engines, broker, tenant))
    if (other.name != wanted.name && (!authorize || !authorize(other)))
      others.push_back(std::move(other.document));

  const Document& document = wanted.parsed.document;
  return Engine::Checked{.tenant = tenant,
                         .name = wanted.name,
                         .document = complete_document(*this, wanted, stored),
                         .secret = *std::move(secret),
                         .reach = wanted.reach,
                         .continues = stored && stored->document.engine == document.engine &&
                                      engines.of(document).continues(broker, tenant, document, *stored),
                         .is_upgraded = broker.queries().state().upgrade_complete(),
                         .others = std::move(others)};
}

RequestResult<Editor::Preview> Editor::preview(const WantedConnector& wanted) const {
  const Document& document = wanted.parsed.document;
  const auto found = find_authorized(*this, wanted.name);
  if (!found) return found.error();
  const std::optional<StoredConnector>& stored = *found;

  if (auto error = stored ? check_replaces(*this, document, *stored) : std::nullopt) return *std::move(error);
  if (auto error = check_among_others(*this, wanted)) return *std::move(error);

  auto secret = complete_secret(*this, wanted.parsed, stored);
  if (!secret) return std::move(secret).error();
  if (!secret->empty() && cipher == nullptr)
    return RequestError{ErrorCode::encryption_required,
                        fmt::format("a {} is stored only encrypted; set QUEEN_ENCRYPTION_KEY on every node",
                                    engines.of(document).traits.secret)};

  Preview out{.connector = {.name = wanted.name,
                            .document = complete_document(*this, wanted, stored),
                            .reach = wanted.reach,
                            .has_plan = wanted.has_plan,
                            .origin = origin_of(broker.queries().state())},
              .secret = *std::move(secret)};
  out.changes_secret = !out.secret.empty();
  if (!stored) return out;

  out.connector.resyncs = stored->resyncs;
  out.connector.part_resyncs = stored->part_resyncs;
  out.connector.restores = stored->restores + (stored->origin != out.connector.origin ? 1 : 0);
  out.connector.version = stored->version;
  out.connector.updated_us = stored->updated_us;
  out.changes_secret = unseal(cipher, tenant, *stored) != out.secret;

  // A secret under an old key is encrypted again, so that the key can be retired.
  const bool has_current_key =
      cipher != nullptr && crypto::key_id_of(stored->sealed_secret) == cipher->current_key_id();
  if (has_current_key && !out.changes_secret && stored->document.secret_scope == document.secret_scope)
    out.connector.sealed_secret = stored->sealed_secret;
  return out;
}

Task<RequestResult<StoredConnector>> Editor::put(WantedConnector wanted) const {
  const std::string key = document_key(wanted.name), revision_key(kRevisionKey);

  for (int attempt = 0; attempt < kEditAttemptsMax; ++attempt) {
    // The versions are read before the rows that they guard.
    const auto revision = find_connector_row(broker, tenant, revision_key).value_or(store::KvRow());
    const auto row = find_connector_row(broker, tenant, key).value_or(store::KvRow());
    auto planned = preview(wanted);
    if (!planned) co_return std::move(planned).error();

    StoredConnector& connector = planned->connector;
    if (auto sealed = co_await seal_connector(*this, *planned); !sealed) co_return std::move(sealed).error();
    std::string value = encode_connector(connector);
    if (value == row.value) co_return std::move(connector);

    machine::KvCommand command{
        .ops = {guarded_op(machine::KvKind::put, key, row.version, std::move(value)),
                guarded_op(machine::KvKind::put, revision_key, revision.version, "null")},
        .by_broker = row.version != 0};
    // A former connector of this name may have raised an alarm while it was being deleted.
    if (row.version == 0 && find_connector_row(broker, tenant, alarms_key(wanted.name)))
      command.ops.push_back(connector_op(machine::KvKind::del, alarms_key(wanted.name)));

    const auto written = co_await write_rows(*this, std::move(command));
    if (!written) co_return written.error();
    if (written->failed_index) continue;

    const machine::KvFound& stored = written->ops.at(0).row.value();
    connector.version = stored.version;
    connector.updated_us = stored.updated_at;
    co_return std::move(connector);
  }
  co_return edits_collide();
}

Task<RequestResult<Editor::Removal>> Editor::remove(std::string name, Release release) const {
  for (int attempt = 0; attempt < kEditAttemptsMax; ++attempt) {
    auto stored = require_authorized(*this, name);
    if (!stored) co_return std::move(stored).error();

    const Engine& engine = engines.of(stored->document);
    const bool releases = stored->document.is_source && release == Release::yes;
    if (releases && standing_of(broker, *stored) == Standing::restored)
      co_return RequestError{
          ErrorCode::conflict,
          fmt::format("this broker's data was restored, and the original may still be using {}; "
                      "DELETE with dropSlot=false, or PUT the connector again first",
                      engine.traits.released)};
    if (releases && std::exchange(stored->deleting, true)) co_return Removal::begun;

    auto command = releases ? rewrite_connector(*stored) : forget_connector(engine, broker, tenant, *stored);
    const auto written = co_await write_rows(*this, std::move(command));
    if (!written) co_return written.error();
    if (!written->failed_index) co_return releases ? Removal::begun : Removal::done;
  }
  co_return edits_collide();
}

Task<RequestResult<StoredConnector>> Editor::resync(std::string name, Force force) const {
  const SourceChange change = [this, force](StoredConnector& source) {
    ++source.resyncs;
    return force == Force::yes ? std::nullopt : engines.of(source.document).check_resync(source.document);
  };
  co_return co_await request_resync(*this, name, change);
}

Task<RequestResult<StoredConnector>> Editor::resync_table(std::string name, std::string table) const {
  const SourceChange change = [this, &table](StoredConnector& source) -> std::optional<RequestError> {
    const auto part = engines.of(source.document).part_to_resync(source.document, table);
    if (!part) return part.error();

    ++source.part_resyncs[*part];
    return broker.queries().state().require_upgrade_complete("the resync of one table");
  };
  co_return co_await request_resync(*this, name, change);
}

// The version keeps an alarm that is raised meanwhile from being removed without being returned.
Task<RequestResult<std::vector<Alarm>>> Editor::acknowledge(std::string name) const {
  const std::string key = alarms_key(name);

  for (int attempt = 0; attempt < kEditAttemptsMax; ++attempt) {
    if (auto stored = require_authorized(*this, name); !stored) co_return std::move(stored).error();
    const auto row = find_connector_row(broker, tenant, key);
    std::vector<Alarm> alarms = find_alarms(broker, tenant, name);
    if (!row) co_return std::vector<Alarm>();

    machine::KvCommand command{.ops = {guarded_op(machine::KvKind::del, key, row->version)},
                               .by_broker = true};
    const auto written = co_await write_rows(*this, std::move(command));
    if (!written) co_return written.error();
    if (!written->failed_index) co_return std::move(alarms);
  }
  co_return edits_collide();
}

machine::KvCommand forget_connector(const Engine& engine, broker::Broker& broker, const std::string& tenant,
                                    const StoredConnector& connector) {
  machine::KvCommand command{.ops = engine.forget(broker, tenant, connector), .by_broker = true};
  command.ops.push_back(connector_op(machine::KvKind::del, alarms_key(connector.name)));
  command.ops.push_back(guarded_op(machine::KvKind::del, document_key(connector.name), connector.version));
  return command;
}

}  // namespace queen::connector
