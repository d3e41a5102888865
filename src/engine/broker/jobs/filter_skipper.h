// Moves filtered groups past the messages that do not match, also while nobody pops them. Otherwise such
// messages would count as lag, fill a queue that has a maxSize, and hold up its retention.
//
// A group is visited after an entry has left something to read in its queue. A cursor that has reached a
// match notes that, so no message is read again while it waits for a consumer.
#pragma once

#include <atomic>
#include <map>
#include <set>
#include <string>

#include "base/mutex.h"
#include "broker/pipeline/submitter.h"
#include "machine/apply/apply.h"
#include "query/read/reader.h"

namespace queen::broker {

class FilterSkipper {
 public:
  // The arguments must outlive this object.
  FilterSkipper(const Submitter& submitter, const query::Reader& reader)
      : submitter_(submitter), reader_(reader) {}

  // The leader's job. It never reads the lake.
  Task<void> run(Job& job);
  // Call it on the leader's apply thread, after each entry.
  void after_apply(const machine::Entry& entry, const machine::Applied& applied);

 private:
  using QueueName = machine::Applied::QueueTouched;
  struct Watched {
    std::set<std::string> groups;  // that have had a filter since they were last visited
    bool is_due = true;
  };

  void watch(QueueName queue, std::string group);
  std::vector<store::GroupKey> take_due();
  Task<bool> skip_group(Job& job, const store::GroupKey& group);

  const Submitter& submitter_;
  const query::Reader& reader_;
  std::atomic<bool> has_filters_{false};
  Mutex mutex_;
  std::map<QueueName, Watched> queues_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
