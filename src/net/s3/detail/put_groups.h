// Group commit for a store whose puts cost less together than one by one.
#pragma once

#include <list>
#include <span>

#include "s3/detail/call_queue.h"

namespace queen::s3 {

struct GroupedPut {
  std::string key;
  std::shared_ptr<const Bytes> body;
};

// One group runs at a time, as one call of the store's CallQueue. The puts that arrive meanwhile are the next
// group, so none waits for a later one. Thread-safe.
class PutGroups {
 public:
  // Blocks, and returns one result for each put.
  using Write = std::function<std::vector<CallResult<PutDone>>(std::span<const GroupedPut>)>;

  // `calls` must be destroyed first.
  PutGroups(CallQueue& calls, Write write) : calls_(calls), write_(std::move(write)) {}

  void add(GroupedPut put, ObjectStore::Done<PutDone> done);
  // Rejects the puts that have not begun.
  void cancel_keys(const std::vector<std::string>& prefixes);

 private:
  struct Waiting {
    GroupedPut put;
    ObjectStore::Done<PutDone> done;
  };

  void submit();
  void write_until_idle(const std::stop_token& stop);
  void write(std::list<Waiting> group);
  void after_call(bool is_cancelled);

  CallQueue& calls_;
  const Write write_;
  Mutex mutex_;
  std::list<Waiting> waiting_ GUARDED_BY(mutex_);
  bool has_call_ GUARDED_BY(mutex_) = false;  // true whenever a put waits
};

}  // namespace queen::s3
