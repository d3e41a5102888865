#include "latest/plan.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/invariant.h"
#include "base/text.h"
#include "latest_format/shapes.h"

namespace queen::latest {
namespace {

using Phase = sink::LatestPhase;

// A node's sink registers a moment after its routes are served, and no retention is that quick.
constexpr std::int64_t kRegistrationUs = 10 * kSecondUs;
// A source that runs checks its tables every 5 s. A restart of it or of its database needs no operator.
constexpr std::int64_t kSourceIsLateUs = 15 * kSecondUs, kSourceHasStoppedUs = 60 * kSecondUs;

std::string mixes_tables(std::string_view one, std::string_view other) {
  return fmt::format(
      "the queue has the events of several tables, such as {} and {}; give each a queue of its own", one,
      other);
}

class Planner {
 public:
  Planner(const Situation& situation, const Table& table)
      : in_(situation), history_(situation.history.pointer), table_(table) {}

  Plan run() {
    if (!is_wanted()) {
      if (table_.is_on()) plan_.action = Plan::Action::turn_off;
      return plan_;
    }

    plan_.status.emplace();
    plan_.needs_history_from = working() != nullptr ? working()->through : 0;
    if (is_readable()) plan_.status->complete_through = table_.pointer->through;

    const bool has_range = key() == KeyKind::source ? choose_range_of_source() : choose_range_of_messages();
    if (has_range && choose_start()) choose_action();
    if (plan_.source && plan_.status->healthy) report_silent_source();
    return plan_;
  }

 private:
  const Version* working() const { return table_.state ? &table_.state->working : nullptr; }
  bool is_readable() const { return table_.is_on() && !table_.pointer->table.empty(); }
  KeyKind key() const { return in_.request ? in_.request->key : KeyKind::source; }

  bool report(Phase phase, bool is_healthy, std::string reason) {
    plan_.status->phase = phase == Phase::waiting && !is_readable() ? Phase::building : phase;
    plan_.status->healthy = is_healthy;
    plan_.status->reason = std::move(reason);
    return false;
  }

  // Only the leader knows the state of a source, but its checks end whatever has stopped it.
  void report_silent_source() {
    const machine::CheckedTable& source = *plan_.source;
    const std::int64_t silent_us = in_.history.now - source.checked_before;
    if (silent_us < kSourceIsLateUs) return;
    report(Phase::waiting, silent_us < kSourceHasStoppedUs,
           fmt::format(
               "the source has not confirmed the table since {}; see `queenctl connector describe {}`, or "
               "turn the table off if the source is gone",
               iso_micros(source.checked_before), source.connector));
  }

  // Without a request, a source's table gets one if the lake has all that it needs, and keeps it.
  bool is_wanted() const {
    if (history_.dropped || (table_.is_on() && in_.policy.drop_before > table_.pointer->began_at))
      return false;
    if (in_.request) return in_.request->enabled;
    if (table_.is_on()) return table_.pointer->definition.key == KeyKind::source;

    const auto is_whole = [this](const machine::CheckedTable& source) {
      return source.copied_from != 0 &&
             !why_history_lacks({.key = KeyKind::source, .from = source.copied_from});
    };
    return in_.is_on_for_sources && std::ranges::any_of(in_.sources, is_whole);
  }

  // Returns why the history table cannot make the table from its beginning, or nullopt if it can.
  std::optional<std::string> why_history_lacks(const Definition& definition) const {
    if (std::max(history_.expired_before, in_.policy.drop_before) > definition.from)
      return "they have expired from the history table";
    if (definition.key == KeyKind::source && in_.mirrored_from - kRegistrationUs > definition.from)
      return "the source is older than the lake";
    return std::nullopt;
  }

  // The following functions set the definition and `to`, and whether a version at that time may be published.
  // They return false if there is nothing to aim at.

  bool choose_range_of_messages() {
    plan_.definition = {.key = key(),
                        .pointers = in_.request->pointers,
                        .requested_at = in_.request->requested_at,
                        .from = in_.policy.drop_before};

    // The history table may be complete further, but only for this log. A broker that is restored from
    // another can add messages from the end of the last window on.
    plan_.to = std::min(history_.t_end, in_.history.complete_through);

    // Readers get no table that lacks what the history had at the request, or that is older than the last.
    const std::int64_t seen_through = table_.is_on() ? table_.pointer->through : 0;
    plan_.publishes = plan_.to >= std::min(history_.t_end, std::max(in_.request->requested_at, seen_through));
    return true;
  }

