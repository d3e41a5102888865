// Lists and finds dead letters.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "query/message.h"
#include "query/page_range.h"
#include "query/read/payload_decryptor.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"

namespace queen::query {

class Reader;

struct DeadLetter {
  Uuid id;
  std::string queue;
  std::optional<std::string> partition;  // the partition's name; empty if the partition does not exist
  // The dead letter, with its `payload` decrypted. Parse the payload with MessageContent::of().
  store::DeadLetterRow row;
  bool stored_encrypted = false;
  // Set if this node lacks the encryption key or the log record is damaged. The payload is then empty.
  std::optional<RequestError> key_error{};
};
struct DeadLetterFilter {
  std::optional<std::string> queue, group;  // select dead letters by queue and by group; unset = any
  std::optional<std::string> partition{};
  std::optional<std::int64_t> from_us{}, to_us{};  // selects dead letters by time of failure, inclusive
  std::function<bool(std::string_view error)> error{};

  // Returns whether a dead letter meets every condition of the filter except `queue`. `row` is the encoded
  // dead letter, and `head` has its leading fields decoded.
  bool matches(const store::View& view, const store::DeadLetterHead& head, BytesView row) const;
};
struct DeadLetterPage {
  std::vector<DeadLetter> dead_letters;  // newest first
  std::uint64_t total = 0;               // the matching dead letters on all pages
  bool ended_early = false;  // the page has fewer rows than requested, because it reached its limit in bytes
};

// Replaces the numbers, dates and ids in an error message with placeholders: `job <n> died at <date>`.
std::string error_signature(std::string_view error);

// Lists and finds a tenant's dead letters. Thread-safe. Methods scan the store (store_scan.h), so do not call
// them on a thread that serves connections.
class DeadLetters {
 public:
  // The arguments must outlive this object. `cipher` is null on a node without an encryption key. Without
  // `reader`, only dead letters that hold a copy of their payload can be read.
  explicit DeadLetters(const store::SharedStore& store, const crypto::PayloadCipher* cipher = nullptr,
                       const Reader* reader = nullptr)
      : store_(store), decryptor_(cipher, store), reader_(reader) {}

  DeadLetterPage page(const std::string& tenant, const DeadLetterFilter& filter,
                      const PageRange& range) const;
  std::optional<DeadLetter> by_id(const std::string& tenant, const Uuid& id) const;
  // Returns the ids of a queue's dead letters, oldest first.
  std::vector<Uuid> of_queue(const std::string& tenant, const std::string& queue,
                             const std::optional<std::string>& group) const;
  // The result of of_message(): the dead letters of all groups that have this partition and transactionId,
  // oldest first. `partition` is a number or a UUID; the result is nullopt if it does not exist.
  struct OfMessage {
    std::string queue;
    std::vector<Uuid> ids;
  };
  std::optional<OfMessage> of_message(const std::string& tenant, std::string_view partition,
                                      std::string_view transaction_id) const;
  // Returns the size of the log records that retention has removed, but that stay on disk for the tenant's
  // dead letters, redriven messages and leases.
  std::uint64_t pinned_bytes(const std::string& tenant) const;

 private:
  // Caches the messages of the append that was read last from the log, since neighbouring dead letters are
  // often in the same append.
  struct LastAppend {
    Pid pid;
    Messages messages;
  };
  std::optional<DeadLetter> read(BytesView key, LastAppend& last) const;
  bool read_message(const store::DlqKey& name, store::DeadLetterRow& row, LastAppend& last) const;

  const store::SharedStore& store_;
  PayloadDecryptor decryptor_;
  const Reader* reader_;
};

}  // namespace queen::query
