// One session of a source: reads the stream, and between its messages commits, copies and checks.
//
// docs/internals/postgres.md lists the rules that make it exact. Each has a file that explains it:
//
//   pointer_row.h       messages and position commit together, and an earlier session is fenced
//   start.h             a slot that is lost or has moved is an error
//   stream_position.h   a database that has lost transactions is an error
//   committer.cc        the position also moves while only other tables change
//   visibility.h        queries see what the stream has sent
//   chunk.h, copier.h   the first copy
//   watcher.h           rows that change without events are copied again
//   check_records.h     the lake learns when the events give a whole table
//   large_values.h      the last event of each key is complete
//   streamed_table.h    a column that is left out stays so
//   table_changes.h     a change that lacks the old values of its key is no event, and is repaired
#include "postgres/source/source.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/time_units.h"
#include "postgres/model/keys.h"
#include "postgres/source/copier.h"
#include "postgres/source/fingerprint_row.h"
#include "postgres/source/large_values.h"
#include "postgres/source/queues.h"
#include "postgres/source/row_types.h"
#include "postgres/source/start.h"
#include "postgres/source/table_changes.h"

namespace queen::postgres {
namespace {

constexpr std::int64_t kSlotCheckUs = 5 * kSecondUs, kTablesCheckUs = kMinuteUs;

std::vector<SessionTable> session_tables(const SourceSettings& settings, StartedStream& started) {
  std::vector<SessionTable> out;
  out.reserve(started.tables.size());
  for (std::size_t i = 0; i < started.tables.size(); ++i)
    out.push_back({.settings = settings.tables[i],
                   .catalog = std::move(started.tables[i]),
                   .fingerprint = std::move(started.fingerprints[i])});
  return out;
}

class SourceSession {
 public:
  SourceSession(Context& context, const SourceSettings& settings, SourceDatabase& database, PointerRow& row,
                StartedStream started)
      : context_(context),
        settings_(settings),
        database_(database),
        tables_(session_tables(settings, started)),
        end_of_wal_(started.end_of_wal),
        has_marks_(started.has_marks),
        position_(started.pointer, started.slot_position),
        cut_position_(started.slot_position),
        visibility_(context, database),
        committer_({.context = context,
                    .settings = settings,
                    .database = database,
                    .row = row,
                    .visibility = visibility_},
                   std::move(started.pointer), started.slot_position),
        events_(committer_.bundle(), committer_.pointer().epoch, context.tenant, context.name),
        large_values_(context, settings, database, visibility_),
        watcher_({.context = context,
                  .settings = settings,
                  .database = database,
                  .tables = tables_,
                  .visibility = visibility_,
                  .committer = committer_},
                 std::move(started.watch)),
        copier_({.context = context,
                 .settings = settings,
                 .database = database,
                 .tables = tables_,
                 .position = position_,
                 .visibility = visibility_,
                 .committer = committer_,
                 .events = events_,
                 .watcher = watcher_}),
        changes_({.context = context,
                  .settings = settings,
                  .database = database,
                  .tables = tables_,
                  .position = position_,
                  .committer = committer_,
                  .events = events_,
                  .large_values = large_values_,
                  .watcher = watcher_,
                  .copier = copier_,
                  .check_tables = [this] { return check_tables(); }}) {}

  Task<Done> run() {
    if (auto done = position_.check_end_of_wal(end_of_wal_); !done) co_return done;

    while (!context_.stopping()) {
      if (auto done = co_await take_arrived(); !done) co_return co_await commit_before(done.error());
      if (!must_end())
        if (auto done = co_await do_due_work(); !done) co_return done;
      if (must_end()) co_return co_await make_way();
      show_phase();

      const std::int64_t wait_us = std::max<std::int64_t>(next_due_us() - context_.clock().mono_us(), 0);
      if (auto done = co_await database_.wait(wait_us); !done) co_return done;
    }
    co_return {};
  }

 private:
  // A change that cannot be pushed stops the source at that change, and not at the last commit before it.
  Task<Done> commit_before(ConnectorError error) {
    const bool blames_change = error.code == Code::row_too_large || error.code == Code::partition_by ||
                               error.code == Code::replica_identity;
    if (blames_change && !committer_.has_failed()) std::ignore = co_await committer_.commit_whole();
    co_return error;
  }

  // Returns whether only a new session can go on. That is no error.
  bool must_end() const {
    return needs_publishing_ || watcher_.needs_new_session() || (!has_marks_ && !copier_.is_done());
  }