  bool choose_range_of_source() {
    if (in_.sources.empty()) {
      plan_.needs_history_from = INT64_MAX;
      return report(Phase::stopped, true, "no source sends a table to the queue");
    }
    if (in_.sources.size() > 1) {
      const bool is_expected = in_.request || table_.is_on();
      if (!is_expected) plan_.needs_history_from = INT64_MAX;
      return report(Phase::refused, !is_expected, mixes_tables(in_.sources[0].table, in_.sources[1].table));
    }

    const machine::CheckedTable& source = plan_.source.emplace(in_.sources.front());
    // Without a copy, nothing tells its events from those of an earlier source.
    if (source.copied_from == 0) {
      plan_.needs_history_from = INT64_MAX;
      return report(Phase::waiting, false, "the source has not copied all rows; resync the table");
    }

    plan_.definition = {.table = source.table, .requested_at = in_.request ? in_.request->requested_at : 0};
    const std::int64_t limit = std::min(in_.history.complete_through, source.checked_before);
    const bool may_follow_copy = source.is_being_copied && limit > source.copied_from;

    // A period that has ended is still published first, or frequent repairs would hold the table back for
    // good.
    const auto period = std::ranges::find_last_if(
        source.periods, [&](const auto& one) { return one.from <= limit && one.copied_from != 0; });
    if (!period.empty() && aim_at(period.front(), limit) && !(may_follow_copy && has_reached_aim()))
      return true;

    plan_.publishes = false;
    plan_.definition.from = source.copied_from;
    plan_.to = limit;
    return may_follow_copy || report(Phase::waiting, true, why_source_waits());
  }

  // Returns false if the working version is beyond the period.
  bool aim_at(const machine::WholePeriod& period, std::int64_t limit) {
    plan_.definition.from = period.copied_from;
    plan_.to = std::min(period.to, limit);
    plan_.publishes = true;
    if (working() == nullptr) return true;
    if (continues()) return working()->through <= period.to;

    // After a restore of the broker, the version may be of a copy that the source no longer knows.
    const std::int64_t from = working()->definition.from;
    return from <= period.copied_from || from > plan_.source->copied_from;
  }

  bool has_reached_aim() const {
    return continues() && working()->through >= plan_.to && (table_.state->is_published || blocking_gap());
  }

  std::string why_source_waits() const {
    if (plan_.source->is_being_copied) return "the source is copying the table";
    return plan_.source->is_in_doubt ? "the source is checking a change of the table"
                                     : "the lake has yet to get the messages that the source has checked";
  }

  // A request from before a restore of the broker is no new one.
  bool has_same_definition() const {
    if (!table_.is_on()) return false;
    Definition present = table_.pointer->definition;
    present.requested_at = std::min(present.requested_at, plan_.definition.requested_at);
    return present == plan_.definition;
  }
  bool continues() const {
    if (working() == nullptr || !table_.damage.empty() || !has_same_definition()) return false;
    return !working()->outdated || why_rebuild_is_worse();
  }

  // Completes "a rebuild ...", or returns nullopt if one would lose no row and bring none back.
  std::optional<std::string> why_rebuild_is_worse() const {
    if (const auto lacking = why_history_lacks(plan_.definition))
      return "would lack messages, because " + *lacking;
    if (in_.policy.repair_at > std::max(plan_.definition.from, plan_.definition.requested_at))
      return "would lack the messages that a repair has removed from the history table";
    if (in_.has_erasures && (key() == KeyKind::key || key() == KeyKind::pointers))
      return "could bring back an older row of an erased key";
    return std::nullopt;
  }

