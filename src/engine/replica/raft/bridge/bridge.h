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

// A Raft message, with those fields of raft-rs's eraftpb.Message that Queen uses.
struct BridgeMessage {
  std::uint64_t from, to, term;
  std::uint64_t index, log_term, commit, commit_term, reject_hint, read_round;
  std::uint64_t entry_count;
  std::uint8_t kind;  // the message type, as a value of raft-rs's eraftpb.MessageType
  bool reject, transfer;
};

// The callbacks through which raft-rs reads the caller's log. They get `context`, and must not throw or call
// into raft-rs. Entries that raft-rs has appended must be in this log before the next
// queen_raft_take_ready().
struct BridgeStorage {
  void* context;
  std::uint64_t (*purged)(void*);
  std::uint64_t (*last)(void*);
  // Returns the term of the entry at `index`, which lies between purged() and last().
  std::uint64_t (*term)(void*, std::uint64_t index);
  // Returns whether the entry at `index` changes the membership. The result matters only for unapplied
  // entries.
  bool (*is_membership)(void*, std::uint64_t index);
  // Returns the last index of a snapshot for the member `to`, or 0 if none is ready.
  std::uint64_t (*snapshot)(void*, std::uint64_t to);
};

struct BridgeConfig {
  std::uint64_t id, term, vote;
  // The initial commit index, which is also the applied index. It must lie between the log's purged() and
  // last().
  std::uint64_t commit;
  std::uint32_t election_ticks, heartbeat_ticks;
  const BridgeMember* members;
  std::size_t member_count;
};

// A Ready of raft-rs: the entries to write, the messages to send and the commits since the previous Ready.
struct BridgeReady {
  std::uint64_t number;       // identifies this batch of work; increases with each batch
  std::uint64_t entry_count;  // the number of entries at the end of the log that must be written
  // The entries up to this index are committed and durable, and may be applied; 0 if that has not changed.
  std::uint64_t apply_to;
  // The last round of heartbeats in which a majority confirmed the leader, for linearizable reads; 0 = none.
  std::uint64_t read_round;
  const BridgeMessage* messages;  // valid until the next queen_raft_take_ready()
  std::size_t message_count;
  bool hold_messages;  // If true, send `messages` only once these entries and all earlier ones are durable.
};

struct BridgeStatus {
  std::uint64_t term, vote, leader, last, commit, durable;
  BridgeRole role;
  bool transferring;
};

// Returns null if the configuration is invalid. `storage.context` must outlive the node.
BridgeNode* queen_raft_new(const BridgeConfig* config, const BridgeStorage* storage);
void queen_raft_free(BridgeNode* node);

// Advances the Raft timers by one tick. `random` chooses the election timeout. If that timeout expires and
// `may_campaign` is false, the node forgets its leader but starts no election.
void queen_raft_tick(BridgeNode* node, std::uint64_t random, bool may_campaign);
// Passes a received message to raft-rs. `entries` has message->entry_count elements. Message kinds that a
// peer must not send are ignored; the caller must check everything else.
void queen_raft_step(BridgeNode* node, const BridgeMessage* message, const BridgeEntry* entries);
// These two functions append `count` ordinary entries, or one membership entry, to the leader's log. Each
// returns false, and appends nothing, if the node cannot accept entries now.
bool queen_raft_propose(BridgeNode* node, std::size_t count);
bool queen_raft_propose_membership(BridgeNode* node);

// Fills `ready` with the pending writes, messages and commits. Returns false, and leaves it unchanged, if
// there are none.
bool queen_raft_take_ready(BridgeNode* node, BridgeReady* ready);
// Reports that the entries of every BridgeReady up to `number` are durable.
void queen_raft_persisted(BridgeNode* node, std::uint64_t number);
// Reports that the caller has put into effect the membership entries up to `index`, a value that it got in
// BridgeReady::apply_to.
void queen_raft_applied(BridgeNode* node, std::uint64_t index);
// Adds, changes or removes a member. Returns false if no voter would remain.
bool queen_raft_set_member(BridgeNode* node, const BridgeMember* member);

// Starts an election. Does nothing unless the node is a voter.
void queen_raft_campaign(BridgeNode* node);
void queen_raft_step_down(BridgeNode* node);

// The next five functions do nothing unless the node leads.
void queen_raft_transfer(BridgeNode* node, std::uint64_t to);
void queen_raft_read(BridgeNode* node, std::uint64_t round);
void queen_raft_unreachable(BridgeNode* node, std::uint64_t member);
// Reports that a snapshot transfer has ended. The leader then checks the log of `member` again, and asks for
// another snapshot if the member is still behind.
void queen_raft_snapshot_sent(BridgeNode* node, std::uint64_t member);
// Makes the leader forget what `member` has acknowledged, as it does when it is elected.
void queen_raft_forget_progress(BridgeNode* node, std::uint64_t member);

BridgeStatus queen_raft_status(const BridgeNode* node);
// Returns the term of an entry, even of one that is not yet in the storage, or 0 outside the log.
std::uint64_t queen_raft_term(const BridgeNode* node, std::uint64_t index);
// Returns the last entry that `member` has acknowledged, or 0 unless the node leads and `member` is a member.
std::uint64_t queen_raft_matched(const BridgeNode* node, std::uint64_t member);

}  // extern "C"

// The Rust side (src/abi.rs) asserts the same sizes, so that the two definitions of these structs stay equal.
static_assert(sizeof(BridgeMember) == 16 && sizeof(BridgeEntry) == 24 && sizeof(BridgeMessage) == 88);
static_assert(sizeof(BridgeStorage) == 48 && sizeof(BridgeConfig) == 56);
static_assert(sizeof(BridgeReady) == 56 && sizeof(BridgeStatus) == 56);
