// The messages that a source has made and not yet committed, and the places at which a commit may end.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "broker/pipeline/push_encoder.h"
#include "postgres/source/stream_position.h"

namespace queen::postgres {

// A place between two messages, with what the pointer says once all messages before it have committed.
struct Cut {
  StreamProgress progress;
  // False inside a transaction of the database, where a commit ends only if that transaction is too large.
  bool is_boundary = false;
  std::size_t chunk_rows = 0;  // how many rows of the chunk that is being pushed lie before it

  // Set by Bundle::cut(): the count and size of the messages before it.
  std::size_t messages = 0, bytes = 0;
};

// How much one commit may have.
struct BundleLimits {
  std::size_t messages = 0;              // of several transactions together
  std::size_t transaction_messages = 0;  // of one transaction, or a part of one
  std::size_t bytes = 0;
};

class Bundle {
 public:
  // `queue` must outlive the bundle; the other arguments are copied. An empty payload is null.
  void add(std::string_view queue, std::string_view partition, std::string_view transaction_id,
           std::string_view payload);
  // Adds a cut after the last message. Of cuts with no message between them, only one is kept.
  void cut(Cut cut);

  std::size_t messages() const { return messages_.size(); }
  std::size_t bytes() const { return text_.size(); }
  bool has_cuts() const { return !cuts_.empty(); }
  // Returns null if no cut is a boundary.
  const Cut* last_boundary() const;

  // Returns where the next commit should end: after as many whole transactions as `limits` allow, or else
  // inside the first. The cut is beyond the limits only if the first change is. Requires has_cuts().
  const Cut& choose(const BundleLimits& limits) const;
  // Returns whether a cut before `end`, or a boundary if `whole`, would leave fewer messages but not none.
  bool has_cut_before(const Cut& end, bool whole) const;

  // Returns the messages before `end`. They borrow from the bundle until it changes.
  std::vector<broker::PushItem> items(const Cut& end) const;
  // Removes `end`, which must be a cut of this bundle, and everything before it.
  void remove_through(const Cut& end);

 private:
  // The three strings lie one after the other in `text_`.
  struct Message {
    std::string_view queue;
    std::size_t partition_bytes = 0, id_bytes = 0, payload_bytes = 0;
  };

  std::string text_;
  std::vector<Message> messages_;
  std::vector<Cut> cuts_;
};

}  // namespace queen::postgres
