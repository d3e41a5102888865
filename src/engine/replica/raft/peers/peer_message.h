// Everything that the replicators of two nodes say to each other. Bytes: docs/formats/raft.md.
// Every alternative of PeerMessage::Body can gain fields at its end; see wire/fields.h.
#pragma once

#include <memory>
#include <variant>

#include "qlog/repair/hole.h"
#include "qlog/repair/tail.h"
#include "replica/cluster.h"
#include "replica/raft/consensus/message.h"
#include "replica/raft/snapshot/snapshots.h"
#include "wire/fields.h"

namespace queen::replica {

// Asks another node for its data directory id and its membership, which it returns in a ReplicaInfo.
struct Probe {
  // While the sender is creating a new cluster, a hash of the settings that all its nodes must share;
  // otherwise 0.
  std::uint64_t founding = 0;
  std::uint64_t nonce = 0;  // echoed in the response, as ReplicaInfo::responds_to
};
BOOST_DESCRIBE_STRUCT(Probe, (), (founding, nonce))
struct ReplicaInfo {
  static constexpr std::size_t kOriginalFields = 3;
  std::uint64_t directory_id = 0;
  Membership membership;  // the membership that is in force on the sender
  // Identifies the request that this message answers: the nonce of a Probe, or the directory id that a
  // refused heartbeat was addressed to. It lets the receiver ignore a late response from a node that has
  // since been replaced by another with the same node id.
  std::uint64_t responds_to = 0;
  // If the sender has no data, the cluster id of any history that it knows the group to have had; else 0.
  std::uint64_t known_history = 0;
};
BOOST_DESCRIBE_STRUCT(ReplicaInfo, (), (directory_id, membership, responds_to, known_history))

// Sent by the leader at intervals, so that any node can report the state of the cluster.
struct LeaderView {
  std::uint64_t term = 0;
  EntryIndex last, commit;
  EntryIndex purge_floor;  // no member needs the entries up to here
  std::int64_t quorum_age_us = 0;
  std::vector<MemberProgress> progress;
};
BOOST_DESCRIBE_STRUCT(LeaderView, (), (term, last, commit, purge_floor, quorum_age_us, progress))

struct SnapshotFailed {
  std::uint64_t id = 0;
};
BOOST_DESCRIBE_STRUCT(SnapshotFailed, (), (id))

struct ChangeRequest {
  // A random id. The sender repeats the request, with the same id, until it has a response.
  std::uint64_t id = 0;
  std::int64_t timeout_us = 0;
  MemberChange change;
};
BOOST_DESCRIBE_STRUCT(ChangeRequest, (), (id, timeout_us, change))
struct ChangeResponse {
  std::uint64_t id = 0;
  MemberChangeResult result;
  EntryIndex membership;  // The log index of the membership that is in force on the leader after the change.
};
BOOST_DESCRIBE_STRUCT(ChangeResponse, (), (id, result, membership))

// These two structs carry opaque bytes: SnapshotData for Snapshots::on_message(), and BrokerData for
// Events::on_message. They do not own the bytes.
struct SnapshotData {
  BytesView bytes;
};
BOOST_DESCRIBE_STRUCT(SnapshotData, (), (bytes))
struct BrokerData {
  BytesView bytes;
};
BOOST_DESCRIBE_STRUCT(BrokerData, (), (bytes))

// The disk problems because of which a member should not lead. The member sends them to the leader repeatedly
// for as long as any field is set.
struct Trouble {
  bool faulty = false;       // the member's disk is stalled, or has damage that is not repaired yet
  bool volume_full = false;  // the member's disk usage is above its configured limit
  auto operator<=>(const Trouble&) const = default;
};
BOOST_DESCRIBE_STRUCT(Trouble, (), (faulty, volume_full))

// Asks another member for a range of records of one log, to replace unreadable records on the sender's disk.
// See qlog/repair/hole.h.
struct RecordRequest {
  std::uint64_t id = 0;
  LogId log;
  std::uint64_t first_seq = 0, last_seq = 0;
};
BOOST_DESCRIBE_STRUCT(RecordRequest, (), (id, log, first_seq, last_seq))
struct RecordResponse {
  std::uint64_t id = 0, first_seq = 0;  // copied from the RecordRequest that this message answers
  // The last entry that the sender had applied before it read the records. Records up to it are committed.
  EntryIndex committed;
  qlog::RecordRange range;
};
BOOST_DESCRIBE_STRUCT(RecordResponse, (), (id, first_seq, committed, range))

// Asks another member for a page of its log records after the checkpoint, from which the sender restores the
// damaged end of its own log. See tail_repair.h.
struct TailRequest {
  std::uint64_t id = 0;
  qlog::TailQuery query;
};
BOOST_DESCRIBE_STRUCT(TailRequest, (), (id, query))
struct TailResponse {
  std::uint64_t id = 0;
  // Identifies the state of the sender's log; never 0. It changes when the sender restarts or writes entries,
  // which tells the receiver that the pages of records that it fetched earlier are out of date.
  std::uint64_t version = 0;
  qlog::TailPage page;
};
BOOST_DESCRIBE_STRUCT(TailResponse, (), (id, version, page))

// How far a node has got in shutting down.
enum class Phase : std::uint8_t {
  running,
  draining,  // the node is stopping, but still needs the cluster to finish its client requests
  drained,
};
BOOST_DESCRIBE_ENUM(Phase, running, draining, drained)

struct PeerMessage {
  std::uint64_t cluster_id = 0;  // the id of the sender's cluster; 0 if the sender has no data yet
  // If not 0, the receiver may process the message only if its data directory has this id.
  std::uint64_t to_directory = 0;
  std::int64_t wall_us = 0;  // the sender's wall clock when it sent the message
  std::uint32_t data_version_max = 0;
  // The index of the variant's alternative is sent on the wire, so add new alternatives at the end.
  using Body = std::variant<RaftMessage, Probe, ReplicaInfo, LeaderView, SnapshotOffer, SnapshotFailed,
                            ChangeRequest, ChangeResponse, SnapshotData, BrokerData, Trouble, RecordRequest,
                            RecordResponse, TailRequest, TailResponse>;
  Body body;
  Phase phase = Phase::running;
};
BOOST_DESCRIBE_STRUCT(PeerMessage, (), (cluster_id, to_directory, wall_us, data_version_max, phase, body))

Bytes encode_peer_message(const PeerMessage& message);
// The result points into `bytes`; its entries share ownership of them. A decoded entry is safe to write to
// the logs. Allocation is proportional to the input size. Errors: invalid.
Result<PeerMessage> decode_peer_message(const std::shared_ptr<const Bytes>& bytes);

}  // namespace queen::replica
