// What one commit of a latest table works with: the table's folder, and the threads that encode objects.
#pragma once

#include <functional>
#include <string>

#include "latest_format/documents.h"
#include "table/table_store.h"

namespace queen::latest {

// An error is `damaged` if an object of the latest table itself is missing or corrupt.
template <class T>
using Outcome = sink::TableResult<T>;

std::unexpected<sink::TableError> stopped_by(sink::RunStop stop);
std::unexpected<sink::TableError> failed(std::string why);

// Used on the sink's executor, one call at a time. Requests are retried while their errors are transient.
class Workspace {
 public:
  // Does a part of some work, of about `bytes`, and returns whether all is done.
  using Step = std::function<Result<bool>(std::uint64_t bytes)>;

  // `job` is a context of its own, like that of maintenance. Steps are paced unless `is_urgent` is set, which
  // may change meanwhile. All must outlive this object.
  Workspace(sink::QueueContext& job, sink::Lease& held, std::uint64_t commit_stamp, const bool& is_urgent);
  Workspace(const Workspace&) = delete;
  ~Workspace() { context.report_memory(0); }

  // Repeats `step` on an encoding thread until it is done.
  Task<Outcome<void>> run(Step step);
  // Waits until the node has `bytes` of memory for rewriting files, and charges them until destruction.
  Task<Outcome<void>> reserve_memory(std::uint64_t bytes);

  // Returns the object, if it has the hash in its name.
  Task<Outcome<Bytes>> download(std::string name);
  // Returns the name.
  Task<Outcome<std::string>> upload(ObjectKind kind, Bytes content);
  Task<Outcome<void>> upload_as(std::string name, Bytes content, std::string content_type);
  // Reads a part of any object of the queue.
  Task<Outcome<Bytes>> download_range(std::string key, s3::ByteRange range);

  std::string key_of(std::string_view name) const { return folder_ + "/" + std::string(name); }
  // The table's location, as readers know it.
  std::string location() const;
  const sink::Bounds& bounds() const { return context.sink.node.bounds; }
  // The size of a new file of rows, and the memory in which changes are sorted.
  std::uint64_t file_bytes() const;
  std::uint64_t run_bytes() const;
  // The size of all uploads, except runs.
  std::uint64_t uploaded_bytes() const { return uploaded_bytes_; }

  sink::QueueContext& context;
  sink::Lease& lease;
  const std::uint64_t stamp;

 private:
  Task<Outcome<std::string>> hash_of(BytesView content);
  Task<Outcome<void>> pay(std::int64_t used_us);
  Task<Outcome<void>> pay_for_transfer(std::size_t bytes);

  const bool& is_urgent_;
  const std::string folder_;
  std::uint64_t uploaded_bytes_ = 0;
};

}  // namespace queen::latest