  // Returns false if the table is damaged, and only an operator may give up its rows.
  bool choose_start() {
    plan_.begins_anew = !continues();
    if (!plan_.begins_anew) {
      rebuild_risk_ = why_rebuild_is_worse();
      plan_.definition = working()->definition;
      plan_.from = working()->through;
      plan_.gap = gap_since_last_refresh();
      return true;
    }

    plan_.from = plan_.needs_history_from = plan_.definition.from;
    const auto lacking = why_history_lacks(plan_.definition);
    const bool is_requested = key() != KeyKind::source;
    if (lacking) plan_.gap = gap_in_history(*lacking);
    if (!has_same_definition()) return true;

    const auto risk = why_rebuild_is_worse();
    if (!risk) return true;
    return report(Phase::failed, false,
                  fmt::format("{}; a rebuild {}; restore the object, or {}", table_.damage, *risk,
                              is_requested ? "run `queenctl lake latest --rebuild`" : "resync the table"));
  }

  // Who asks for a table of messages takes the history as it is, however many refreshes it takes to read
  // that.
  Gap gap_in_history(std::string reason) const {
    const Version* published = continues() ? table_.state->published() : nullptr;
    const bool is_being_built = published == nullptr || published->definition != plan_.definition;
    const bool is_accepted = is_being_built && key() != KeyKind::source;
    return {.noticed_at = is_accepted ? plan_.definition.requested_at : in_.history.now,
            .reason = std::move(reason)};
  }

  std::optional<Gap> gap_since_last_refresh() const {
    if (in_.policy.repair_at != table_.pointer->repair_at && history_.t_end > plan_.from)
      return Gap{.noticed_at = in_.history.now,
                 .reason = "a repair may have removed them from the history table"};
    if (history_.expired_before > plan_.from)
      return gap_in_history("they have expired from the history table");
    return std::nullopt;
  }

  // What was noticed until then holds nothing back. Who asks for a table of messages takes the history as it
  // is.
  std::int64_t accepted_at() const {
    if (!in_.request) return 0;
    return std::max(in_.request->acknowledged_at, key() == KeyKind::source ? 0 : in_.request->requested_at);
  }

  // Returns a gap that keeps the version from being published.
  std::optional<Gap> blocking_gap() const {
    const bool is_source = key() == KeyKind::source;
    std::vector<Gap> gaps;
    if (plan_.gap) gaps.push_back(*plan_.gap);
    if (continues() && working()->gap) gaps.push_back(*working()->gap);
    if (is_source && plan_.source->differs_at > plan_.definition.from)
      gaps.push_back({.noticed_at = plan_.source->differs_at, .reason = "rows have changed without events"});

    // A restored source sends older versions of rows again, and does not know what else the lake has had.
    if (is_source && !history_.abandoned.empty() && history_.abandoned.back().to > plan_.definition.from)
      gaps.push_back({.noticed_at = history_.abandoned.back().to,
                      .reason = "the source was restored from a backup that is older than the lake"});

    // An acknowledgment from before the table began was not about it.
    const std::int64_t began_at = table_.is_on() ? table_.pointer->began_at : in_.history.now;
    for (const Loss& loss : in_.losses)
      if (loss.gap.noticed_at > plan_.definition.from && loss.acknowledged_at < began_at)
        gaps.push_back(loss.gap);

    const auto found =
        std::ranges::find_if(gaps, [&](const Gap& gap) { return gap.noticed_at > accepted_at(); });
    return found != gaps.end() ? std::optional(*found) : std::nullopt;
  }

  bool may_be_decoded_anew() const {
    const auto may_change = [this](const DecodedSpan& span) { return span.may_change(in_.policy.decode_at); };
    return in_.decodes && working()->maintained_k != history_.maintained_k &&
           std::ranges::any_of(working()->spans, may_change);
  }

  // Reports what keeps the version from being published. Returns true if nothing does.
  bool check_obstacles() {
    const Version* version = plan_.begins_anew ? nullptr : working();
    if (version != nullptr && version->mixed_at > accepted_at())
      return report(
          Phase::refused, false,
          mixes_tables(version->tables.names.at(0), version->tables.names.back()) +
              ", or, if no two of them have the same key, accept that with `queenctl lake ack-loss`");
    if (version != nullptr && version->outdated && version->outdated->noticed_at > accepted_at())
      return report(
          Phase::waiting, false,
          fmt::format("{}, and a rebuild {}; run `queenctl lake latest --rebuild --force`, or keep the "
                      "rows as they are with `queenctl lake ack-loss`",
                      version->outdated->reason, rebuild_risk_.value()));

    if (const auto gap = blocking_gap())
      return report(
          Phase::waiting, false,
          fmt::format("messages are missing, because {}; {}accept that with `queenctl lake ack-loss`",
                      gap->reason, plan_.source ? "resync the table, or " : ""));
    if (history_.unreported_from)
      return report(Phase::waiting, true, "the sink is looking for messages that were lost in a restore");
    return true;
  }

