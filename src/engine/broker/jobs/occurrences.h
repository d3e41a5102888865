// Makes the messages of schedules that are due; see machine/model/schedule.h.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "machine/commands/timers.h"
#include "machine/model/schedule.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::broker {

// Returns a timer's raw payload as JSON: `{"_raw_b64":"…"}`.
std::string raw_message(BytesView payload);

// Serves one search for due timers. Schedules that are due together mostly have the same times, which are
// worked out once.
class Occurrences {
 public:
  // `cipher` is null if this node may not encrypt.
  Occurrences(std::int64_t now_us, const crypto::PayloadCipher* cipher) : now_us_(now_us), cipher_(cipher) {}

  // Turns a copy of a due schedule's row into that of a single timer with the message of its occurrence, and
  // sets the fields of `timer` that are for schedules. Returns false if this node cannot read the schedule.
  // `encrypts` says whether its queue is encrypted.
  bool to_timer(const store::TimerKey& name, bool encrypts, store::TimerRow& row,
                machine::TimerFireCommand::Timer& timer);

 private:
  struct Due {
    machine::Occurrence occurrence;
    Bytes headers;          // encoded
    std::string id_suffix;  // what follows the key in the transaction id
  };
  const std::optional<Due>& due_of(store::Recurrence recurrence, std::int64_t due_us);

  const std::int64_t now_us_;
  const crypto::PayloadCipher* const cipher_;
  std::map<std::pair<std::int64_t, store::Recurrence>, std::optional<Due>> known_;
};

}  // namespace queen::broker
