// The C interface of raft-rs, implemented in src/lib.rs. The structs must match src/abi.rs field for field.
// No payload crosses it: the library sees only the index, term and kind of an entry.
//
// As in raft-rs, a "node" here is the state machine of one replica. Use a node on one thread at a time.
// Pointers are never null, except an array whose count is 0, and are borrowed until the call returns. A panic
// in the library aborts the process.
#pragma once

#include <cstddef>
#include <cstdint>

extern "C" {

struct BridgeNode;

enum class BridgeMemberRole : std::uint8_t { none, learner, voter };
enum class BridgeRole : std::uint8_t { follower, candidate, leader };

struct BridgeMember {
  std::uint64_t id;
  BridgeMemberRole role;
};

struct BridgeEntry {
  std::uint64_t index, term;
  bool membership;
};

// The value of BridgeMessage::kind that asks the caller to send a snapshot. It is never accepted as input.
inline constexpr std::uint8_t kBridgeSnapshotKind = 7;

// The fields of eraftpb.Message that Queen uses.
struct BridgeMessage {
  std::uint64_t from, to, term;
  std::uint64_t index, log_term, commit, commit_term, reject_hint, read_round;
  std::uint64_t entry_count;
  std::uint8_t kind;  // an eraftpb.MessageType
  bool reject, transfer;
};

// The caller's log. The callbacks get `context`, and must not throw or call into the node. Entries that the
// node has appended must be in this log before the next queen_raft_take_ready().
struct BridgeStorage {
  void* context;
  std::uint64_t (*purged)(void*);
  std::uint64_t (*last)(void*);
  std::uint64_t (*term)(void*, std::uint64_t index);   // for `purged` to `last`
  bool (*is_membership)(void*, std::uint64_t index);   // matters only above the applied index
  std::uint64_t (*snapshot)(void*, std::uint64_t to);  // returns its index, or 0 if none is ready
};

struct BridgeConfig {
  std::uint64_t id, term, vote;
  std::uint64_t commit;  // also the applied index; from `purged` to `last`
  std::uint32_t election_ticks, heartbeat_ticks;
  const BridgeMember* members;
  std::size_t member_count;
};

// The work that has accumulated in a node.
struct BridgeReady {
  std::uint64_t number;           // ascending
  std::uint64_t entry_count;      // the number of entries at the end of the log that must be written
  std::uint64_t apply_to;         // committed and durable up to here; 0 = no change
  std::uint64_t read_round;       // the last confirmed round; 0 = none
  const BridgeMessage* messages;  // valid until the next queen_raft_take_ready()
  std::size_t message_count;
  bool hold_messages;  // send the messages only once this and all earlier writes are durable
};

struct BridgeStatus {
  std::uint64_t term, vote, leader, last, commit, durable;
  BridgeRole role;
  bool transferring;
};

// Returns null if the configuration is invalid. `storage.context` must outlive the node.
BridgeNode* queen_raft_new(const BridgeConfig* config, const BridgeStorage* storage);
void queen_raft_free(BridgeNode* node);

// `random` chooses the election timeout. Unless `may_campaign`, the node only forgets its leader when the
// timeout expires.
void queen_raft_tick(BridgeNode* node, std::uint64_t random, bool may_campaign);
// `entries` has message->entry_count elements. Kinds that a peer must not send are ignored; all other checks
// are the caller's.
void queen_raft_step(BridgeNode* node, const BridgeMessage* message, const BridgeEntry* entries);
// Each returns false, and appends nothing, if the node cannot accept the entries now.
bool queen_raft_propose(BridgeNode* node, std::size_t count);
bool queen_raft_propose_membership(BridgeNode* node);

// Returns false, and leaves `ready` alone, if there is no work.
bool queen_raft_take_ready(BridgeNode* node, BridgeReady* ready);
// The entries of all Readys up to `number` are durable.
void queen_raft_persisted(BridgeNode* node, std::uint64_t number);
// The caller has acted on the membership entries up to `index`, a BridgeReady::apply_to.
void queen_raft_applied(BridgeNode* node, std::uint64_t index);
// Adds, changes or removes a member. Returns false if no voter would remain.
bool queen_raft_set_member(BridgeNode* node, const BridgeMember* member);

// Does nothing unless the node is a voter.
void queen_raft_campaign(BridgeNode* node);
void queen_raft_step_down(BridgeNode* node);

// The next five functions do nothing unless the node leads.
void queen_raft_transfer(BridgeNode* node, std::uint64_t to);
void queen_raft_read(BridgeNode* node, std::uint64_t round);
void queen_raft_unreachable(BridgeNode* node, std::uint64_t member);
// Makes the leader probe `member` again, and ask for another snapshot if it is still behind.
void queen_raft_snapshot_sent(BridgeNode* node, std::uint64_t member);
// Makes the leader forget what `member` has acknowledged, as it does when it is elected.
void queen_raft_forget_progress(BridgeNode* node, std::uint64_t member);

BridgeStatus queen_raft_status(const BridgeNode* node);
// Returns the term of an entry, even of one that is not yet in the storage, or 0 outside the log.
std::uint64_t queen_raft_term(const BridgeNode* node, std::uint64_t index);
// Returns the last entry that `member` has acknowledged, or 0 unless the node leads and `member` is a member.
std::uint64_t queen_raft_matched(const BridgeNode* node, std::uint64_t member);

}  // extern "C"

// src/abi.rs asserts the same sizes.
static_assert(sizeof(BridgeMember) == 16 && sizeof(BridgeEntry) == 24 && sizeof(BridgeMessage) == 88);
static_assert(sizeof(BridgeStorage) == 48 && sizeof(BridgeConfig) == 56);
static_assert(sizeof(BridgeReady) == 56 && sizeof(BridgeStatus) == 56);
