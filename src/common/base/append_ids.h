// What an append keeps of its messages' transaction ids: a hash of each or, for a Kafka record batch that is
// stored as it arrived, the one id from which all derive. See "Stored batches" in docs/formats/qlog.md.
//
// Log records, entries, rows and cold reads carry either form in one field, `hashes`. The size tells them
// apart.
#pragma once

#include <optional>

#include "base/bytes.h"
#include "base/hash.h"
#include "base/ids.h"
#include "base/record_forms.h"

namespace queen {

// Borrows its bytes. Never allocates.
struct AppendIds {
  static constexpr std::size_t kBatchBytes = sizeof(Uuid) + 4;  // the first message's id, then a u32 count
  static_assert(kBatchBytes % sizeof(Hash128) != 0);

  BytesView bytes;

  // Returns the bytes for a stored batch of `count` messages.
  static std::array<char, kBatchBytes> of_batch(const Uuid& first, std::uint32_t count);

  bool is_batch() const { return bytes.size() == kBatchBytes; }
  RecordForm form() const { return is_batch() ? RecordForm::stored_batch : RecordForm::message; }
  std::size_t count() const {
    return is_batch() ? load_le<std::uint32_t>(bytes.data() + sizeof(Uuid)) : bytes.size() / sizeof(Hash128);
  }
  // Returns whether the bytes are well-formed, and of that many messages.
  bool has_count(std::uint64_t messages) const {
    return (is_batch() || bytes.size() % sizeof(Hash128) == 0) && count() == messages;
  }
  // The hashes that pushes are deduplicated against. A batch has none: its sequence numbers do that.
  BytesView deduplicated() const { return form_allows(form(), RecordUse::deduplicate) ? bytes : BytesView(); }

  // Returns the id of a message of a batch. Its text is the message's transaction id.
  Uuid id_at(std::size_t index) const;
  // Returns xxh3_128 of a message's transaction id. `index` is below count().
  Hash128 hash_at(std::size_t index) const {
    if (is_batch()) return derived_hash(index);
    Hash128 out;
    std::memcpy(out.canonical.data(), bytes.data() + index * sizeof out, sizeof out);
    return out;
  }
  // Returns the index of the first message with `transaction_id`, whose xxh3_128 is `hash`. For a batch this
  // takes constant time.
  std::optional<std::size_t> find(std::string_view transaction_id, const Hash128& hash) const;

 private:
  Hash128 derived_hash(std::size_t index) const;
};

}  // namespace queen
