// Runs consumer group requests that take several commands: seeks, subscription changes and deletions. Each
// step is a separate log entry, so other commands can run in between.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/async/pool.h"
#include "broker/broker.h"
#include "broker/pipeline/submit.h"
#include "broker/query/cold_log.h"
#include "broker/query/stats/group_reads.h"

namespace queen::broker {

// Thread-safe. Must outlive its requests.
class GroupFlow {
 public:
  using Done = Callback<machine::Outcome>;
  struct Parts {
    GroupReads& reads;
    const ColdLog& cold;
    Pool& readers;
    Pool& admin_readers;  // for scans of all partitions
    Clock& clock;
    Random& random;
  };
  GroupFlow(Submit submit, Parts parts) : submit_(std::move(submit)), parts_(parts) {}

  // Run a SeekCommand or a SubscribeCommand to completion. The outcome is the total of all steps.
  void seek(machine::Command first, Done done);
  void subscribe(machine::Command first, Done done);
  void erase(std::string tenant, GroupDeletion deletion, Callback<GroupDeleted> done);

 private:
  struct Seek;
  struct Erase;
  void seek_step(const std::shared_ptr<Seek>& call);
  void on_seek_step(const std::shared_ptr<Seek>& call, RequestResult<machine::Outcome> result);
  void subscribe_step(machine::Command step, std::uint32_t rows, Done done);
  void erase_next(const std::shared_ptr<Erase>& call);
  void on_erased(const std::shared_ptr<Erase>& call, const RequestResult<machine::Outcome>& result);
  Uuid new_request_id() { return make_uuid_v7(parts_.clock.wall_us(), parts_.random); }

  Submit submit_;
  Parts parts_;
};

}  // namespace queen::broker
