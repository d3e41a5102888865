// The messages of the Raft protocol.
#pragma once

#include <cstdint>
#include <vector>

#include "replica/log_entry.h"
#include "wire/fields.h"

namespace queen::replica {

// A Raft message, with the fields of raft-rs's eraftpb.Message. Fields that a kind of message leaves unused
// may report that a node has lost entries; see doubt.h.
struct RaftMessage {
  // The message type. The values are those of raft-rs's eraftpb.MessageType, and are sent to other nodes.
  enum class Kind : std::uint8_t {
    append = 3,
    append_response = 4,
    vote = 5,
    vote_response = 6,
    heartbeat = 8,
    heartbeat_response = 9,
    timeout_now = 14,
    pre_vote = 17,
    pre_vote_response = 18,
  };
  Kind kind = Kind::heartbeat;
  NodeId from, to;
  std::uint64_t term = 0;
  // In an append, the index and the term of the entry that precedes `entries`.
  std::uint64_t index = 0, log_term = 0;
  std::uint64_t commit = 0, commit_term = 0;
  bool reject = false;
  std::uint64_t reject_hint = 0;
  bool transfer = false;  // true in a vote request that a leadership transfer caused
  // In a heartbeat and its response, the number of the round that confirms the leader for linearizable reads;
  // 0 = none.
  std::uint64_t read_round = 0;
  std::vector<EntryPtr> entries;
};
BOOST_DESCRIBE_ENUM(RaftMessage::Kind, append, append_response, vote, vote_response, heartbeat,
                    heartbeat_response, timeout_now, pre_vote, pre_vote_response)
// `from` and `to` are not sent, because the transport knows them.
BOOST_DESCRIBE_STRUCT(RaftMessage, (),
                      (kind, term, index, log_term, commit, commit_term, reject, reject_hint, transfer,
                       read_round, entries))

}  // namespace queen::replica
