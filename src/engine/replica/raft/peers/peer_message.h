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

// Asks for a ReplicaInfo.
struct Probe {
  std::uint64_t founding = 0;  // while the sender is founding a cluster, a hash of its settings
  std::uint64_t nonce = 0;     // returned in ReplicaInfo::responds_to
};
BOOST_DESCRIBE_STRUCT(Probe, (), (founding, nonce))
struct ReplicaInfo {
  std::uint64_t directory_id = 0;
  Membership membership;  // the one in force on the sender
  // Probe::nonce, or the directory id that a refused heartbeat was addressed to. It lets the receiver ignore
  // a late ReplicaInfo from a node that has since been replaced by another with the same id.
  std::uint64_t responds_to = 0;
};
BOOST_DESCRIBE_STRUCT(ReplicaInfo, (), (directory_id, membership, responds_to))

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
  std::uint64_t id = 0;  // random; a request is repeated until it has a response
  std::int64_t timeout_us = 0;
  MemberChange change;
};
BOOST_DESCRIBE_STRUCT(ChangeRequest, (), (id, timeout_us, change))
struct ChangeResponse {
  std::uint64_t id = 0;
  MemberChangeResult result;
  EntryIndex membership;  // the index of the membership in force on the leader afterwards
};
BOOST_DESCRIBE_STRUCT(ChangeResponse, (), (id, result, membership))

// Opaque data for Snapshots::on_message() and Events::on_message. The bytes are borrowed.
struct SnapshotData {
  BytesView bytes;
};
BOOST_DESCRIBE_STRUCT(SnapshotData, (), (bytes))
struct BrokerData {
  BytesView bytes;
};
BOOST_DESCRIBE_STRUCT(BrokerData, (), (bytes))

// The reasons why a member should not lead. The member repeats them to the leader for as long as any field is
// set.
struct Trouble {
  bool faulty = false;       // its disk is stalled, or has damage that is not repaired yet
  bool volume_full = false;  // above the disk limit
  auto operator<=>(const Trouble&) const = default;
};
BOOST_DESCRIBE_STRUCT(Trouble, (), (faulty, volume_full))

// Asks for the records of one log, for a repair. See qlog/repair/hole.h.
struct RecordRequest {
  std::uint64_t id = 0;
  LogId log;
  std::uint64_t first_seq = 0, last_seq = 0;
};
BOOST_DESCRIBE_STRUCT(RecordRequest, (), (id, log, first_seq, last_seq))
struct RecordResponse {
  std::uint64_t id = 0, first_seq = 0;  // copied from the request
  EntryIndex committed;                 // what the sender had applied before it read the records
  qlog::RecordRange range;
};
BOOST_DESCRIBE_STRUCT(RecordResponse, (), (id, first_seq, committed, range))

// Asks for a page of the records after the checkpoint. See tail_repair.h.
struct TailRequest {
  std::uint64_t id = 0;
  qlog::TailQuery query;
};
BOOST_DESCRIBE_STRUCT(TailRequest, (), (id, query))
struct TailResponse {
  std::uint64_t id = 0;
  std::uint64_t version = 0;  // not 0; changes when the sender restarts or writes entries
  qlog::TailPage page;
};
BOOST_DESCRIBE_STRUCT(TailResponse, (), (id, version, page))

// How far a node has got in shutting down.
enum class Phase : std::uint8_t {
  running,
  draining,  // it still needs the cluster to finish its requests
  drained,
};
BOOST_DESCRIBE_ENUM(Phase, running, draining, drained)

struct PeerMessage {
  std::uint64_t cluster_id = 0;    // the sender's; 0 = it has no data yet
  std::uint64_t to_directory = 0;  // if not 0, only a node with this data directory may process it
  std::int64_t wall_us = 0;        // the sender's clock
  std::uint32_t data_version_max = 0;
  // The index of the alternative is sent, so add new ones at the end.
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
