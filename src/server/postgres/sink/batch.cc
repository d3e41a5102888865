#include "postgres/sink/batch.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "base/invariant.h"
#include "base/message_content.h"
#include "base/time_units.h"
#include "postgres/sink/renewals.h"
#include "postgres/sink/sweeper.h"

namespace queen::postgres {
namespace {

constexpr std::int64_t kSinkAttemptPauseUs = 100 * kMsUs;
// How often a single message may fail through no fault of its own, before the sink shows an error.
constexpr std::uint32_t kSinkConflictsMax = 5;
// Each dead letter splits a range of `applied`, and every transaction reads and writes them all.
constexpr std::size_t kAppliedRangesMax = 10'000;
// An estimate of what writing a message allocates: its values as text, in statements, and in libpq's buffer.
constexpr std::size_t kSinkPayloadCopies = 3, kSinkMessageBytes = 256;

class BatchWriter {
 public:
  BatchWriter(SinkShared& shared, SinkTransactions& session)
      : shared_(shared), context_(shared.context), settings_(shared.settings), session_(session) {}

  Task<Done> write(std::span<LeasedPartition> partitions) {
    std::vector<Item> items;
    for (LeasedPartition& leased : partitions) {
      for (const query::Message& message : leased.messages) {
        const MessageContent content = MessageContent::of(message.payload);
        const SinkMessage given{.partition = &leased.partition,
                                .offset = message.offset,
                                .created_us = message.ts_us,
                                .transaction_id = message.transaction_id,
                                .payload = content.binary ? content.value : content.json(),
                                .is_binary = content.binary,
                                .renewals = &renewals_};
        const bool is_event = !given.is_binary && (is_cdc() || is_marker(given.payload));
        items.push_back({&leased, given, is_event ? repair_fields_of(given.payload) : RepairFields()});
      }
    }

    Done done = co_await write_or_halve(items);
    while (done && !postponed_.empty()) done = co_await try_postponed(items);
    co_return done;
  }

 private:
  struct Item {
    LeasedPartition* leased;
    SinkMessage message;
    RepairFields repair;

    std::int64_t offset() const { return static_cast<std::int64_t>(message.offset); }
  };
  using Items = std::span<const Item>;
  using Attempt = ConnectorResult<std::optional<Rejection>>;

  // A message that is written by itself, and how often that has failed.
  struct Suspect {
    const Item* item;
    std::uint32_t attempts = 0, conflicts = 0;
  };

  // What one transaction is about to do.
  struct Changes {
    std::vector<SinkMessage> messages = {};
    std::vector<ProgressRow> progress = {};
    std::vector<const Item*> markers = {};  // to be stored, also if they have been met before
    Generations generations;                // what the database must have before the messages
    std::map<std::uint64_t, OffsetSet> late = {};
    std::uint64_t written = 0, skipped = 0, missed = 0;
    bool has_malformed = false;
  };

  bool is_cdc() const { return settings_.mode == SinkMode::cdc; }

  // Partitions are written one after another, so only the last one that was postponed can still come up.
  bool is_stopped(const LeasedPartition& leased) const {
    return leased.fate != LeasedPartition::Fate::open ||
           (!postponed_.empty() && postponed_.back().item->leased == &leased);
  }

  // The first half is finished before the second begins, and a message that is refused or postponed stops its
  // partition. So no message is written before an earlier one of its partition is settled.
  Task<Done> write_or_halve(Items items) {
    while (!items.empty() && is_stopped(*items.front().leased)) items = items.subspan(1);
    if (items.empty()) co_return {};
    if (items.size() == 1) co_return co_await write_alone({.item = &items.front()});

    const Attempt attempt = co_await transact(items);
    if (!attempt) co_return attempt.error();
    if (!*attempt) co_return {};

    const std::size_t half = items.size() / 2;
    if (Done first = co_await write_or_halve(items.first(half)); !first) co_return first;
    co_return co_await write_or_halve(items.subspan(half));
  }

  // The postponed messages of all partitions share one pause. `all` is the whole batch.
  Task<Done> try_postponed(Items all) {
    co_await context_.pause(kSinkAttemptPauseUs);

    const std::vector<Suspect> suspects = std::exchange(postponed_, {});
    for (const Suspect& suspect : suspects) {
      if (Done tried = co_await write_alone(suspect); !tried) co_return tried;

      const Items later = all.subspan(static_cast<std::size_t>(suspect.item - all.data()) + 1);
      const auto is_other = [&](const Item& item) { return item.leased != suspect.item->leased; };
      const Items rest(later.begin(), std::ranges::find_if(later, is_other));
      if (Done written = co_await write_or_halve(rest); !written) co_return written;
    }
    co_return {};
  }

