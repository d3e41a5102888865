// Measures the store: memory per partition, and time per put, get, scan, checkpoint delta and load.
#include <fmt/format.h>
#include <malloc.h>

#include <chrono>
#include <cstdlib>
#include <fstream>
#include <numeric>
#include <string>
#include <vector>

#include "base/hash.h"
#include "base/ids.h"
#include "command_line.h"
#include "store/checkpoint/checkpoint_file.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/store.h"
#include "store/typed/lookups.h"

namespace {

using namespace queen;
using namespace queen::store;
using SteadyClock = std::chrono::steady_clock;

constexpr std::int64_t kStampUs = 1'790'000'000'000'000;
constexpr std::uint32_t kMessageBytes = 310;
constexpr std::uint64_t kRowsPerDelta = 100'000;

double seconds_since(SteadyClock::time_point start) {
  return std::chrono::duration<double>(SteadyClock::now() - start).count();
}

// Anonymous memory of this process, in bytes.
double anonymous_bytes() {
  std::ifstream status("/proc/self/status");
  for (std::string line; std::getline(status, line);)
    if (line.starts_with("RssAnon:")) return std::strtod(line.c_str() + 8, nullptr) * 1024;
  return 0;
}

struct Workload {
  std::uint64_t partitions = 1'000'000;
  std::uint64_t queues = 1'000;
  std::string directory;
};

struct Names {
  std::string queue;
  std::string partition;
};
Names names_of(const Workload& workload, std::uint64_t pid) {
  const std::uint64_t scattered = pid * 0x9E3779B97F4A7C15ULL;
  return {fmt::format("queue-{}", (scattered >> 40) % workload.queues),
          fmt::format("device-{}", scattered & 0xFFFFFFF)};
}

QueueId find_or_create_queue(Store& store, const std::string& name) {
  if (const Queue* queue = store.find_queue(kDefaultTenant, name)) return queue->id;
  const QueueId id{store.next_id()};
  store.put(Keyspace::queues, queue_key(kDefaultTenant, name), QueueRow{}.encode());
  store.put_queue({id, std::string(kDefaultTenant), name, queue_hash(kDefaultTenant, name), QueueRow{}});
  return id;
}

void create(Store& store, const Names& names, Pid pid, Random& random) {
  Partition row;
  row.uuid = make_uuid_v7(kStampUs + static_cast<std::int64_t>(pid.value), random);
  row.queue = find_or_create_queue(store, names.queue);
  row.created_at = kStampUs + static_cast<std::int64_t>(pid.value * 25);
  row.last_write_at = row.created_at;
  store.add_partition(pid, names.partition, row);
}

void append(Store& store, Pid pid, Random& random) {
  Partition row = store.partition(pid).value();
  const std::int64_t base = row.last_offset + 1;
  const std::int64_t stamp = kStampUs + static_cast<std::int64_t>(pid.value * 25) + base;
  row.last_offset = base;
  row.last_write_at = stamp;
  row.last_created_at = stamp;
  if (!row.oldest_live_at) row.oldest_live_at = stamp;
  row.retained_bytes += kMessageBytes;
  const std::uint64_t halves[2] = {random.next(), random.next()};
  const BytesView hash(reinterpret_cast<const char*>(halves), sizeof halves);
  store.add_append(pid, {base, base, stamp, kMessageBytes, hash});
  store.put_partition(pid, row);
  QueueCounters counters = store.counters(row.queue);
  ++counters.pushed;
  counters.retained_bytes += kMessageBytes;
  counters.last_push_us = stamp;
  store.put_counters(row.queue, counters);
}

// How long a checkpoint stalls apply, and how long collecting its delta takes in the background.
struct DeltaTimes {
  double stall_s = 0;  // the longest
  double collected_s = 0;
  std::uint64_t rows = 0;
};

Delta timed_delta(Store& store, DeltaTimes& times) {
  const auto started = SteadyClock::now();
  store.begin_delta();
  times.stall_s = std::max(times.stall_s, seconds_since(started));
  const auto begun = SteadyClock::now();
  Delta changed = store.collect_delta();
  times.collected_s += seconds_since(begun);
  times.rows += changed.count();
  return changed;
}

void fill(Store& store, const Workload& workload, CheckpointFile* file, DeltaTimes& deltas) {
  SeededRandom random(1);
  double put_s = 0;
  auto started = SteadyClock::now();
  const auto checkpoint = [&] {
    put_s += seconds_since(started);
    const Delta changed = timed_delta(store, deltas);
    if (file != nullptr) {
      const Status written = file->write(changed);
      if (!written) fmt::print("checkpoint: {}\n", written.error().what);
    }
    started = SteadyClock::now();
  };
  for (std::uint64_t pid = 1; pid <= workload.partitions; ++pid) {
    create(store, names_of(workload, pid), Pid{pid}, random);
    append(store, Pid{pid}, random);
    if (pid % (kRowsPerDelta / 3) == 0) checkpoint();
  }
  checkpoint();
  fmt::print("first push            {:8.0f} ns per partition\n",
             put_s * 1e9 / static_cast<double>(workload.partitions));
}

void print_memory(const Store& store, const Workload& workload, double before) {
  ::malloc_trim(0);
  const auto per = [&](double bytes) { return bytes / static_cast<double>(workload.partitions); };
  fmt::print("RssAnon               {:8.1f} bytes per partition\n", per(anonymous_bytes() - before));
  for (const Keyspace keyspace : {Keyspace::partitions, Keyspace::txns})
    fmt::print("  {:<19} {:8.1f} bytes per partition charged\n", name_of(keyspace),
               per(static_cast<double>(store.typed_size(keyspace).bytes)));
}

void time_reads(const Store& store, const Workload& workload) {
  SeededRandom random(2);
  constexpr int kReads = 1'000'000;
  std::uint64_t seen = 0;
  auto started = SteadyClock::now();
  for (int i = 0; i < kReads; ++i)
    seen += store.partition(Pid{1 + random.next() % workload.partitions})->retained_bytes;
  fmt::print("partition by pid      {:8.0f} ns\n", seconds_since(started) * 1e9 / kReads);
  started = SteadyClock::now();
  for (int i = 0; i < kReads; ++i) {
    const Names names = names_of(workload, 1 + random.next() % workload.partitions);
    seen += pid_of(store, kDefaultTenant, names.queue, names.partition)->value;
  }
  fmt::print("partition by name     {:8.0f} ns\n", seconds_since(started) * 1e9 / kReads);
  started = SteadyClock::now();
  for (int i = 0; i < kReads; ++i) {
    const Pid pid{1 + random.next() % workload.partitions};
    seen += append_at(store, pid, 0)->hashes.size();
  }
  fmt::print("append by offset      {:8.0f} ns\n", seconds_since(started) * 1e9 / kReads);
  started = SteadyClock::now();
  std::uint64_t rows = 0;
  store.scan_stored(Keyspace::partitions, [&](BytesView key, BytesView value) {
    seen += key.size() + value.size();
    ++rows;
    return true;
  });
  fmt::print("encode partitions     {:8.0f} ns per row ({} bytes seen)\n",
             seconds_since(started) * 1e9 / static_cast<double>(rows), seen);
}

// Appends to partitions at random, as single pushes do.
void time_appends(Store& store, const Workload& workload, DeltaTimes& deltas) {
  SeededRandom random(3);
  constexpr int kAppends = 200'000;
  double took = 0;
  for (int round = 0; round < 10; ++round) {
    const auto started = SteadyClock::now();
    for (int i = 0; i < kAppends / 10; ++i)
      append(store, Pid{1 + random.next() % workload.partitions}, random);
    took += seconds_since(started);
    timed_delta(store, deltas);
  }
  fmt::print("append                {:8.0f} ns\n", took * 1e9 / kAppends);
}

void print_deltas(const char* when, const DeltaTimes& deltas) {
  fmt::print("delta {:<15} {:8.0f} ns per row to collect, apply stopped for at most {:.1f} us\n", when,
             deltas.collected_s * 1e9 / static_cast<double>(deltas.rows), deltas.stall_s * 1e6);
}

void time_load(const std::string& directory) {
  auto started = SteadyClock::now();
  auto file = open_lmdb_checkpoint(directory, 0, Logger(null_log(), "bench"));
  if (!file) {
    fmt::print("open: {}\n", file.error().what);
    return;
  }
  fmt::print("open, pages checked   {:8.2f} s\n", seconds_since(started));
  const double before = anonymous_bytes();
  Store store;
  started = SteadyClock::now();
  const Status loaded = (*file)->load(store);
  if (!loaded) fmt::print("load: {}\n", loaded.error().what);
  std::uint64_t rows = 0;
  for (std::size_t i = 0; i < kKeyspaceCount; ++i) rows += store.rows(static_cast<Keyspace>(i));
  fmt::print("load of {} rows  {:8.2f} s, RssAnon {:.0f} MB\n", rows, seconds_since(started),
             (anonymous_bytes() - before) / 1e6);
}

}  // namespace

int main(int argc, char** argv) {
  Workload workload;
  bench::parse_command_line(
      argc, argv, "Measures the memory use and speed of the store.",
      {{"--partitions", &workload.partitions, "Partitions, each with one message", 1},
       {"--queues", &workload.queues, "Queues that share the partitions", 1},
       {"--dir", &workload.directory, "Also write and load a checkpoint in this directory"}});
  const double before = anonymous_bytes();
  {
    Store store;
    std::unique_ptr<CheckpointFile> file;
    if (!workload.directory.empty())
      file = std::move(open_lmdb_checkpoint(workload.directory, 0, Logger(null_log(), "bench")).value());
    DeltaTimes filling;
    fill(store, workload, file.get(), filling);
    print_deltas("while filling", filling);
    print_memory(store, workload, before);
    time_reads(store, workload);
    DeltaTimes appending;
    time_appends(store, workload, appending);
    print_deltas("while appending", appending);
  }
  if (!workload.directory.empty()) time_load(workload.directory);
  return 0;
}