  void choose_action() {
    plan_.to = std::max(plan_.to, plan_.from);
    const bool has_messages = plan_.to > plan_.from && history_.t_end > plan_.from;
    const ShapeOrigin origin{.source = plan_.source ? &*plan_.source : nullptr, .history = &history_};
    plan_.checks_decodings = !plan_.begins_anew && may_be_decoded_anew();
    plan_.noticed_at = std::max(in_.history.now, accepted_at() + 1);
    const bool is_current = !plan_.begins_anew && !has_messages && !plan_.checks_decodings &&
                            working()->shape_basis == basis_of(origin);

    if (!check_obstacles()) {
      plan_.publishes = false;
    } else if (plan_.source && (plan_.source->is_being_copied || plan_.source->is_in_doubt)) {
      report(Phase::waiting, true, why_source_waits());
    } else if (plan_.begins_anew || !is_readable() || !table_.state->is_published) {
      report(Phase::waiting, true, "the table is being built from the history table");
    } else {
      report(Phase::current, true, "");
    }

    if (!is_current || (plan_.publishes && !table_.state->is_published)) {
      plan_.action = Plan::Action::refresh;
    } else if (plan_.publishes) {
      plan_.status->complete_through =
          plan_.source ? plan_.to : std::max(plan_.to, in_.history.complete_through);
    }
  }

  const Situation& in_;
  const sink::Committed& history_;
  const Table& table_;
  Plan plan_;
  std::optional<std::string> rebuild_risk_;  // as continues() has seen it
};

std::uint64_t allowed_bytes(const Pointer& pointer, const Allowance& allowance) {
  const std::uint64_t allowed = std::max(allowance.bytes_for_any_table, 4 * pointer.stored_bytes);
  if (!allowance.volume_bytes) return allowed;

  // A table takes half of what the others leave, so a small one always finds room beside large ones.
  const std::uint64_t shared = *allowance.volume_bytes / 10;
  return std::min(allowed, (shared - std::min(shared, allowance.unswept_by_other_tables)) / 2);
}

}  // namespace

Plan plan_for(const Situation& situation, const Table& table) {
  INVARIANT(table.state.has_value() == table.is_on() || !table.damage.empty(),
            "a table is on without a state");
  return Planner(situation, table).run();
}

// Another key comes with a later time.
bool is_superseded(const Definition& definition, const Request& request) {
  return !request.enabled || request.requested_at > definition.requested_at;
}

// The one refresh in each grace period that is always allowed may exceed the allowance, and the files of two
// can wait together. If that excess counted, one large table would leave the others no room.
std::uint64_t charged_bytes(const Pointer& pointer, const Allowance& allowance) {
  const std::uint64_t allowed = allowed_bytes(pointer, allowance);
  const bool is_too_large = 2 * pointer.stored_bytes >= allowed;
  return is_too_large ? std::min(pointer.unswept_bytes(), allowed) : pointer.unswept_bytes();
}

std::int64_t refresh_interval_us(const Pointer& pointer, const Allowance& allowance) {
  const std::uint64_t allowed = allowed_bytes(pointer, allowance);

  // A refresh may replace every file.
  if (pointer.unswept_bytes() + pointer.stored_bytes >= allowed) return allowance.grace_us;

  // Refreshes are spread evenly, or the allowance would be used up in a burst.
  const double share =
      static_cast<double>(pointer.last_replaced_bytes) / static_cast<double>(allowed - pointer.stored_bytes);
  const std::int64_t kept_us = allowance.grace_us + allowance.grace_us / kMarksPerGrace;
  return std::min(allowance.grace_us, static_cast<std::int64_t>(share * static_cast<double>(kept_us)));
}

}  // namespace queen::latest
