// Test fixtures: queue logs on a RAM disk, and builders for entries.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <fstream>
#include <mutex>
#include <set>
#include <sstream>

#include "base/log.h"
#include "base/text.h"
#include "qlog/format/paths.h"
#include "qlog/format/sections.h"
#include "qlog/format/stored_batch.h"
#include "qlog/queue_logs.h"
#include "support/ram_disk.h"
#include "support/source_dir.h"

namespace queen::qlog {

// Decodes tests/golden/<name>, which holds hex digits, spaces and `#` comments.
inline Bytes golden(const std::string& name) {
  std::ifstream file(source_dir() + "/tests/golden/" + name);
  EXPECT_TRUE(file) << name;
  std::string digits;
  for (std::string line; std::getline(file, line);)
    for (const char c : line.substr(0, line.find('#')))
      if (c != ' ') digits.push_back(c);
  return hex_decode(digits).value_or("not hex");
}

inline std::optional<Bytes> in_sections(BytesView frames, std::span<const std::uint32_t> ends) {
  Bytes stored(frames.size(), '\0');
  CompressorPool compressors;
  const auto size = compress_sections(stored, frames, ends, compressors, 1);
  return size ? std::optional(stored.substr(0, *size)) : std::nullopt;
}

struct TestMessages {
  LogId log;
  Pid pid;
  std::uint64_t base = 0;
  std::vector<std::string> texts;
  std::optional<record_batch::Compression> batch = {};  // if set, they are a stored batch
  std::optional<std::int64_t> created_at = {};          // if unset, the time of the entry
  bool encrypted = false;                               // marks the texts as encrypted
};
struct TestEntry {
  std::uint64_t index = 0;
  std::vector<TestMessages> messages;
  std::vector<LogId> touched;  // in addition to the logs of the messages
  std::string note;
  std::uint64_t term = 0;
  Stamp stamp = {};
};

// Encodes a test entry: a u32 append count, (pid, base) for each append, then the note.
inline Bytes entry_bytes(const TestEntry& entry) {
  Bytes bytes;
  append_le(bytes, static_cast<std::uint32_t>(entry.messages.size()));
  for (const auto& messages : entry.messages) {
    append_le(bytes, messages.pid.value);
    append_le(bytes, messages.base);
  }
  return bytes + entry.note;
}
inline Result<std::vector<AppendKey>> appends_of(BytesView bytes) {
  ByteReader reader(bytes);
  std::vector<AppendKey> keys;
  for (auto left = reader.le<std::uint32_t>(); left > 0 && reader.ok(); --left) {
    AppendKey key;
    key.pid.value = reader.le<std::uint64_t>();
    key.base_offset = reader.le<std::uint64_t>();
    keys.push_back(key);
  }
  if (!reader.ok()) return Error{Errc::corrupt, "not an entry of the tests"};
  return keys;
}

inline Uuid message_uuid(Pid pid, std::uint64_t offset) {
  Uuid id;
  store_le(reinterpret_cast<char*>(id.bytes.data()), pid.value);
  store_le(reinterpret_cast<char*>(id.bytes.data()) + 8, offset);
  return id;
}

// Returns the payload section of a stored batch, whose records have the timestamp 300.
inline Bytes batch_section(const std::vector<std::string>& values, record_batch::Compression compression) {
  Bytes sent;
  record_batch::BatchWriter writer(sent);
  for (std::int64_t offset = 0; const std::string& value : values) writer.add(offset++, 300, {value, true});
  const std::size_t records_bytes = sent.size() - record_batch::kHeaderBytes;
  writer.finish(compression);
  const auto batch = record_batch::read_batch(sent).value();
  Bytes section(stored_batch_bytes(batch, "svc"), '\0');
  write_stored_batch(section, batch, "svc", records_bytes, 300);
  return section;
}

// Owns the bytes that a group borrows.
class TestGroup {
 public:
  explicit TestGroup(const std::vector<TestEntry>& entries) {
    for (const auto& entry : entries) add(entry);
  }
  std::span<const EntryToWrite> entries() const { return entries_; }

 private:
  void add(const TestEntry& entry) {
    StoredEntry& out = stored_.emplace_back();
    out.index = {entry.index};
    out.term = entry.term;
    out.now_us = 1'000'000 + static_cast<std::int64_t>(entry.index);
    out.entry = entry_bytes(entry);
    std::set<LogId> touched(entry.touched.begin(), entry.touched.end());
    for (const auto& messages : entry.messages) {
      touched.insert(messages.log);
      out.messages.push_back(records_of(messages, messages.created_at.value_or(out.now_us)));
    }
    if (touched.empty()) touched.insert(kSystemLog);
    out.touched.assign(touched.begin(), touched.end());
    entries_.push_back(out.to_write(entry.stamp));
  }
  MessageToWrite records_of(const TestMessages& messages, std::int64_t now_us) {
    if (messages.batch) {
      const auto count = static_cast<std::uint32_t>(messages.texts.size());
      const auto ids = AppendIds::of_batch(message_uuid(messages.pid, messages.base), count);
      return {messages.log,
              messages.pid,
              messages.base,
              count,
              now_us,
              keep({ids.data(), ids.size()}),
              keep(batch_section(messages.texts, *messages.batch))};
    }
    Bytes hashes, frames;
    std::vector<std::uint32_t> ends;
    for (std::size_t i = 0; i < messages.texts.size(); ++i) {
      const std::string id = "t" + std::to_string(messages.base + i);
      hashes.append(xxh3_128(id).view());
      MessageFrame frame;
      frame.message_id = message_uuid(messages.pid, messages.base + i);
      frame.transaction_id = id;
      frame.payload = messages.texts[i];
      frame.encrypted = messages.encrypted;
      append_frame(frames, frame);
      ends.push_back(static_cast<std::uint32_t>(frames.size()));
    }
    auto packed = needs_sections(ends) ? in_sections(frames, ends) : PayloadCompressor().compress(frames, 1);
    return {.log = messages.log,
            .pid = messages.pid,
            .base_offset = messages.base,
            .count = static_cast<std::uint32_t>(messages.texts.size()),
            .created_at = now_us,
            .hashes = keep(std::move(hashes)),
            .payload = keep(packed ? std::move(*packed) : std::move(frames)),
            .compressed = packed.has_value()};
  }
  BytesView keep(Bytes bytes) { return kept_.emplace_back(std::move(bytes)); }

