#include "sim/runner.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <thread>

#include "base/invariant.h"

#ifdef QUEEN_COVERAGE
extern "C" void __gcov_dump();  // writes coverage data, which _exit() skips
#endif

namespace queen::sim {
namespace {

[[noreturn]] void end_process() {
  std::fflush(nullptr);
#ifdef QUEEN_COVERAGE
  __gcov_dump();
#endif
  _exit(0);
}

constexpr std::uint64_t kChunk = 32;              // seeds that a worker takes at a time
constexpr std::uint64_t kSeedsPerProcess = 4000;  // simulated crashes leak memory
constexpr double kProgressEverySeconds = 60;
constexpr std::size_t kTextMax = 600;
constexpr std::size_t kFailuresKept = 64;
constexpr const char* kCrashRule = "the process does not crash";

struct SharedFailure {
  std::uint64_t seed = 0;
  char rule[64] = {};
  char what[kTextMax] = {};
};

// One worker's progress and counters, in shared memory.
struct WorkerState {
  std::uint64_t histories = 0, with_sink = 0, boots = 0, messages = 0, calls = 0, responses = 0, steps = 0,
                twice = 0, digest = 0;
  SinkScenarioCounts sink_scenarios;
  ControlCounts control_counts;
  ClusterCounts cluster_counts;
  MixedCounts mixed_counts;
  std::int64_t virtual_us = 0;
  std::uint64_t seed = 0;  // currently running; 0 if none
  std::uint64_t chunk_next = 0, chunk_end = 0;
  bool done = false;
};
struct Shared {
  std::atomic<std::uint64_t> next{0};
  std::atomic<std::uint64_t> failures{0};
  std::atomic<bool> stop{false};
  SharedFailure failed[kFailuresKept];
  WorkerState workers[64];
};

template <std::size_t N>
void copy_text(char (&to)[N], const std::string& from) {
  const std::size_t size = std::min(from.size(), N - 1);
  std::memcpy(to, from.data(), size);
  to[size] = 0;
}

void add_failure(Shared& shared, std::uint64_t seed, const std::string& rule, const std::string& what) {
  const std::uint64_t at = shared.failures.fetch_add(1);
  if (at >= kFailuresKept) return;
  shared.failed[at].seed = seed;
  copy_text(shared.failed[at].rule, rule);
  copy_text(shared.failed[at].what, what);
}

void run_one(Shared& shared, WorkerState& worker, std::uint64_t seed, const RunOptions& options) {
  if (options.only == Only::small && size_of(seed) != Size::small) return;
  const HistoryPlan plan = plan_of(seed, options.only);
  if (options.only == Only::sink && !plan.lake.sink) return;
  if (options.with_controls && !plan.state.controls) return;
  worker.seed = seed;
  const Verdict verdict = run_history(plan, Trace::Keep::nothing);
  if (verdict.failed()) add_failure(shared, seed, verdict.rule, verdict.what);
  if (options.twice_every != 0 && seed % options.twice_every == 0) {
    ++worker.twice;
    const Verdict again = run_history(plan, Trace::Keep::nothing);
    if (again.digest != verdict.digest)
      add_failure(shared, seed, "histories are deterministic",
                  fmt::format("{:016x} and {:016x}", verdict.digest, again.digest));
  }
  ++worker.histories;
  worker.with_sink += plan.lake.sink ? 1 : 0;
  worker.sink_scenarios += verdict.sink_scenarios;
  worker.control_counts += verdict.control_counts;
  worker.cluster_counts += verdict.cluster_counts;
  worker.mixed_counts += verdict.mixed_counts;
  worker.boots += verdict.boots;
  worker.messages += verdict.messages;
  worker.calls += verdict.calls;
  worker.responses += verdict.responses;
  worker.steps += verdict.steps;
  worker.virtual_us += verdict.virtual_us;
  worker.digest += (verdict.digest ^ seed) * 0x9E3779B97F4A7C15ULL;
  worker.seed = 0;
}

void work(Shared& shared, WorkerState& worker, const RunOptions& options) {
  for (std::uint64_t ran = 0; ran < kSeedsPerProcess && !shared.stop;) {
    if (worker.chunk_next == worker.chunk_end) {
      worker.chunk_next = shared.next.fetch_add(kChunk);
      worker.chunk_end = std::min(worker.chunk_next + kChunk, options.last + 1);
      if (worker.chunk_next > options.last) {
        worker.chunk_next = worker.chunk_end;
        worker.done = true;
        return;
      }
    }
    // Advance first, so that a replacement worker skips a seed that crashes.
    run_one(shared, worker, worker.chunk_next++, options);
    ++ran;
  }
}

Shared* make_shared_memory() {
  void* memory = mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  INVARIANT(memory != MAP_FAILED, "no shared memory");
  return new (memory) Shared;
}

pid_t start_worker(Shared& shared, WorkerState& worker, const RunOptions& options,
                   const std::function<void()>& before) {
  std::fflush(nullptr);
  const pid_t pid = fork();
  INVARIANT(pid >= 0, "fork failed");
  if (pid != 0) return pid;
  const rlimit no_core{0, 0};
  setrlimit(RLIMIT_CORE, &no_core);
  if (before) before();
  work(shared, worker, options);
  end_process();
}

RunReport report_of(const Shared& shared, int jobs) {
  RunReport report;
  for (int i = 0; i < jobs; ++i) {
    const WorkerState& worker = shared.workers[i];
    report.histories += worker.histories;
    report.with_sink += worker.with_sink;
    report.sink_scenarios += worker.sink_scenarios;
    report.control_counts += worker.control_counts;
    report.cluster_counts += worker.cluster_counts;
    report.mixed_counts += worker.mixed_counts;
    report.boots += worker.boots;
    report.messages += worker.messages;
    report.calls += worker.calls;
    report.responses += worker.responses;
    report.steps += worker.steps;
    report.twice += worker.twice;
    report.digest += worker.digest;
    report.virtual_us += worker.virtual_us;
  }
  for (std::size_t i = 0; i < std::min<std::size_t>(shared.failures, kFailuresKept); ++i)
    report.failures.push_back({shared.failed[i].seed, shared.failed[i].rule, shared.failed[i].what});
  std::sort(report.failures.begin(), report.failures.end(),
            [](const Failure& one, const Failure& other) { return one.seed < other.seed; });
  return report;
}

// Prints failed seeds early, so that they can be replayed during a long run.
void print_progress(const Shared& shared, double seconds) {
  std::printf("  %.0f s: at seed %lu", seconds, shared.next.load());
  for (std::size_t i = 0; i < std::min<std::size_t>(shared.failures, kFailuresKept); ++i)
    std::printf("%s %lu", i == 0 ? ", failed:" : "", shared.failed[i].seed);
  std::printf("\n");
  std::fflush(stdout);
}

}  // namespace

Size size_of(std::uint64_t seed) {
  if (seed % 64 == 0) return Size::large;
  return seed % 4 == 1 ? Size::small : Size::medium;
}

HistoryPlan plan_of(std::uint64_t seed, Only only) {
  if (only == Only::lifecycle) return make_lifecycle_plan(seed);
  if (only == Only::mixed) return make_mixed_plan(seed, Nodes::one);
  if (only == Only::mixed_cluster) return make_mixed_plan(seed, Nodes::cluster);
  if (only == Only::postgres) return make_postgres_plan(seed);
  if (only == Only::tails) return make_tails_plan(seed);
  if (only == Only::placement) return make_placement_plan(seed);
  if (only == Only::recovery) return make_recovery_plan(seed);
  if (only == Only::kafka) return make_kafka_plan(seed);
  return only == Only::cluster ? make_cluster_plan(seed) : make_plan(seed, size_of(seed));
}

RunReport run_seeds(const RunOptions& options, const std::function<void()>& before) {
  Shared& shared = *make_shared_memory();
  shared.next = options.first;
  const auto begin = std::chrono::steady_clock::now();
  const auto elapsed = [&] {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count();
  };
  std::vector<pid_t> workers(static_cast<std::size_t>(options.jobs));
  for (std::size_t i = 0; i < workers.size(); ++i)
    workers[i] = start_worker(shared, shared.workers[i], options, before);
  rusage used{};
  double reported_at = 0;
  double cpu = 0;
  for (std::size_t alive = workers.size(); alive > 0;) {
    if (options.seconds_max && elapsed() > static_cast<double>(*options.seconds_max)) shared.stop = true;
    if (shared.failures >= options.failures_max) shared.stop = true;
    if (elapsed() > reported_at + kProgressEverySeconds) print_progress(shared, reported_at = elapsed());
    int status = 0;
    const pid_t ended = wait4(-1, &status, WNOHANG, &used);
    if (ended <= 0) {
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
      continue;
    }
    cpu += static_cast<double>(used.ru_utime.tv_sec + used.ru_stime.tv_sec) +
           static_cast<double>(used.ru_utime.tv_usec + used.ru_stime.tv_usec) / 1e6;
    const auto at =
        static_cast<std::size_t>(std::find(workers.begin(), workers.end(), ended) - workers.begin());
    WorkerState& worker = shared.workers[at];
    if (status != 0) {
      add_failure(shared, worker.seed, kCrashRule,
                  fmt::format("signal {}, exit status {}", WTERMSIG(status), WEXITSTATUS(status)));
      ++worker.histories;
    }
    if (worker.done || shared.stop) {
      --alive;
    } else {
      workers[at] = start_worker(shared, worker, options, before);
    }
  }
  RunReport report = report_of(shared, options.jobs);
  report.seconds = elapsed();
  report.cpu_seconds = cpu;
  munmap(&shared, sizeof(Shared));
  return report;
}

Verdict run_in_subprocess(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines) {
  int ends[2];
  INVARIANT(pipe(ends) == 0, "no pipe");
  std::fflush(nullptr);
  const pid_t pid = fork();
  INVARIANT(pid >= 0, "fork failed");
  if (pid == 0) {
    close(ends[0]);
    const rlimit no_core{0, 0};
    setrlimit(RLIMIT_CORE, &no_core);
    const Verdict verdict = run_history(plan, keep, trace_lines);
    const std::string text =
        fmt::format("{:016x}\n{}\n{}\n{}", verdict.digest, verdict.rule, verdict.what, verdict.trace);
    for (std::size_t at = 0; at < text.size();) {
      const ssize_t wrote = write(ends[1], text.data() + at, text.size() - at);
      if (wrote <= 0) break;
      at += static_cast<std::size_t>(wrote);
    }
    end_process();
  }
  close(ends[1]);
  std::string text;
  char buffer[65536];
  for (ssize_t got = 0; (got = read(ends[0], buffer, sizeof buffer)) > 0;)
    text.append(buffer, static_cast<std::size_t>(got));
  close(ends[0]);
  int status = 0;
  waitpid(pid, &status, 0);
  Verdict verdict;
  if (status != 0) {
    verdict.rule = kCrashRule;
    verdict.what = fmt::format("signal {}, exit status {}", WTERMSIG(status), WEXITSTATUS(status));
    return verdict;
  }
  const auto line = [&text] {
    const std::size_t end = text.find('\n');
    std::string out = text.substr(0, end);
    text.erase(0, end == std::string::npos ? text.size() : end + 1);
    return out;
  };
  verdict.digest = std::stoull(line(), nullptr, 16);
  verdict.rule = line();
  verdict.what = line();
  verdict.trace = std::move(text);
  return verdict;
}

}  // namespace queen::sim
