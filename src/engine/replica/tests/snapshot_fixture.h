// Two nodes with in-memory disks that exchange snapshots in virtual time.
#pragma once

#include <gtest/gtest.h>

#include <map>

#include "replica/raft/snapshot/snapshot_format.h"
#include "replica/raft/snapshot/snapshots.h"
#include "support/manual_executor.h"
#include "support/ram_disk.h"

namespace queen::replica::snapshot_testing {

using Files = std::map<std::string, Bytes>;  // by path relative to a directory

inline constexpr std::int64_t kSecond = 1'000'000;
inline constexpr NodeId kSender{1}, kReceiver{2};
inline constexpr EntryIndex kSnapshotIndex{90};
inline constexpr std::uint64_t kSnapshotTerm = 7;

inline Bytes random_bytes(std::size_t size, std::uint64_t seed) {
  SeededRandom random(seed);
  Bytes bytes;
  while (bytes.size() < size) append_le(bytes, random.next());
  bytes.resize(size);
  return bytes;
}

inline Status write_files(disk::Disk& disk, const std::string& directory, const Files& files) {
  for (const auto& [name, bytes] : files) {
    const std::string path = directory + "/" + name;
    if (auto made = disk.make_dirs(path.substr(0, path.rfind('/'))); !made) return made;
    if (auto written = disk::replace_file(disk, path, bytes); !written) return written;
    for (std::size_t end = 0; end != std::string::npos; end = path.find('/', end + 1))
      if (auto synced = disk.sync_dir(path.substr(0, end + 1)); !synced) return synced;
  }
  return {};
}

// Returns the files in /data whose relative path starts with one of `prefixes`.
inline Files files_in(const disk::RamDisk& disk, std::initializer_list<std::string> prefixes) {
  Files found;
  for (auto& [path, bytes] : disk.files())
    for (const auto& prefix : prefixes)
      if (path.starts_with("/data/" + prefix)) found[path.substr(std::string_view("/data/").size())] = bytes;
  return found;
}

class FakeStorage final : public SnapshotStorage {
 public:
  explicit FakeStorage(disk::Disk& disk) : disk_(disk) {}

  void create(const std::string& directory, EntryIndex,
              UniqueFunction<void(Result<Position>)> done) override {
    if (auto written = write_files(disk_, directory, contents); !written) return done(written.error());
    if (error) return done(*error);
    done(Position{kSnapshotIndex, kSnapshotTerm});
  }
  Status verify(const std::string&, Position position) override {
    EXPECT_EQ(position.index, kSnapshotIndex);
    EXPECT_EQ(position.term, kSnapshotTerm);
    if (on_verify) on_verify();
    return error ? Status(*error) : Status();
  }

  Files contents;
  std::optional<Error> error;
  std::function<void()> on_verify;

 private:
  disk::Disk& disk_;
};

class SnapshotPair {
 public:
  struct Node {
    disk::RamDisk disk;
    FakeStorage storage{disk};
    std::unique_ptr<Snapshots> snapshots;
  };

  explicit SnapshotPair(Files contents, std::uint64_t bytes_per_s = 0) : bytes_per_s_(bytes_per_s) {
    sender.storage.contents = std::move(contents);
    start(sender, kSender, receiver);
    start(receiver, kReceiver, sender);
  }

  Result<SnapshotOffer> prepare() {
    std::optional<Result<SnapshotOffer>> offer;
    sender.snapshots->prepare(kReceiver, EntryIndex{1},
                              [&](Result<SnapshotOffer> result) { offer = result; });
    executor.run_ready();
    return offer.value();
  }
  // Plays the part of SnapshotOffers: resumes a stalled download, and gives it up after a minute.
  Status fetch(const SnapshotOffer& offer) {
    std::optional<Status> status;
    receiver.snapshots->fetch(kSender, offer, [&](Status result) { status = result; });
    const auto stall = [this] { return receiver.snapshots->stall(); };
    executor.run_until([&] { return status || stall(); });
    while (!status) {
      receiver.snapshots->resume();
      if (stall() && stall()->silent_us > 60 * kSecond) receiver.snapshots->cancel("no data");
      executor.run_for(kSecond / 10);
    }
    return *status;
  }
  Status install() { return install_snapshot(receiver.disk, "/data", Logger(null_log(), "test")); }
  // Activates and installs the fetched snapshot, and returns the receiver's data.
  Files installed() {
    EXPECT_TRUE(receiver.snapshots->activate());
    receiver.disk.crash();
    EXPECT_TRUE(install());
    return files_in(receiver.disk, {"store/", "qlog/"});
  }

  ManualClock clock;
  ManualExecutor executor{clock};
  SeededRandom random{1};
  Node sender, receiver;
  // Sees, and may change, each message. Returns its delay in µs, or nullopt to lose it.
  std::function<std::optional<std::int64_t>(NodeId from, Bytes& message)> network = [](NodeId, Bytes&) {
    return 0;
  };
  std::size_t rejected_messages = 0;

 private:
  void start(Node& node, NodeId self, Node& other) {
    EXPECT_TRUE(write_files(node.disk, "/data", {{"LOCK", ""}}));
    const auto send = [this, self, &other](NodeId, BytesView view) {
      Bytes bytes(view);
      const auto delay_us = network(self, bytes);
      if (!delay_us) return true;
      executor.post_after(*delay_us, [this, self, &other, message = std::move(bytes)] {
        if (!other.snapshots->on_message(self, message)) ++rejected_messages;
      });
      return true;
    };
    node.snapshots = Snapshots::make({node.disk, "/data", node.storage, executor, random, send,
                                      Logger(null_log(), "test"), nullptr, bytes_per_s_});
  }

  const std::uint64_t bytes_per_s_;
};

}  // namespace queen::replica::snapshot_testing
