// Reads applied state: locations come from the store, and message bytes from the queue logs.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "broker/broker.h"
#include "broker/history/history.h"
#include "broker/query/payload_decryptor.h"
#include "broker/read/cold_log.h"
#include "store/store.h"

namespace queen::broker {

inline constexpr std::uint32_t kFetchRecordsMax = 10'000;  // in one read of the log

// These append to `to`, decompressing payloads as needed. The first borrows the bytes of `read`.
void append_message(Messages& to, const qlog::ReadMessage& read);
void append_messages(Messages& to, qlog::ReadBatch batch);

// Thread-safe. Methods that return messages block on the disk, without holding the store lock.
class Reads {
 public:
  // `cipher` must outlive this. It is null on a node without a key.
  Reads(const store::SharedStore& store, qlog::QueueLogs& logs, const crypto::PayloadCipher* cipher = nullptr,
        const History* history = nullptr)
      : store_(store), logs_(logs), cold_(logs), decryptor_(cipher, store), history_(history) {}

  const store::SharedStore& store() const { return store_; }
  const ColdLog& cold() const { return cold_; }
  const PayloadDecryptor& decryptor() const { return decryptor_; }
  // It is not null if history_of() has returned a partition.
  const History* history() const { return history_; }
  std::optional<PartitionHistory> history_of(Pid pid) const {
    return history_ != nullptr ? history_->of(pid) : std::nullopt;
  }

  // Returns the messages `first`..`last` of a partition without decrypting them, stopping before a corrupt or
  // missing record, or at about `bytes_max`. The first message may have any size.
  Messages range(Pid pid, std::uint64_t queue_id, std::uint64_t first, std::uint64_t last,
                 std::uint64_t bytes_max);
  // Returns the id of the message at `offset`, or nullopt if it was removed, or is past retention and
  // unreadable. Errors: corrupt, unavailable.
  Result<std::optional<Uuid>> id_of(Pid pid, std::uint64_t queue_id, std::uint64_t offset);
  // Like range(), but makes one bounded read. Returns at least one message if the log is readable.
  Messages read_batch(Pid pid, std::uint64_t queue_id, std::uint64_t first, std::uint64_t last);
  // Both concern the append that contains `offset`, which may be past retention, and return nothing if it is
  // missing or unreadable. The messages are not decrypted.
  std::optional<qlog::AppendInfo> locate_append(Pid pid, std::uint64_t queue_id, std::uint64_t offset);
  Messages whole_append(Pid pid, std::uint64_t queue_id, std::uint64_t offset);

 private:
  const store::SharedStore& store_;
  qlog::QueueLogs& logs_;
  ColdLog cold_;
  PayloadDecryptor decryptor_;
  const History* history_;
};

}  // namespace queen::broker