  std::deque<Bytes> kept_;
  std::deque<StoredEntry> stored_;
  std::vector<EntryToWrite> entries_;
};

// Records log event names from any thread. Read `events` only after those threads have finished.
class RecordingLog final : public LogSink {
 public:
  bool enabled(LogLevel, std::string_view) const override { return true; }
  void write(LogLevel, std::string_view, std::string_view event, std::span<const LogField>) override {
    const std::lock_guard lock(mutex_);
    events.emplace_back(event);
  }
  std::vector<std::string> events;

 private:
  std::mutex mutex_;
};

// The basic fixture, with helpers to open, write, read and corrupt the logs.
struct Node {
  disk::RamDisk disk;
  disk::Disk* effective_disk = &disk;  // the disk passed to QueueLogs::open; may wrap `disk`
  InlineRunner runner;
  Options options;
  DurableState durable;
  RecordingLog log;
  std::unique_ptr<QueueLogs> logs;

  Node() {
    options.directory = "/data/qlog";
    EXPECT_TRUE(disk.make_dirs("/data"));
    EXPECT_TRUE(disk.sync_dir("/"));
  }

  Status open() {
    logs.reset();
    auto opened = QueueLogs::open(*effective_disk, runner, options, durable, appends_of, Logger(log, "qlog"));
    if (!opened) return std::move(opened).error();
    logs = std::move(*opened);
    return {};
  }
  void must_open() {
    const auto opened = open();
    ASSERT_TRUE(opened) << opened.error().what;
  }
  Status write(const std::vector<TestEntry>& entries) {
    const TestGroup group(entries);
    const auto written = logs->write_group(group.entries());
    if (!written) return written.error();
    return logs->sync(*written);
  }
  void must_write(const std::vector<TestEntry>& entries) {
    const auto done = write(entries);
    ASSERT_TRUE(done) << done.error().what;
  }
  // Returns the indexes of the replayed entries.
  std::vector<std::uint64_t> replayed() {
    std::vector<std::uint64_t> indexes;
    const auto done = logs->replay([&](const RecoveredEntry& entry) -> Status {
      indexes.push_back(entry.index.value);
      return {};
    });
    EXPECT_TRUE(done);
    return indexes;
  }
  // Returns the payloads of a partition, starting at offset `from`.
  std::vector<std::string> texts(LogId from_log, Pid pid, std::uint64_t from = 0) {
    const auto batch = logs->read(from_log, pid, from, kAll);
    EXPECT_TRUE(batch) << batch.error().what;
    std::vector<std::string> out;
    if (!batch) return out;
    for (const auto& message : batch->messages) out.emplace_back(message.frame.payload);
    return out;
  }
  std::string file(std::uint64_t of, std::uint32_t id) const {
    return detail::record_file(options.directory, {of}, id);
  }
  Bytes bytes_of(const std::string& path) const { return disk.files().at(path); }
  void put(const std::string& path, BytesView bytes) {
    auto opened = disk.open(path, disk::Open::create);
    ASSERT_TRUE(opened);
    ASSERT_TRUE((*opened)->truncate(0));
    ASSERT_TRUE((*opened)->pwrite(0, bytes));
    ASSERT_TRUE((*opened)->sync());
  }
  void flip(const std::string& path, std::size_t at) {
    Bytes bytes = bytes_of(path);
    ASSERT_LT(at, bytes.size());
    bytes[at] = static_cast<char>(bytes[at] ^ 0x40);
    put(path, bytes);
  }
  // Expects open() to fail with an error that contains all of `words`, leaving the disk unchanged.
  void expect_open_fails(const std::vector<std::string>& words) {
    logs.reset();
    const auto before = disk.files();
    const auto opened = open();
    ASSERT_FALSE(opened);
    EXPECT_EQ(opened.error().code, Errc::corrupt);
    for (const auto& word : words)
      EXPECT_NE(opened.error().what.find(word), std::string::npos) << word << " in: " << opened.error().what;
    EXPECT_EQ(opened.error().what.find("FATAL"), std::string::npos);
    EXPECT_EQ(disk.files(), before);
  }

  static constexpr ReadLimits kAll{
      .end_offset = 1'000'000, .messages_max = 1'000'000, .payload_bytes_max = 1ULL << 40};
};

inline TestEntry push(std::uint64_t index, std::uint64_t log, std::uint64_t pid, std::uint64_t base,
                      std::vector<std::string> texts) {
  return {.index = index, .messages = {{{log}, {pid}, base, std::move(texts)}}, .touched = {}, .note = {}};
}

}  // namespace queen::qlog
