#include "replica/raft/snapshot/snapshot_offers.h"

#include <algorithm>

namespace queen::replica {
namespace {

// The pause before a failed snapshot is tried again, because copying a whole replica is expensive. On the
// leader it doubles with each further failure.
constexpr std::int64_t kSnapshotRetryUs = 2'000'000;
constexpr int kSnapshotRetryDoublingsMax = 4;
// A snapshot is deleted if the member that it was made for stays silent this long, because its hard links
// keep the space of deleted log files in use.
constexpr std::int64_t kSnapshotIdleUs = 60'000'000;

}  // namespace

EntryIndex SnapshotOffers::index_for(NodeId to) {
  Target& target = targets_[to];
  target.wanted_us = context_.now_us();
  return target.offer ? target.offer->index : EntryIndex{};
}

void SnapshotOffers::offer(NodeId to) {
  const auto target = targets_.find(to);
  const Member* member = context_.membership().find(to);
  if (target != targets_.end() && target->second.offer && member != nullptr)
    context_.links.send(to, *target->second.offer, member->directory_id);
}

void SnapshotOffers::on_progress(NodeId from) {
  if (const auto target = targets_.find(from); target != targets_.end())
    target->second.wanted_us = target->second.progress_us = context_.now_us();
}

void SnapshotOffers::on_failed(NodeId from, const SnapshotFailed& failed) {
  const auto found = targets_.find(from);
  if (found == targets_.end() || !found->second.offer || found->second.offer->id != failed.id) return;
  snapshots_.release(from);
  retry_later(found->second);
}

void SnapshotOffers::retry_later(Target& target) {
  target.offer.reset();
  target.retry_us = context_.now_us() + (kSnapshotRetryUs << target.failures);
  target.failures = std::min(target.failures + 1, kSnapshotRetryDoublingsMax);
  events_.on_failed();
}

// Returns true if the snapshot of a learner must be given up because a volume is filling. That frees the
// files and entries that were kept for the learner, which starts again with a newer snapshot.
bool SnapshotOffers::takes_too_much_room(NodeId to, const Target& target) const {
  if (context_.membership().is_voter(to)) return false;
  return (target.begun_with_space && context_.voter_lacks_space) ||
         (target.offer && target.offer->index < context_.learner_hold.given_up());
}

// Returns true if the snapshot for `to` is no longer needed, or can no longer help.
bool SnapshotOffers::obsolete(NodeId to, const Target& target) const {
  const auto status = context_.consensus->status();
  const Member* member = context_.membership().find(to);
  if (!status.leads || member == nullptr || takes_too_much_room(to, target)) return true;

  // Give up a snapshot of which the member has requested no chunk for `hold_us`. Waiting for raft-rs to stop
  // asking for the snapshot is not enough, because a member whose disk hangs still answers heartbeats.
  const std::int64_t hold_us = std::max(kSnapshotIdleUs, context_.settings.purge_hold_us);
  if (target.offer && context_.now_us() - target.progress_us > hold_us) return true;

  const bool readmitted = target.directory_id != 0 && target.directory_id != member->directory_id;
  const bool caught_up = context_.consensus->matched(to) >= status.purged;
  const bool too_old = target.offer && target.offer->index < status.purged;
  return readmitted || caught_up || too_old || context_.now_us() - target.wanted_us > kSnapshotIdleUs;
}

EntryIndex SnapshotOffers::purge_limit() const {
  EntryIndex limit{UINT64_MAX};
  for (const auto& [to, target] : targets_)
    if (target.offer) limit = std::min(limit, target.offer->index);
  return limit;
}

void SnapshotOffers::tick() {
  for (auto next = targets_.begin(); next != targets_.end();) {
    const auto current = next++;
    auto& [to, target] = *current;
    if (target.preparing) continue;
    if (obsolete(to, target)) {
      if (takes_too_much_room(to, target))
        context_.log.warn(
            "snapshot_given_up",
            {{"to", to.value}, {"reason", "a voter's volume is filling; grow it, or speed up the transfer"}});
      snapshots_.release(to);
      targets_.erase(current);
    } else if (!target.offer && context_.now_us() >= target.retry_us) {
      target.preparing = true;
      target.begun_with_space = !context_.voter_lacks_space;
      target.directory_id = context_.membership().find(to)->directory_id;
      prepare(to);
    }
  }
}

// Starts to create a snapshot for the member `to`. It must include the entry that added that member.
void SnapshotOffers::prepare(NodeId to) {
  const EntryIndex index_min = std::max(context_.consensus->status().purged, context_.membership().index);
  snapshots_.prepare(to, index_min, [this, to](Result<SnapshotOffer> offer) {
    context_.thread.post([this, to, offer = std::move(offer)] { on_prepared(to, offer); });
  });
}

void SnapshotOffers::on_prepared(NodeId to, const Result<SnapshotOffer>& offer) {
  Target& target = targets_.at(to);
  target.preparing = false;
  if (!offer) {
    context_.log.warn("snapshot_not_created", {{"to", to.value}, {"reason", offer.error().what}});
    return retry_later(target);
  }

  if (obsolete(to, target)) return;  // the next tick() deletes the unneeded snapshot
  target.offer = *offer;
  context_.learner_hold.keep_after(offer->index);
  target.progress_us = context_.now_us();
  ++offered_;
  context_.log.info(
      "snapshot_offered",
      {{"to", to.value}, {"index", offer->index.value}, {"term", offer->term}, {"bytes", offer->bytes}});
}

// Returns true if this node should replace its data with the snapshot. A log that has the snapshot's last
// entry must be kept, because this node may have acknowledged the entries after it.
bool SnapshotOffers::needs(const SnapshotOffer& offer) const {
  return offer.index > context_.consensus->status().commit &&
         context_.consensus->term_at(offer.index) != offer.term;
}

void SnapshotOffers::on_offer(NodeId from, const SnapshotOffer& offer) {
  if (loading_ || context_.now_us() < next_fetch_us_ || !needs(offer)) return;
  loading_ = true;
  context_.log.info("snapshot_download",
                    {{"from", from.value}, {"index", offer.index.value}, {"bytes", offer.bytes}});
  snapshots_.fetch(from, offer, [this, from, offer](Status status) {
    context_.thread.post(
        [this, from, offer, status = std::move(status)] { on_fetched(from, offer, status); });
  });
}

void SnapshotOffers::on_fetched(NodeId from, const SnapshotOffer& offer, const Status& status) {
  if (status && needs(offer)) return events_.on_staged(offer);
  loading_ = false;
  if (status) return snapshots_.discard();
  context_.log.warn("snapshot_download_failed", {{"from", from.value}, {"reason", status.error().what}});
  next_fetch_us_ = context_.now_us() + kSnapshotRetryUs;
  context_.links.send(from, SnapshotFailed{offer.id});
  if (status.error().code == Errc::full && needs(offer)) events_.on_no_space(offer);
}

}  // namespace queen::replica