  // Writes the message, refuses it, or postpones its next attempt.
  Task<Done> write_alone(Suspect suspect) {
    const Item& item = *suspect.item;
    // A held message is tried again without end, so it needs no further attempts now.
    const std::uint32_t attempts_max = settings_.mode == SinkMode::cdc ? 1 : settings_.max_attempts;

    while (true) {
      const Attempt attempt = co_await transact({&item, 1});
      if (!attempt) co_return attempt.error();
      if (!*attempt) co_return {};

      if (learn_renewals()) continue;

      const auto& [reason, blames_message, may_pass_later] = **attempt;
      if (blames_message && ++suspect.attempts >= attempts_max) co_return co_await refuse(item, reason);
      if (!blames_message && ++suspect.conflicts >= kSinkConflictsMax)
        co_return ConnectorError{Code::refused, reason};
      if (!may_pass_later) continue;

      postponed_.push_back(suspect);
      co_return {};
    }
  }

  // Few batches need them, so they are read once an event is refused. Returns whether they may help.
  bool learn_renewals() {
    if (!is_cdc() || std::exchange(knows_renewals_, true)) return false;
    renewals_ = read_renewals(context_, settings_.queue);
    return !renewals_.empty();
  }

  // Gives up on a message. The progress row must learn of it all the same: if it is the first message after a
  // restore, `applied` may still have its offset from before, and a redrive would then be skipped.
  Task<Done> refuse(const Item& item, const std::string& reason) {
    LeasedPartition& leased = *item.leased;
    const SinkPartition* const partition = &leased.partition;
    auto begun = co_await session_.begin(leased.queue, {&partition, 1});
    if (!begun) co_return begun.error();

    Changes changes{.generations = begun->generations};
    if (Done opened = co_await open_row(item, begun->progress.front(), changes); !opened) co_return opened;
    ProgressRow& row = changes.progress.front();
    if (!leased.undated) row.progress.see(item.message.offset, item.message.created_us);
    if (!is_cdc()) changes.late[partition->pid].add(item.message.offset);

    if (Done stored = co_await store_before_commit(changes); !stored) co_return stored;
    if (Done committed = co_await session_.commit_progress(changes.progress); !committed) co_return committed;
    context_.figures.missed += changes.missed;

    const bool has_room = leased.redriven || row.progress.applied.ranges() < kAppliedRangesMax;
    const bool holds = settings_.mode == SinkMode::cdc || !has_room;
    leased.fate = holds ? LeasedPartition::Fate::held : LeasedPartition::Fate::dead_letter;
    leased.reason = reason;
    if (!has_room)
      leased.reason +=
          fmt::format("; the partition has {} gaps from dead letters, which is the limit: redrive them",
                      kAppliedRangesMax);
    co_return {};
  }

  // One transaction with all of `items`.
  Task<Attempt> transact(Items items) {
    std::size_t bytes = 0;
    std::vector<const SinkPartition*> partitions;
    for (const Item& item : items) {
      bytes += kSinkMessageBytes + kSinkPayloadCopies * item.message.payload.size();
      if (partitions.empty() || partitions.back() != item.message.partition)
        partitions.push_back(item.message.partition);
    }

    broker::HeldAccount& memory = *shared_.memory;
    broker::HeldCharge charge(memory);
    if (const auto limit = charge.set(bytes))
      co_return std::optional(
          Rejection{.reason = memory.memory.error_text(memory, *limit), .blames_message = false});

    const auto changes = co_await begin_and_choose(items, partitions);
    if (!changes) co_return changes.error();
    if (changes->has_malformed) {
      if (Done ended = co_await session_.commit_progress({}); !ended) co_return ended.error();
      co_return std::optional(
          Rejection{.reason = "the event's `gen` or `sweep` is not as a source writes it"});
    }

    if (Done stored = co_await store_before_commit(*changes); !stored) co_return stored.error();
    Attempt committed = co_await session_.commit(changes->messages, changes->progress);
    if (!committed || *committed) co_return committed;
    context_.status.messages += changes->written;
    context_.figures.skipped += changes->skipped;
    context_.figures.missed += changes->missed;

    for (const Item* marker : changes->markers)
      if (Done stored = co_await store_marker(*marker); !stored) co_return stored.error();
    for (const Item& item : items) ++item.leased->done;
    co_return committed;
  }

