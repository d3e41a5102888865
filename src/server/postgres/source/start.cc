#include "postgres/source/start.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/quoting.h"
#include "base/time_units.h"
#include "postgres/source/committer.h"
#include "postgres/source/layout_row.h"
#include "wire/json.h"

namespace queen::postgres {
namespace {

class Start {
 public:
  Start(Context& context, const Document& document, SourceDatabase& database, PointerRow& row)
      : context_(context),
        document_(document),
        resyncs_(document.resyncs),
        settings_(std::get<SourceSettings>(document.settings)),
        database_(database),
        row_(row) {}

  Task<ConnectorResult<StartedStream>> run() {
    for (const auto step : {&Start::connect, &Start::take_pointer, &Start::find_slot, &Start::follow_tables,
                            &Start::store_pointer, &Start::open_stream})
      if (auto done = co_await (this->*step)(); !done) co_return done.error();

    co_return StartedStream{.pointer = *std::move(pointer_),
                            .tables = std::move(list_.tables),
                            .fingerprints = std::move(list_.fingerprints),
                            .watch = std::move(list_.watch),
                            .slot_position = slot_->confirmed,
                            .end_of_wal = server_.flushed,
                            .has_marks = has_marks_};
  }

 private:
  Task<Done> connect() {
    if (auto done = co_await database_.connect(); !done) co_return done;

    auto findings = co_await check_source_database(context_, database_);
    if (!findings) co_return findings.error();
    findings_ = *std::move(findings);

    const auto server = co_await database_.identify();
    if (!server) co_return server.error();
    server_ = *server;
    co_return {};
  }

  Task<Done> take_pointer() {
    auto pointer = co_await row_.take_over();
    if (!pointer) co_return pointer.error();
    pointer_ = *std::move(pointer);

    for (const SourceTable& table : settings_.tables)
      if (auto done = check_layout_is_kept(context_, table); !done) co_return done;
    if (!pointer_) co_return {};

    const bool is_same_server = pointer_->system_id == std::to_string(server_.system_id);
    const bool is_same_slot = is_same_server && pointer_->slot == settings_.slot;
    if (pointer_->resyncs != resyncs_ || (!pointer_->has_started() && !is_same_slot)) {
      // The row stays until claim_slot() replaces it, so the next session repeats this if it is interrupted.
      former_ = std::exchange(pointer_, std::nullopt);
      owns_slot_ = is_same_slot;
      if (!is_same_server) co_return {};
      co_return co_await database_.drop_slot(former_->slot);
    }

    if (is_same_server) co_return {};
    co_return ConnectorError{
        Code::system_changed,
        fmt::format("the server has the system id {}, and the connector has read {}; correct "
                    "the connection, or drop the slot {} on the former server and resync the connector",
                    server_.system_id, pointer_->system_id, pointer_->slot)};
  }

  Task<Done> refresh_slot() {
    auto slot = co_await read_slot(context_, database_, settings_.slot);
    if (!slot) co_return slot.error();
    slot_ = *slot;
    co_return {};
  }

  Task<Done> find_slot() {
    if (auto done = co_await refresh_slot(); !done) co_return done;
    if (pointer_ && pointer_->has_started()) co_return check_slot();
    if (!pointer_)
      if (auto done = co_await claim_slot(); !done) co_return done;

    // Nothing has been promised yet. An earlier session may have made the slot, or still be making it.
    if (slot_ && slot_->active)
      co_return ConnectorError{
          Code::slot_in_use,
          fmt::format("an earlier connection is still making the slot {}", settings_.slot)};
    if (!slot_ || !slot_->invalidated) co_return {};
    slot_.reset();
    co_return co_await database_.drop_slot(settings_.slot);
  }

  // Records that the slot will be this source's, before it exists. A source reads and drops no other.
  Task<Done> claim_slot() {
    if (slot_ && !owns_slot_)
      co_return ConnectorError{
          Code::slot_in_use,
          fmt::format("the slot {} exists, and this connector has not made it; set source.slot to "
                      "another name, or, if nothing needs it, run: SELECT "
                      "pg_drop_replication_slot({});",
                      settings_.slot, quote_literal(settings_.slot))};

    pointer_ = Pointer{.epoch = static_cast<std::uint32_t>(context_.random.next()),
                       .resyncs = resyncs_,
                       .system_id = std::to_string(server_.system_id),
                       .slot = settings_.slot};
    auto rows = forget_removed_tables(context_.name, former_.value_or(Pointer()), settings_);
    co_return co_await row_.write(*pointer_, std::move(rows));
  }

  Done check_slot() const {
    if (!slot_ || pointer_->slot != settings_.slot)
      return ConnectorError{
          Code::slot_lost,
          fmt::format("the slot {} is gone, or the connector names another now, so the changes after "
                      "{} are missing; resync the connector",
                      pointer_->slot, lsn_text(pointer_->position))};
    if (slot_->invalidated)
      return ConnectorError{
          Code::slot_invalidated,
          fmt::format("the database has invalidated the slot {}, so changes after {} are missing; see "
                      "invalidation_reason in pg_replication_slots, and resync the connector",
                      settings_.slot, lsn_text(pointer_->position))};
    return {};
  }

