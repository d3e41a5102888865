// Tracks dead letters and their replays and deletions.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "base/ids.h"
#include "query/browse/dead_letters.h"
#include "sim/models/message_model.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

// The message that an ack may have dead-lettered.
struct DeadLetterSource {
  PartitionName where;
  std::string group;
  std::int64_t offset = 0;
  std::string transaction_id;
};

class DeadLetterModel {
 public:
  explicit DeadLetterModel(Trace& trace) : trace_(trace) {}

  // Records an ack in flight that may create the dead letter.
  void may_create(const Uuid& id, DeadLetterSource name) { dead_letters_[id.str()].name = std::move(name); }
  void created(const Uuid& id, bool applied);
  // These record a replay or a deletion in flight.
  void replaying(const Uuid& id) { ++dead_letters_[id.str()].replays; }
  void deleting(const Uuid& id) { ++dead_letters_[id.str()].deletions; }
  // Records an ack in flight that may complete these offsets, which deletes the group's dead letters of them.
  void completing(const PartitionName& where, const std::string& group, std::int64_t first,
                  std::int64_t last);
  // These record responses. `known` means that the creation was acknowledged before the call.
  void replayed(const Uuid& id);
  void deleted(const Uuid& id, bool applied, bool known);
  void gone(const Uuid& id, bool known);
  bool is_known(const Uuid& id) const { return dead_letters_.at(id.str()).created == true; }
  const DeadLetterSource& name(const Uuid& id) const { return dead_letters_.at(id.str()).name; }

  void check(SimNode& node, const std::string& queue, const std::map<PartitionName, PartitionRead>& logs);
  // Returns the transaction id of the replayed message.
  static std::string copy_id(const Uuid& id) { return "dlq:" + id.str(); }

 private:
  struct DeadLetterState {
    DeadLetterSource name;
    std::optional<bool> created;  // unset until the ack has a response
    int replays = 0, deletions = 0;
    bool moved = false, removed = false;
  };
  void check_present(const query::DeadLetter& found);
  void check_dead_letter(const std::string& id, const DeadLetterState& state, bool present, bool copied);

  Trace& trace_;
  std::map<std::string, DeadLetterState> dead_letters_;
};

}  // namespace queen::sim
