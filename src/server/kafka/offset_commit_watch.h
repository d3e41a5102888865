// Wakes a transactional producer that waits for a group coordinator which has left the cluster's metadata.
//
// librdkafka remembers the group's coordinator between calls of send_offsets_to_transaction(). Since 2.10 it
// stops connecting to a node that Metadata no longer lists, but still waits for that node, whatever the
// call's timeout (https://github.com/confluentinc/librdkafka/issues/5511). It asks for the coordinator again
// only when one of its connections opens or closes. The leader coordinates both the transaction and the
// group, so it sees an AddOffsetsToTxn that no TxnOffsetCommit follows, and closes that connection.
//
// Listing nodes that are down would also keep the client asking, but not after a node's removal. And clients
// send ListGroups to every listed node, so it would fail for as long as one is down.
#pragma once

#include <map>
#include <string>

#include "base/mutex.h"
#include "base/time_units.h"
#include "request/deadlines.h"

namespace queen::kafka {

// Thread-safe. It has at most one entry for each transaction that has added offsets within kWaitUs.
class OffsetCommitWatch {
 public:
  using Producer = std::pair<std::string, std::string>;  // the tenant and the transactional id
  // A client that is only slow loses nothing but the time to connect again.
  static constexpr std::int64_t kWaitUs = kSecondUs;

  explicit OffsetCommitWatch(request::Deadlines& deadlines) : deadlines_(deadlines) {}

  // Runs `on_missing` on the executor of the deadlines after kWaitUs, unless arrived() or expect() is called
  // for the producer before.
  void expect(const Producer& producer, UniqueFunction<void()> on_missing) {
    auto expire = [this, producer, run = std::move(on_missing)]() mutable {
      arrived(producer);
      run();
    };
    const MutexLock lock(mutex_);
    expected_.insert_or_assign(producer, deadlines_.add(deadlines_.now_us() + kWaitUs, std::move(expire)));
  }

  void arrived(const Producer& producer) {
    const MutexLock lock(mutex_);
    expected_.erase(producer);
  }

 private:
  request::Deadlines& deadlines_;
  Mutex mutex_;  // taken before that of the deadlines
  std::map<Producer, request::Deadlines::Timer> expected_ GUARDED_BY(mutex_);
};

}  // namespace queen::kafka
