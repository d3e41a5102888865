#include "replica/raft/consensus/doubt.h"

#include <algorithm>

namespace queen::replica {

Ballot ballot_for(const Doubt& doubt, std::uint64_t synced_term, EntryIndex last, std::uint64_t last_term) {
  if (doubt.term == 0 || last_term > doubt.term) return Ballot::sure;
  const bool lacks_synced =
      synced_term == 0 || synced_term == last_term ? last < doubt.synced : last_term < synced_term;
  return lacks_synced ? Ballot::damaged : Ballot::in_doubt;
}

RaftMessage qualify_vote(RaftMessage grant, Ballot ballot, std::uint64_t term) {
  if (ballot == Ballot::sure) return grant;
  grant.reject = true;
  grant.index = static_cast<std::uint64_t>(ballot);
  grant.log_term = std::exchange(grant.term, std::max<std::uint64_t>(term, 1));
  return grant;
}

std::optional<Vote> vote_in(const RaftMessage& response) {
  if (!response.reject) return Vote{response, Ballot::sure};
  if (response.index == 0 || response.index > static_cast<std::uint64_t>(Ballot::abstention))
    return std::nullopt;
  Vote vote{response, static_cast<Ballot>(response.index)};
  vote.grant.reject = false;
  vote.grant.term = response.log_term;
  return vote;
}

std::uint64_t doubt_mark_of(const RaftMessage& message) {
  return message.kind == RaftMessage::Kind::append_response ? 0 : message.reject_hint;
}

void Tally::begin(const RaftMessage& request, Ballot own) {
  using enum RaftMessage::Kind;
  response_kind_ = request.kind == vote ? vote_response : pre_vote_response;
  term_ = request.term;
  self_ = request.from;
  own_ = own;
  votes_.clear();
}

std::vector<RaftMessage> Tally::add(const Vote& vote, const Membership& membership) {
  const RaftMessage& grant = vote.grant;
  const bool current = grant.kind == response_kind_ && grant.term == term_ && membership.is_voter(grant.from);
  if (current) votes_.insert_or_assign(grant.from, vote);
  std::vector<RaftMessage> grants;
  if (current && decided(membership)) {
    for (const auto& [from, each] : votes_)
      if (each.ballot != Ballot::abstention) grants.push_back(each.grant);
  } else if (vote.ballot == Ballot::sure && own_ == Ballot::sure) {
    grants.push_back(grant);
  }
  return grants;
}

// Returns whether the candidate has won the election, given that voters may have lost log entries. It has if
// a majority of the voters have voted for it and cannot have lost an entry that it lacks. It also has if
// every voter has responded, unless a majority is known to have lost entries: they may have had the only
// copies of a committed one.
bool Tally::decided(const Membership& membership) const {
  std::size_t responses = 0, sure = 0, lost = 0;
  for (const Member& member : membership.members) {
    const auto vote = votes_.find(member.id);
    if (!member.voter || (member.id != self_ && vote == votes_.end())) continue;
    const Ballot ballot = member.id == self_ ? own_ : vote->second.ballot;
    ++responses;
    sure += ballot == Ballot::sure ? 1 : 0;
    lost += ballot >= Ballot::damaged ? 1 : 0;
  }
  const std::size_t majority = membership.voters() / 2 + 1;
  return sure >= majority || (responses == membership.voters() && lost < majority);
}

}  // namespace queen::replica