  Task<Done> follow_tables() {
    const Pointer former = former_.value_or(Pointer());
    is_upgraded_ = is_upgraded(context_);
    auto list = co_await list_tables({.context = context_,
                                      .document = document_,
                                      .database = database_,
                                      .row = row_,
                                      .pointer = *pointer_,
                                      .former = former,
                                      .findings = findings_,
                                      .is_upgraded = is_upgraded_,
                                      .server = server_});
    if (!list) co_return list.error();
    list_ = *std::move(list);
    co_return {};
  }

  Task<Done> create_slot() {
    // The timer can outlive this coroutine, so it acts only while `creating` exists.
    const auto creating = std::make_shared<Context*>(&context_);
    context_.executor.post_after(3 * kSecondUs, [weak = std::weak_ptr(creating)] {
      if (const auto context = weak.lock())
        (*context)->report(
            {Code::slot_in_use,
             "the slot can be made only when the transactions that were open have ended; look for "
             "an old xact_start in pg_stat_activity, and in pg_prepared_xacts"});
    });

    if (auto done = co_await database_.create_slot(); !done) co_return done;
    co_return co_await refresh_slot();
  }

  // The stream lacks two kinds of transactions that queries may not see yet: those that wrote to a table
  // before it was published, and those that committed before the slot's position and still wait for a
  // standby. So this follows both the publication and the slot.
  Task<Done> set_barrier_of_new_copies() {
    const auto barrier = co_await database_.new_xid();
    if (!barrier) co_return barrier.error();

    for (FollowedTable& followed : list_.followed)
      if (followed.copy && followed.copy->xid_barrier == 0) followed.copy->xid_barrier = *barrier;
    co_return {};
  }

  Task<Done> store_pointer() {
    if (!slot_)
      if (auto done = co_await create_slot(); !done) co_return done;
    if (!slot_) co_return ConnectorError{Code::database, "the slot was dropped as soon as it was made"};

    if (!pointer_->has_started()) pointer_->position = slot_->confirmed;
    const bool is_restored = pointer_->restores.value_or(0) != document_.restores;
    const bool gets_watch = is_upgraded_ && (!pointer_->watch || is_restored);
    const bool keeps_tables = wire::to_json(pointer_->tables) == wire::to_json(list_.followed);
    if (keeps_tables && list_.rows.empty() && !gets_watch) co_return {};
    if (auto done = co_await set_barrier_of_new_copies(); !done) co_return done;

    std::vector<machine::KvOp> rows = forget_removed_tables(context_.name, *pointer_, settings_);
    std::ranges::move(list_.rows, std::back_inserter(rows));
    pointer_->tables = std::move(list_.followed);
    if (is_upgraded_) pointer_->watch = list_.watch;
    if (is_upgraded_ && is_restored) pointer_->restores = document_.restores;
    co_return co_await row_.write(*pointer_, std::move(rows));
  }

  Task<Done> open_stream() {
    // Any role can emit a message that is too large to read, so they are asked for only if needed: for a
    // copy, or if the last transaction must arrive again, which may have had nothing else.
    const bool copies =
        std::ranges::any_of(pointer_->tables, [](const auto& table) { return table.copy.has_value(); });
    const bool replays = pointer_->last.commit >= slot_->confirmed;
    has_marks_ = copies || replays;
    if (auto done = co_await database_.start_stream(has_marks_); !done) co_return done;

    if (auto done = co_await refresh_slot(); !done) co_return done;
    if (auto done = check_slot(); !done) co_return done;
    if (slot_->confirmed <= pointer_->position) co_return {};

    // This node may have been suspended, while a later session has moved both the pointer and the slot.
    if (auto done = co_await row_.check_is_current(); !done) co_return done;
    co_return ConnectorError{
        Code::slot_ahead,
        fmt::format("the slot {} is at {} and the connector at {}, so the changes between are "
                    "missing; the broker has been restored, or another program has read the "
                    "slot; resync the connector",
                    settings_.slot, lsn_text(slot_->confirmed), lsn_text(pointer_->position))};
  }

  Context& context_;
  const Document& document_;
  const std::uint64_t resyncs_;
  const SourceSettings& settings_;
  SourceDatabase& database_;
  PointerRow& row_;

  Server server_;
  std::optional<Pointer> pointer_;
  std::optional<Pointer> former_;  // the one that a resync replaces
  bool owns_slot_ = false;         // `former_` names the same slot
  std::optional<Slot> slot_;
  Findings findings_;
  TableList list_;
  bool is_upgraded_ = false, has_marks_ = false;
};

}  // namespace

Task<ConnectorResult<StartedStream>> start_stream(Context& context, const Document& document,
                                                  SourceDatabase& database, PointerRow& row) {
  Start start(context, document, database, row);
  co_return co_await start.run();
}

Task<ConnectorResult<Findings>> check_source_database(Context& context, SourceDatabase& database) {
  auto findings = co_await database.check(is_upgraded(context));
  if (!findings) co_return findings;
  if (!findings->problems.empty()) co_return first_of(findings->problems);

  std::vector<std::string>& advice = context.figures.advice = findings->advice;
  for (const ConnectorError& obstacle : findings->obstacles) advice.push_back(obstacle.message);
  co_return findings;
}

}  // namespace queen::postgres