  // Generations rise in a transaction of their own, which is rare and spares all others a common lock.
  Task<ConnectorResult<Changes>> begin_and_choose(Items items,
                                                  std::span<const SinkPartition* const> partitions) {
    const Uuid& queue = items.front().leased->queue;

    for (Generations raised;;) {
      const auto begun = co_await session_.begin(queue, partitions);
      if (!begun) co_return begun.error();
      if (begun->generations.written < raised.written || begun->generations.incomplete < raised.incomplete)
        co_return ConnectorError{Code::progress_table,
                                 "the progress table has not kept what the sink has written"};

      auto changes = co_await choose(items, *begun);
      if (!changes || changes->generations == begun->generations) co_return changes;
      if (Done ended = co_await session_.commit_progress({}); !ended) co_return ended.error();

      const auto locked = co_await session_.begin_on_generations(queue, SinkTransactions::Others::go_on);
      if (!locked) co_return locked.error();
      raised = {.written = std::max(locked->written, changes->generations.written),
                .incomplete = std::max(locked->incomplete, changes->generations.incomplete),
                .swept = locked->swept};
      if (Done committed = co_await session_.commit_generations(raised); !committed)
        co_return committed.error();
    }
  }

  // Picks the messages that are new.
  Task<ConnectorResult<Changes>> choose(Items items, const SinkTransactions::Begun& begun) {
    Changes out{.generations = begun.generations};
    if (is_cdc()) out.generations.written = std::max<std::int64_t>(out.generations.written, 0);

    for (const Item& item : items) {
      if (out.progress.empty() || out.progress.back().partition != item.message.partition)
        if (Done opened = co_await open_row(item, begun.progress[out.progress.size()], out); !opened)
          co_return opened.error();

      Progress& progress = out.progress.back().progress;
      const bool is_late = item.offset() <= progress.last_offset;
      const bool follows_gap = item.offset() > progress.written_end();
      const bool is_new = admit(item, progress);
      if (is_new && is_late && !is_cdc()) out.late[item.message.partition->pid].add(item.message.offset);

      // The missing events are of this one's generation at most, and of none that began after them.
      if (is_new && follows_gap && is_cdc() && item.repair.generation > out.generations.incomplete) {
        const std::int64_t by_us =
            co_await shared_.partitions.created_by(*item.message.partition, item.offset() - 1);
        out.generations.incomplete =
            std::max(out.generations.incomplete,
                     std::min(item.repair.generation, std::min(by_us, item.message.created_us) / kMsUs));
      }

      if (item.repair.marker)
        take_marker(item, is_new, out);
      else if (is_new && !(is_cdc() &&
                           is_swept_away(shared_, item.leased->queue, item.message, item.repair.generation)))
        take_message(item, out);
      else
        ++out.skipped;
    }
    co_return out;
  }

  void take_message(const Item& item, Changes& out) const {
    SinkMessage& message = out.messages.emplace_back(item.message);
    ++out.written;
    out.has_malformed = out.has_malformed || item.repair.is_malformed;

    const std::int64_t generation = item.repair.generation;
    Generations& generations = out.generations;
    if (generation == 0 || generation <= generations.swept) return;
    generations.written = std::max(generations.written, generation);
    if (shared_.lists_keys)
      message.listed_as = generation;
    else
      generations.incomplete = std::max(generations.incomplete, generation);
  }

  // A marker that the row has passed without taking it may be of another table.
  void take_marker(const Item& item, bool is_new, Changes& out) const {
    if (!is_cdc()) return;
    if (is_new) out.messages.emplace_back(item.message).marker_of = item.repair.table;

    const bool is_taken = out.progress.back().progress.applied.contains(item.message.offset);
    if (is_taken && settings_.sweep && item.repair.marker.value().below > out.generations.swept)
      out.markers.push_back(&item);
  }

