// An in-memory ObjectStore with fault injection, for sink tests and the simulator.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/async/executor.h"
#include "s3/object_store.h"

namespace queen::s3 {

// Callbacks run on `executor`, which must outlive the store. Thread-safe.
class MemoryObjectStore final : public ObjectStore {
 public:
  enum class Kind : std::uint8_t { put, get, head, list, remove };
  // Whether a failed operation still takes effect, as when only its response is lost.
  enum class Effect : bool { none, happened };

  struct PutRecord {  // a PUT that was stored, or discarded by drop_next_puts()
    std::string key;
    std::string sha256_hex;
    std::uint64_t size = 0;
    bool dropped = false;
  };

  explicit MemoryObjectStore(Executor& executor);
  ~MemoryObjectStore() override;

  void put(std::string key, std::shared_ptr<const Bytes> body, PutOptions options,
           Done<PutDone> done) override;
  void get(std::string key, std::uint64_t bytes_max, Done<std::optional<Bytes>> done) override;
  void get_range(std::string key, ByteRange range, Done<std::optional<Bytes>> done) override;
  void head(std::string key, Done<std::optional<std::uint64_t>> done) override;
  void list(std::string prefix, std::string start_after, int max_keys, Done<Listing> done) override;
  void remove(std::string key, Done<RemoveDone> done) override;
  void cancel() override;
  void resume();  // accepts requests again after cancel()
  void cancel_keys(const std::vector<std::string>& prefixes) override;

  // Faults apply when an operation is due, in this order: hang, fail_next, reject_puts, drop or hide.
  // Makes the next `count` operations of `kind` fail with `error`.
  void fail_next(Kind kind, int count, const S3Error& error, Effect effect = Effect::none);
  // Makes every PUT fail with this HTTP status (503 is retriable, 403 is not). nullopt clears the fault.
  void reject_puts(std::optional<int> status);
  // Delays every subsequent operation by `us`.
  void delay(std::int64_t us);
  // Suspends operations as they become due, until release() resumes them in order or cancel() ends them.
  void hang();
  void release();
  // The next `count` PUTs succeed without storing anything.
  void drop_next_puts(int count);
  // The next `count` HEADs, GETs and LISTs find nothing.
  void hide_next_reads(int count);
  // From now on, the pages of a listing have no key and one key in turn.
  void shorten_pages();
  // Sets whether a PUT cancelled in flight is stored anyway. Defaults to false.
  void cancelled_puts_land(bool land);
  // Larger bodies are treated as 16 MiB parts, with a call to between_parts between them. Defaults to 64 MiB.
  void multipart_threshold(std::uint64_t bytes);

  // Inspection.
  std::map<std::string, Bytes> objects() const;
  std::optional<Bytes> object(std::string_view key) const;
  std::vector<PutRecord> puts() const;   // in the order they took effect
  std::uint64_t calls(Kind kind) const;  // includes failed and cancelled calls
  std::size_t in_flight() const;
  // Modify the bucket directly, bypassing faults and counters.
  void insert(std::string key, Bytes bytes);
  void erase(std::string_view key);

 private:
  struct State;
  std::shared_ptr<State> state_;  // shared with queued tasks, which may outlive the store
};

}  // namespace queen::s3
