#include "sim/postgres/operator.h"

#include "broker/health.h"
#include "json/pointer.h"
#include "query/browse/dead_letters.h"
#include "query/state/state_reads.h"
#include "sim/postgres/consumer.h"
#include "sim/postgres/source_session.h"
#include "sink_runtime/io/calls.h"

namespace queen::sim::pg {
namespace {

using connector::Editor;
using postgres::Code;

constexpr std::int64_t kRequestUs = kSecondUs;

// Returns whether only a resync ends the error.
bool is_gap(Code code) {
  return code == Code::slot_lost || code == Code::slot_invalidated || code == Code::slot_ahead ||
         code == Code::system_changed || code == Code::publication;
}

// The models give no cause for any other error than these and a gap.
bool is_passing(Code code) {
  return code == Code::connection || code == Code::database || code == Code::slot_in_use ||
         code == Code::refused || code == Code::broker || code == Code::restored;
}

std::string group_of(const postgres::SinkSettings& sink) {
  return "pg-" + sink_name(sink);
}

template <class T>
Task<bool> succeeds(Task<RequestResult<T>> request) {
  co_return (co_await std::move(request)).has_value();
}

// Follows the routes.
Task<bool> edit_on(SimNode& node, Editor editor, std::shared_ptr<Operator::Edit> change) {
  if (!co_await node.broker().queries().barrier()) co_return false;
  co_return co_await (*change)(editor);
}

bool is_as_wanted(SimNode& node, const connector::StoredConnector& stored,
                  const connector::Document& wanted) {
  const connector::Standing standing = connector::standing_of(node.broker(), stored);
  if (standing != (wanted.enabled ? connector::Standing::runs : connector::Standing::disabled)) return false;
  const auto tables_in = [](const connector::Document& source) {
    return std::get<postgres::SourceSettings>(postgres::settings_of(source).settings).tables.size();
  };
  return !wanted.is_source || tables_in(stored.document) == tables_in(wanted);
}

connector::WantedConnector wanted_connector(const std::string& name, postgres::Document document) {
  return {.name = name, .parsed = postgres::to_connector(name, {.document = std::move(document)})};
}

}  // namespace

std::string sink_name(const postgres::SinkSettings& sink) {
  return sink.mode == postgres::SinkMode::cdc ? "replica" : "ledger";
}

std::string queue_of(const postgres::SinkSettings& sink) {
  return sink.mode == postgres::SinkMode::cdc ? kChanges : kOrders;
}

Operator::Operator(Deployment& deployment, const PostgresPlan& plan)
    : deployment_(deployment), harness_(deployment.harness), plan_(plan), client_(harness_.new_client()) {}

// Deduplication would hide an event that is pushed twice.
Task<void> Operator::create_queues() {
  for (const std::string queue : {kChanges, kOrders}) {
    machine::ConfigureCommand body;
    body.queue = queue;
    body.queue_uuid = client_->uuid();
    body.integers = {{"encryptionEnabled", harness_.cipher != nullptr && client_->rng().chance(70)},
                     {"retryDelay", 50}};
    if (queue == kChanges || !plan_.deduplicates) body.integers["dedupWindowSeconds"] = 0;
    co_await configure(*client_, std::move(body));
  }
}

Task<std::string> Operator::tend() {
  watch_status();
  std::string pending;
  if (SimNode* leader = deployment_.leader();
      leader && !leader->broker().queries().state().upgrade_complete()) {
    has_met_upgrade = true;
    pending = "the upgrade";
  }
  for (const char* queue : {kChanges, kOrders})
    if (!co_await tend_queue(queue)) pending = fmt::format("the options of {}", queue);

  const bool is_replaced = wanted.new_source;
  if (!co_await tend_connector(source_document(), wanted.nothing || is_replaced)) {
    pending = "the document of the source";
  } else if (is_replaced) {
    wanted.new_source = false;
    pending = "the new source";
  } else if (wanted.resync && !wanted.nothing) {
    harness_.trace.note("operator", "resyncs");
    auto request =
        edit([](const Editor& editor) { return succeeds(editor.resync(kSource, Editor::Force::yes)); });
    if (co_await std::move(request)) wanted.resync = false;
    pending = "the resync";
  } else if (wanted.resync_table && !wanted.nothing) {
    harness_.trace.note("operator", "resyncs a table");
    auto request =
        edit([](const Editor& editor) { return succeeds(editor.resync_table(kSource, "public.items")); });
    if (co_await std::move(request)) wanted.resync_table = false;
    pending = "the resync of a table";
  }

  for (const postgres::SinkSettings& sink : plan_.sinks)
    if (!co_await tend_connector(sink_document(sink), wanted.nothing)) pending = "the document of a sink";
  co_return pending;
}

void Operator::watch_status() {
  for (SimNode* node : deployment_.running_nodes())
    for (const connector::ConnectorReport& report : deployment_.reports_of(*node))
      if (report.status.error) notice_error(*node, report);
}

void Operator::notice_error(SimNode& node, const connector::ConnectorReport& report) {
  const connector::Failure& error = *report.status.error;
  const Code code = error.code.as(Code::protocol);
  const std::string text = fmt::format("{}: {}: {}", report.name, error.code.text(), error.message);
  if (error.message.find("pg_drop_replication_slot") != std::string::npos)
    return drop_foreign_slot(node, text);
  // A change of key is two messages, which a queue that the plan has limited to one cannot take together.
  if (error.message.find("pushes 2 messages to queue changes, whose maxSize is 1;") != std::string::npos)
    return;
  if (code == Code::commits_lost && plan_.has(PostgresPlan::Incident::Kind::restore_target)) return;
  if (is_passing(code) || (!report.is_source && plan_.has_poison)) return;
  // A table has left the publication in the middle of a start. The next start puts it back.
  if (code == Code::publication && error.message.ends_with(kNotPublished)) return;
  // A table that a migration has replaced waits for its repair.
  if (has_met_upgrade && plan_.has(PostgresPlan::Incident::Kind::migrate) &&
      error.message.ends_with("once all nodes are upgraded"))
    return;
  if (!report.is_source || !is_gap(code)) return harness_.trace.violate("an error has a cause", "{}", text);
  if (!expects_gap) return harness_.trace.violate("no gap is reported that does not exist", "{}", text);

  // A resync changes the document's version, and the status follows a little later.
  const auto stored =
      connector::find_connector(deployment_.engines, node.broker(), report.tenant, report.name);
  if (&node != deployment_.leader() || !stored || stored->version != report.version) return;
  harness_.mixed_counts.add(MixedEvent::gap_reported);
  wanted.resync = true;
}

// Follows the advice of a source that finds a slot which it has not made.
void Operator::drop_foreign_slot(SimNode& node, const std::string& error) {
  if (!expects_gap && !has_left_slot_)
    return harness_.trace.violate("a source knows its own slot", "{}", error);
  if (&node != deployment_.leader() || pointer_on(node)) return;

  harness_.trace.note("operator", "drops the slot");
  deployment_.source.drop_slot();
}

postgres::Document Operator::common_document() const {
  postgres::Document document;
  document.enabled = wanted.enabled;
  document.connection.host = "database";
  document.connection.database = document.connection.user = "shop";
  if (harness_.cipher != nullptr) document.connection.password = "secret";
  return document;
}

connector::WantedConnector Operator::source_document() const {
  postgres::SourceSettings settings = plan_.source;
  settings.slot = settings.publication = "queen_shop";
  settings.tables.push_back({.table = {"public", "items"}, .queue = kChanges, .partition_by = plan_.layout});
  if (plan_.has_outbox)
    settings.tables.push_back({.table = {"public", "outbox"}, .queue = kOrders, .outbox = true});
  if (wanted.has_extras)
    settings.tables.push_back(
        {.table = {"public", "extras"}, .queue = kChanges, .partition_by = plan_.layout});

  postgres::Document document = common_document();
  document.settings = std::move(settings);
  return wanted_connector(kSource, std::move(document));
}

connector::WantedConnector Operator::sink_document(postgres::SinkSettings settings) const {
  settings.queue = queue_of(settings);
  settings.consumer_group = group_of(settings);
  if (settings.mode == postgres::SinkMode::sql) {
    settings.statement = "UPDATE totals SET orders = orders + 1 WHERE partition = $1";
    settings.params = {"@partition"};
  } else {
    settings.table = {"public", "copies"};
  }

  postgres::Document document = common_document();
  document.settings = settings;
  return wanted_connector(sink_name(settings), std::move(document));
}

// Returns whether it was as wanted already.
Task<bool> Operator::tend_connector(connector::WantedConnector connector, bool is_deleted) {
  SimNode* leader = deployment_.leader();
  if (leader == nullptr || !open_edit_.expired()) co_return false;
  const std::string tenant(kDefaultTenant);
  const auto stored =
      connector::find_connector(deployment_.engines, leader->broker(), tenant, connector.name);
  if (is_deleted ? !stored : stored && is_as_wanted(*leader, *stored, connector.parsed.document))
    co_return true;

  // After a recovery, a source drops no slot. So its slot stays, or the source is first put again.
  const bool is_restored =
      stored && connector::standing_of(leader->broker(), *stored) == connector::Standing::restored;
  const bool is_deleting = stored && stored->deleting;
  if (is_deleting && !is_restored) co_return false;

  const bool removes = is_restored ? is_deleting : is_deleted;
  const Editor::Release release = is_restored ? Editor::Release::no : Editor::Release::yes;
  has_left_slot_ = has_left_slot_ || (removes && is_restored);
  harness_.trace.note("operator", "{} {}", removes ? "deletes" : "puts", connector.name);
  auto request = edit([=](const Editor& editor) {
    return removes ? succeeds(editor.remove(connector.name, release)) : succeeds(editor.put(connector));
  });
  co_await std::move(request);
  co_return false;
}

// Likewise.
Task<bool> Operator::tend_queue(std::string queue) {
  SimNode* leader = deployment_.leader();
  if (leader == nullptr) co_return false;
  {
    const store::ReadView view = leader->broker().queries().state().rows().read();
    const store::Queue* found = view->find_queue(kDefaultTenant, queue);
    if (found == nullptr) co_return false;  // the node is catching up
    if (found->row->max_size == wanted.max_size) co_return true;
  }

  machine::ConfigureCommand body;
  body.queue = queue;
  body.integers["maxSize"] = wanted.max_size;
  co_await submit<machine::ConfigureOutcome>(*client_, std::move(body), kRequestUs);
  co_return false;
}

Task<bool> Operator::edit(Edit change) {
  const auto request = std::make_shared<Edit>(std::move(change));
  open_edit_ = request;
  Client::Start<bool> start = [this, request](SimNode& node, UniqueFunction<void(bool)> done) {
    Editor editor{.engines = deployment_.engines,
                  .broker = node.broker(),
                  .clock = node.clock(),
                  .random = client_->rng().random(),
                  .cipher = harness_.cipher,
                  .tenant = std::string(kDefaultTenant)};
    editor.submit = [&node](machine::Command command) {
      return node.broker().writes().submit(with_deadline(std::move(command), node));
    };
    queen::start(edit_on(node, std::move(editor), request), std::move(done));
  };
  const auto reply = co_await client_->call<bool>(std::move(start), kRequestUs);
  co_return reply && reply->value;
}

Task<void> Operator::seek_back() {
  for (const postgres::SinkSettings& sink : plan_.sinks) {
    machine::SeekCommand body;
    body.queue = queue_of(sink);
    body.group = group_of(sink);
    body.since_us = 0;
    co_await submit<machine::SeekOutcome>(*client_, std::move(body), kRequestUs);
  }
}

Task<void> Operator::continue_lakes() {
  SimNode* leader = deployment_.leader();
  if (leader == nullptr) co_return;
  machine::KvCommand body;
  body.by_broker = true;

  for (std::size_t sink = 0; sink < leader->sinks(); ++sink) {
    const std::string status = leader->sink_status(sink);
    const auto queues = value_at_pointer(status, std::array<std::string, 3>{"sinks", "0", "queues"});
    for (const JsonValue& queue : queues.and_then(elements_of).value_or(std::vector<JsonValue>())) {
      if (!queue.text.contains("lake continue")) continue;
      body.ops = {sink::kv_put(sink::continue_key(kLakeSink, text_at(queue.text, {"name"}).value()),
                               encode(sink::ContinueRequest{.accept_loss = true}), std::nullopt)};
    }
  }
  if (!body.ops.empty()) co_await submit<machine::KvOutcome>(*client_, std::move(body), kRequestUs);
}

Task<void> Operator::redrive() {
  for (const postgres::SinkSettings& sink : plan_.sinks) {
    SimNode* leader = deployment_.leader();
    if (leader == nullptr) co_return;
    const std::string queue = queue_of(sink);

    bool has_dead_letters = false;
    const auto page =
        leader->broker().admin().dead_letters().page(std::string(kDefaultTenant), {}, {.limit = 100'000});
    for (const query::DeadLetter& letter : page.dead_letters) {
      if (letter.queue != queue || letter.key_error) continue;
      has_dead_letters = true;
      if (sink.mode == postgres::SinkMode::cdc || letter.row.payload.find(kPoison) == Bytes::npos)
        harness_.trace.violate("an outage makes no dead letter", "offset {} in {}", letter.row.offset, queue);
    }

    if (has_dead_letters) {
      harness_.mixed_counts.add(MixedEvent::sink_redriven);
      machine::RedriveStartCommand body{queue, client_->uuid(), {}, 1000, 1};
      co_await submit<machine::RedriveStartCommand::Outcome>(*client_, std::move(body), kRequestUs);
    }
  }
}

}  // namespace queen::sim::pg