  Task<Done> make_way() {
    if (!copier_.is_done() && !context_.status.error) context_.enter(Phase::snapshot);
    if (!position_.is_verified()) co_return {};
    co_return co_await committer_.commit_whole();
  }

  // Work between messages.

  bool has_caught_up() const {
    return position_.is_verified() && position_.progress().position >= end_of_wal_;
  }

  std::optional<std::int64_t> commit_due_us() const {
    return position_.is_verified() ? committer_.due_us() : std::nullopt;
  }

  std::optional<std::int64_t> copy_due_us() const {
    // A chunk that is read while a check waits would be read again.
    return position_.is_verified() && watcher_.due_us() ? copier_.due_us() : std::nullopt;
  }

  std::optional<std::int64_t> check_due_us() const {
    return position_.is_verified() ? watcher_.due_us() : std::nullopt;
  }

  std::int64_t next_due_us() const {
    return std::min({slot_check_us_, tables_check_us_, commit_due_us().value_or(INT64_MAX),
                     copy_due_us().value_or(INT64_MAX), check_due_us().value_or(INT64_MAX)});
  }

  Task<Done> do_due_work() {
    const std::int64_t now_us = context_.clock().mono_us();
    if (commit_due_us().value_or(INT64_MAX) <= now_us)
      if (auto done = co_await committer_.commit_whole(); !done) co_return done;
    if (copy_due_us().value_or(INT64_MAX) <= now_us)
      if (auto done = co_await copier_.step(); !done) co_return done;
    if (check_due_us().value_or(INT64_MAX) <= now_us)
      if (auto done = co_await watcher_.check(); !done || must_end()) co_return done;
    if (slot_check_us_ <= now_us)
      if (auto done = co_await check_slot(); !done) co_return done;
    if (tables_check_us_ <= now_us) co_return co_await check_tables();
    co_return {};
  }

  Task<Done> check_slot() {
    slot_check_us_ = context_.clock().mono_us() + kSlotCheckUs;
    const auto slot = co_await read_slot(context_, database_, settings_.slot);
    if (!slot) co_return slot.error();

    is_held_back_ = *slot && !(*slot)->held_by.empty();
    if (is_held_back_) context_.report({Code::synchronous_standby, (*slot)->held_by});
    co_return co_await database_.check_asynchronous();
  }

  // Repeats the checks of the start.
  Task<Done> check_tables() {
    tables_check_us_ = context_.clock().mono_us() + kTablesCheckUs;
    const auto findings = co_await check_source_database(context_, database_);
    if (!findings) co_return findings.error();
    needs_publishing_ = findings->needs_publishing;
    if (needs_publishing_) co_return {};

    const auto tables = co_await database_.tables();
    if (!tables) co_return tables.error();

    for (std::size_t i = 0; i < tables_.size(); ++i)
      if (auto done = check_same_table(committer_.pointer().tables[i], (*tables)[i], is_upgraded(context_));
          !done)
        co_return done;
    co_return co_await create_topics(context_, settings_);
  }

  // The error of an earlier session stays until this one has shown that it gets further.
  void show_phase() {
    const bool works = !context_.status.error || committer_.has_pushed() || has_caught_up();
    if (position_.is_verified() && works && !copier_.is_blocked() && !is_held_back_)
      context_.enter(copier_.is_done() ? Phase::streaming : Phase::snapshot);
  }

  // The messages of the stream.

  Task<Done> take_arrived() {
    while (!must_end()) {
      const auto data = large_values_.next();
      if (!data) co_return data.error();
      if (!*data) co_return {};
      const auto message = decoder_.decode(**data);
      if (!message) co_return message.error();

      if (auto done = co_await std::visit([this](const auto& one) { return this->take(one); }, *message);
          !done)
        co_return done;
      if (committer_.is_full())
        if (auto done = co_await committer_.make_room(); !done) co_return done;
      if (is_between_transactions() && watcher_.has_mark_before(position_.progress().position)) {
        if (auto done = co_await watcher_.take_effect(); !done) co_return done;
        copier_.follow_pointer();
      }
    }
    co_return {};
  }

  bool is_between_transactions() const { return position_.is_verified() && !position_.in_transaction(); }

  void cut() {
    committer_.bundle().cut({.progress = position_.progress(), .is_boundary = true});
    cut_position_ = position_.progress().position;
  }

  static Task<Done> take(pgoutput::Unused) { co_return {}; }
  Task<Done> take(const pgoutput::Relation& relation) { return changes_.take(relation); }
  Task<Done> take(const pgoutput::Truncate& truncate) { return changes_.take(truncate); }
  Task<Done> take(const pgoutput::Change& change) { return changes_.take(change); }