  // Adds the progress row of the partition whose first message in the transaction is `item`.
  Task<Done> open_row(const Item& item, Progress progress, Changes& out) {
    // If the message before this one is new to the row as well, the group has passed it, and the row's
    // offsets from there on may be those of messages that a restored broker has lost.
    const LeasedPartition& leased = *item.leased;
    if (!leased.undated && progress.last_offset >= 0 && item.message.created_us > progress.newest_us) {
      const auto previous_us = shared_.partitions.created_at(leased.partition, item.offset() - 1);
      if (previous_us ? *previous_us > progress.newest_us : !leased.follows_ack) {
        const auto first_new = co_await shared_.partitions.first_after(leased.partition, progress.newest_us);
        if (!first_new) co_return first_new.error();
        progress.forget_from(*first_new);
      }
    }

    out.missed += missed_before(item, progress);
    out.progress.push_back({.partition = &leased.partition, .progress = std::move(progress)});
    co_return {};
  }

  bool admit(const Item& item, Progress& progress) const {
    const SinkMessage& message = item.message;
    // What the filter has passed counts as written, or each match would be a range of its own in `applied`.
    if (!settings_.filter.empty() && !item.leased->redriven) {
      const std::int64_t first =
          std::max({progress.last_offset + 1, progress.written_end(), item.leased->last_sought + 1});
      if (first < item.offset()) progress.applied.append(static_cast<std::uint64_t>(first), message.offset);
    }

    if (!item.leased->undated) progress.see(message.offset, message.created_us);

    // An event that was passed over stays unwritten, because it would replace a newer row.
    if (settings_.mode == SinkMode::cdc && progress.applied.last() > message.offset) return false;
    return item.leased->undated ? progress.admit_undated(message.offset, message.created_us)
                                : progress.admit(message.offset, message.created_us);
  }

  // After the commit, the progress rows would no longer show these.
  Task<Done> store_before_commit(const Changes& changes) {
    if (changes.missed > 0)
      if (Done raised = co_await raise_missed(shared_); !raised) co_return raised;
    co_return co_await shared_.state.add_late(changes.late);
  }

  Task<Done> store_marker(const Item& item) {
    if (!shared_.state.is_taken())
      co_return ConnectorError{Code::refused, "a marker cannot be swept until every node has been upgraded"};

    StoredMarker stored{.marker = item.repair.marker.value(),
                        .queue = item.leased->queue,
                        .created_us = item.message.created_us};
    const auto has_room = co_await shared_.state.add_marker(std::move(stored));
    if (!has_room) co_return has_room.error();
    if (*has_room) co_return {};
    co_return co_await shared_.state.raise(Code::missed,
                                           "the sink has passed a marker, because too many wait for their "
                                           "sweep. Once it has caught up, copy the table "
                                           "again with `queenctl connector resync SOURCE --table TABLE`");
  }

  // Returns how many offsets before the message will not be delivered, although the progress row has no
  // record of them. The log no longer has them, or a seek has passed them.
  // With a filter only a seek shows, because a removed message may not have matched.
  std::uint64_t missed_before(const Item& item, const Progress& progress) const {
    const LeasedPartition& leased = *item.leased;
    if (leased.redriven || (progress.last_offset < 0 && !leased.owed_from_start)) return 0;

    const std::int64_t last_removed = std::min(item.offset(), leased.log_start) - 1;
    const std::int64_t last_passed =
        settings_.filter.empty() ? std::max(last_removed, leased.committed) : leased.last_sought;
    return static_cast<std::uint64_t>(std::max<std::int64_t>(last_passed - progress.last_offset, 0));
  }

  SinkShared& shared_;
  Context& context_;
  const SinkSettings& settings_;
  SinkTransactions& session_;
  Renewals renewals_;
  bool knows_renewals_ = false;
  std::vector<Suspect> postponed_;  // in the order of the batch
};

}  // namespace

Task<Done> write_batch(SinkShared& shared, SinkTransactions& session, std::span<LeasedPartition> partitions) {
  BatchWriter writer(shared, session);
  co_return co_await writer.write(partitions);
}

Task<Done> raise_missed(SinkShared& shared) {
  const std::string_view remedy =
      shared.settings.mode == SinkMode::cdc
          ? "Copy the table again with `queenctl connector resync SOURCE --table TABLE`"
          : "If the queue still has them, seek the group back, and the sink writes exactly the missing ones";
  return shared.state.raise(
      Code::missed,
      fmt::format("the sink has not written messages that a seek has passed, or that retention, a "
                  "purge or an erasure has removed. {}",
                  remedy));
}

}  // namespace queen::postgres
