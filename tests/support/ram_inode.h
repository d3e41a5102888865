// The files and directories of a RamDisk, each with a current and a durable state.
#pragma once

#include <algorithm>
#include <limits>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "support/ram_disk.h"

namespace queen::disk {

inline constexpr std::size_t kRamSectorBytes = 512;

struct RamDisk::Inode {
  Bytes now;
  Bytes durable;
  std::size_t dirty_from = std::numeric_limits<std::size_t>::max();  // the range written since the last sync
  std::size_t dirty_to = 0;
  // The sectors that a failed sync has marked clean without writing them, as Linux does. Reads still see
  // them, but no later sync writes them unless they are changed again.
  std::set<std::size_t> dropped;

  void mark(std::size_t from, std::size_t to) {
    const auto first = dropped.lower_bound(from / kRamSectorBytes);
    const auto end = dropped.lower_bound((to + kRamSectorBytes - 1) / kRamSectorBytes);
    if (from < to && first != end) {
      from = std::min(from, *first * kRamSectorBytes);
      to = std::max(to, (*std::prev(end) + 1) * kRamSectorBytes);
      dropped.erase(first, end);
    }
    dirty_from = std::min(dirty_from, from);
    dirty_to = std::max(dirty_to, to);
  }
  void make_clean() {
    dirty_from = std::numeric_limits<std::size_t>::max();
    dirty_to = 0;
  }
  // Copies a range of the file into `image`, which is long enough.
  void write_back(Bytes& image, std::size_t from, std::size_t to) const {
    for (auto skipped = dropped.lower_bound(from / kRamSectorBytes); from < to; ++skipped) {
      const std::size_t end = skipped == dropped.end() ? to : std::min(to, *skipped * kRamSectorBytes);
      if (from < end) image.replace(from, end - from, now, from, end - from);
      if (skipped == dropped.end()) return;
      from = (*skipped + 1) * kRamSectorBytes;
    }
  }
  // Copies only what changed, so that many small syncs of a long file stay cheap.
  void sync() {
    durable.resize(now.size());
    write_back(durable, dirty_from, std::min(dirty_to, now.size()));
    make_clean();
  }
  void fail_sync() {
    for (std::size_t at = dirty_from / kRamSectorBytes; at * kRamSectorBytes < dirty_to; ++at)
      dropped.insert(at);
    make_clean();
  }
  void restart_with(Bytes kept) {
    now = durable = std::move(kept);
    dropped.clear();
    make_clean();
  }
  void lose() { restart_with(durable); }
  void tear(Random& random) {
    Bytes kept = durable;
    if (random.next() % 2 == 0) kept.resize(now.size());
    const std::size_t to = std::min({dirty_to, now.size(), kept.size()});
    for (std::size_t at = dirty_from / kRamSectorBytes * kRamSectorBytes; at < to; at += kRamSectorBytes)
      if (random.next() % 2 == 0) write_back(kept, at, std::min(at + kRamSectorBytes, to));
    restart_with(std::move(kept));
  }
  // Keeps the unsynced data before a random byte and loses the rest.
  void tear_at_a_byte(Random& random) {
    Bytes kept = durable;
    if (dirty_from < dirty_to) {
      std::size_t tear_at = dirty_from + random.next() % (dirty_to - dirty_from + 1);
      tear_at = std::min(tear_at, now.size());
      if (kept.size() < tear_at) kept.resize(tear_at);
      write_back(kept, dirty_from, tear_at);
    }
    restart_with(std::move(kept));
  }
};

struct RamDisk::Directory {
  struct Entry {
    std::shared_ptr<Inode> file;  // exactly one of the two is set
    std::shared_ptr<Directory> directory;
  };
  // An atomic change to the directory. An empty Entry removes the name.
  using Change = std::vector<std::pair<std::string, Entry>>;

  std::map<std::string, Entry> now, durable;
  std::vector<Change> since_sync;

  static void run(const Change& change, std::map<std::string, Entry>& names) {
    for (const auto& [name, entry] : change) {
      if (entry.file || entry.directory) {
        names.insert_or_assign(name, entry);
      } else {
        names.erase(name);
      }
    }
  }
  void change(Change change) {
    run(change, now);
    since_sync.push_back(std::move(change));
  }
  void sync() {
    durable = now;
    since_sync.clear();
  }
};

// Makes a deep copy that preserves sharing between entries.
struct RamDisk::Copy {
  std::map<const Inode*, std::shared_ptr<Inode>> files;
  std::map<const Directory*, std::shared_ptr<Directory>> directories;

  Directory::Entry of(const Directory::Entry& entry) {
    return {entry.file ? of(entry.file) : nullptr, entry.directory ? of(entry.directory) : nullptr};
  }
  std::shared_ptr<Inode> of(const std::shared_ptr<Inode>& file) {
    auto& copy = files[file.get()];
    if (!copy) copy = std::make_shared<Inode>(*file);
    return copy;
  }
  std::shared_ptr<Directory> of(const std::shared_ptr<Directory>& directory) {
    if (const auto known = directories.find(directory.get()); known != directories.end())
      return known->second;
    const auto copy = std::make_shared<Directory>();
    directories.emplace(directory.get(), copy);
    for (const auto& [name, entry] : directory->now) copy->now.emplace(name, of(entry));
    for (const auto& [name, entry] : directory->durable) copy->durable.emplace(name, of(entry));
    for (const auto& change : directory->since_sync) {
      auto& same = copy->since_sync.emplace_back();
      for (const auto& [name, entry] : change) same.emplace_back(name, of(entry));
    }
    return copy;
  }
};

}  // namespace queen::disk
