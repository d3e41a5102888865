// Serves the cold reads of an ack from the records that its leases pin (machine/model/leased_range.h).
#pragma once

#include <map>
#include <string_view>
#include <vector>

#include "broker/replica_context.h"
#include "broker/response.h"
#include "machine/model/commands.h"

namespace queen::broker {

// Gives the items of an ack a copy of their message, if they may become dead letters. The copies together
// fit in an entry; an item beyond that gets none.
class DeadLetterCopies {
 public:
  // The arguments outlive it.
  DeadLetterCopies(const ReplicaContext& context, machine::AckCommand& ack) : context_(context), ack_(ack) {}

  // Looks for the items of this partition from now on.
  void begin(Pid pid);
  std::size_t items_left() const { return wanted_.size(); }

  enum class Source : std::uint8_t { log, lake };  // the lake has plaintext
  // Takes the partition's messages in offset order. As in the planner, the k-th item with an id is the k-th
  // such message. Errors: encryption_key_missing.
  RequestResult<void> offer(const query::Message& message, Source source);

 private:
  const ReplicaContext& context_;
  machine::AckCommand& ack_;
  std::string tenant_;
  bool encrypts_ = false;
  std::multimap<std::string_view, machine::AckItem*> wanted_;
  std::uint64_t copied_bytes_ = 0;
};

// Returns the payload field of a dead letter for a message in plaintext. Errors: encryption_key_missing.
RequestResult<Bytes> plaintext_copy(const ReplicaContext& context, std::string_view tenant, bool encrypts,
                                    const query::Message& message);

// Adds to `ack` what the log has of the messages whose ids are forgotten, and leaves the other lookups. The
// lake is then asked only for what it alone has. Blocks on the disk.
// Errors: internal (the log cannot be read), encryption_key_missing.
RequestResult<void> read_pinned(const ReplicaContext& context, machine::AckCommand& ack,
                                std::vector<machine::ColdRead>& lookups);

}  // namespace queen::broker
