// Message browsing and single-message lookup.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "query/browse/message_search.h"
#include "query/read/reader.h"
#include "query/resources.h"
#include "query/state/partition_stats.h"

namespace queen::query {

// Derives the status of a partition's messages from its cursors and dead letters.
class MessageStatuses {
 public:
  // Loads what decides the status of the messages at the offsets `from`..`to`. Takes the store's read lock,
  // and keeps 16 bytes for each dead letter and redriven message among them.
  MessageStatuses(const store::SharedStore& store, Clock& clock, Pid pid, std::int64_t from, std::int64_t to);

  MessageStatus of(std::int64_t offset) const;
  // Returns the message's status for the default consumer group (queue mode), or nullopt if that group has no
  // cursor in the partition.
  std::optional<MessageStatus> in_queue_mode(std::int64_t offset) const;
  // Returns the offsets among `all` whose messages have `status`, in ascending order.
  OffsetRanges with(MessageStatus status, OffsetRange all) const;
  // Returns when the last live lease on the message ends.
  std::optional<std::int64_t> leased_until(std::int64_t offset) const;
  // Returns whether the cursor's group has finished with the message at `offset`, and has not had it redriven
  // from a dead letter since.
  bool consumed(const CursorState& cursor, std::int64_t offset) const;
  const CursorStates& cursors() const { return cursors_; }

 private:
  CursorStates cursors_;
  std::int64_t completed_to_ = -1;
  OffsetRanges leased_, dead_, redriven_;
  std::map<std::string, OffsetRanges, std::less<>> redriven_by_group_;
};

// Lists, searches and looks up messages for the management routes (the Resources interface).
class MessageReads {
 public:
  // The arguments must outlive this object.
  MessageReads(const Reader& reader, Clock& clock, SearchThread search_thread)
      : reader_(reader), clock_(clock), searcher_{search_thread} {}

  Task<RequestResult<MessagesView>> messages(const std::string& tenant, const MessageQuery& query,
                                             const Resume& resume);
  Task<RequestResult<SearchPage>> search(const SearchQuery& query, const Resume& resume);
  Task<RequestResult<std::optional<MessageDetail>>> message(const std::string& tenant,
                                                            std::string_view partition,
                                                            std::string_view transaction_id,
                                                            std::int64_t deadline_mono_us,
                                                            const Resume& resume);

 private:
  struct NamedPartition {
    Pid pid;
    std::uint64_t queue_id = 0;
    store::Partition row;
    std::string queue, name;
  };
  using Queues = std::map<std::string, std::shared_ptr<const QueueInfo>>;

  // Collects which consumer groups read the queues that a message listing covers: the named groups, and
  // whether the default group (queue mode) does.
  struct Readers {
    std::set<std::string> named;
    bool queue_mode = false;
    void add(std::string group);
    ModeView mode() const { return {queue_mode, named.size()}; }
  };

  class PageFill;

  Queues queues_of(const std::string& tenant, const MessageQuery& query) const;
  void add_registered(const std::string& tenant, const std::string& queue, Readers& readers) const;
  Task<RequestResult<void>> fill_page(const std::string& tenant, const Queues& queues,
                                      const MessageQuery& query, std::span<const MessageLocation> locations,
                                      const Resume& resume, Readers& readers, MessagesView& out);
  std::optional<NamedPartition> partition_of(const std::string& tenant, Pid pid) const;
  MessageView view_of(const NamedPartition& partition, std::shared_ptr<const QueueInfo> queue,
                      const MessageLocation& location, const MessageStatuses& statuses) const;
  Task<RequestResult<void>> read_into(Pid pid, std::span<MessageView* const> ascending, const Resume& resume,
                                      PageFill& fill);
  void add_failures(const std::string& tenant, const NamedPartition& partition,
                    const MessageStatuses& statuses, MessageDetail& out) const;

  const Reader& reader_;
  const store::SharedStore& store_ = reader_.store();
  Clock& clock_;
  SearchThread searcher_;
};

}  // namespace queen::query