  Task<Done> take(const pgoutput::Keepalive& keepalive) {
    if (auto done = position_.pass(keepalive); !done) co_return done;
    if (position_.progress().position > cut_position_) cut();
    if (!keepalive.wants_reply) co_return {};

    // A server that is shutting down asks until its whole WAL has been confirmed.
    if (auto done = co_await committer_.commit_whole(); !done) co_return done;
    committer_.confirm();
    co_return {};
  }

  Task<Done> take(const pgoutput::Begin& begin) {
    if (auto done = position_.begin(begin); !done) co_return done;
    events_.begin(begin);
    watcher_.begin(begin.xid);
    visibility_.expect(begin.xid);
    if (visibility_.is_full()) co_return co_await visibility_.wait();
    co_return {};
  }

  Task<Done> take(const pgoutput::Commit& commit) {
    if (auto done = position_.commit(commit); !done) co_return done;
    if (position_.is_verified()) cut();
    co_return {};
  }

  Task<Done> take(const pgoutput::Emitted& message) {
    if (!position_.in_transaction()) co_return {};
    co_return co_await copier_.take(message);
  }

  Context& context_;
  const SourceSettings& settings_;
  SourceDatabase& database_;
  std::vector<SessionTable> tables_;
  const Lsn end_of_wal_;
  const bool has_marks_;

  pgoutput::Decoder decoder_;
  StreamPosition position_;
  Lsn cut_position_;  // of the bundle's newest cut
  Visibility visibility_;
  Committer committer_;
  EventWriter events_;
  LargeValues large_values_;
  Watcher watcher_;
  Copier copier_;
  TableChanges changes_;

  bool is_held_back_ = false;  // see Slot::held_by
  bool needs_publishing_ = false;
  std::int64_t slot_check_us_ = context_.clock().mono_us() + kSlotCheckUs;
  std::int64_t tables_check_us_ = context_.clock().mono_us() + kTablesCheckUs;
};

}  // namespace

Task<Done> run_source(Context& context, const Document& document, SourceDatabase& database) {
  const std::stop_callback on_stop(context.stop, [&database] { database.close(); });
  const auto& settings = std::get<SourceSettings>(document.settings);
  PointerRow row(context, settings.tables);
  auto started = co_await start_stream(context, document, database, row);
  if (!started) co_return started.error();

  SourceSession session(context, settings, database, row, *std::move(started));
  co_return co_await session.run();
}

Task<Done> observe_slot(Context& context, const Document& document, SourceDatabase& database) {
  const std::stop_callback on_stop(context.stop, [&database] { database.close(); });
  if (auto done = co_await database.connect(); !done) co_return done;

  const auto slot = co_await read_slot(context, database, std::get<SourceSettings>(document.settings).slot);
  if (!slot) co_return slot.error();
  co_return {};
}

Task<Done> drop_source(Context& context, SourceDatabase& database) {
  const std::stop_callback on_stop(context.stop, [&database] { database.close(); });
  if (auto done = co_await database.connect(); !done) co_return done;

  // This fails on a former leader, which might otherwise drop the slot of a new connector of the same name.
  PointerRow row(context);
  const auto pointer = co_await row.take_over();
  if (!pointer) co_return pointer.error();

  // A slot that the pointer does not claim may be that of another broker, with a connector of the same name.
  if (!*pointer) co_return {};
  const auto server = co_await database.identify();
  if (!server) co_return server.error();
  if ((*pointer)->system_id != std::to_string(server->system_id)) {
    context.log.warn("slot_left", {{"slot", (*pointer)->slot}, {"system_id", (*pointer)->system_id}});
    co_return {};
  }

  if (auto done = co_await database.drop_slot((*pointer)->slot); !done) co_return done;
  co_return co_await database.drop_publication();
}

std::vector<machine::KvOp> forget_source(std::string_view connector, std::string_view pointer) {
  std::vector<machine::KvOp> ops{connector_op(machine::KvKind::del, pointer_key(connector)),
                                 connector_op(machine::KvKind::del, machine::last_check_key(connector))};
  if (const auto decoded = decode_pointer(pointer))
    for (const FollowedTable& table : decoded->tables) {
      ops.push_back(withdraw_types(connector, table.queue, table.table));
      ops.push_back(forget_checks(connector, table.queue, table.table));
      ops.push_back(forget_fingerprint(connector, table.table));
    }
  return ops;
}

}  // namespace queen::postgres
