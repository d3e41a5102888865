// A copy of a secret may be partial. The allocator overwrites the start of a freed block, and a vector
// register that memcpy has used holds 16 to 64 bytes from anywhere in the secret. So the search is for runs
// of bytes that memory has in common with a secret.
//
// Memory is read once for all secrets. At every fourth byte, the next five, a probe, are looked up in a
// hash table of all five-byte parts of the secrets. Every run of eight bytes contains a probe. A probe that a
// secret has is then extended in both directions.
//
// A tenant can choose secrets and messages that share a probe in many places, which makes the search slow. So
// it has a time limit, after which the process exits without a core dump.
#include "base/core_scrub.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdint>
#include <cstring>
#include <ctime>
#include <mutex>
#include <span>
#include <utility>

namespace queen {
namespace {

constexpr std::size_t kSettingSlots = 128, kTransientSlots = 64;
constexpr std::size_t kSecretBytesMin = 8;
constexpr std::size_t kSecretBytesMax = 256;
constexpr std::size_t kRunBytesMin = 16;  // a shorter secret must match as a whole
constexpr std::size_t kProbeBytes = 5, kProbeStride = 4;
static_assert(kProbeBytes + kProbeStride - 1 <= kSecretBytesMin);
constexpr int kBucketBits = 20;
constexpr std::uint64_t kRegionBytesMax = 64ULL << 30;  // larger regions are sanitizer shadow memory
constexpr std::uint64_t kPageBytesMin = 4096, kPageBytesMax = 64 << 10;
constexpr int kUnreadablePagesMax = 1024;
constexpr int kPassesMax = 4;
constexpr unsigned char kMask = 0xA7;

// The table is global because a signal handler reads it. Entries are XOR-masked so that the table itself
// holds no plaintext copy, and core dumps omit it because the mask is easily undone.
struct Secret {
  std::size_t size = 0;
  unsigned char masked[kSecretBytesMax] = {};
};
// madvise() takes whole pages. The table is padded, because older kernels ignore an alignment above theirs.
struct PaddedSecrets {
  char before[kPageBytesMax] = {};
  std::array<Secret, kSettingSlots + kTransientSlots> table;
  char after[kPageBytesMax] = {};
} g_padded;
auto& g_secrets = g_padded.table;
// A part of g_secrets in which a new secret replaces the oldest.
struct SecretRing {
  std::size_t first = 0, size = 0, added = 0;
};
SecretRing g_settings{0, kSettingSlots}, g_transient{kSettingSlots, kTransientSlots};
std::mutex g_mutex;  // serializes writers of g_secrets and the rings; the signal handler reads without it
char g_window[64 << 10];
std::atomic<int> g_parked{0};
std::atomic<int> g_fatal_signal{0};
unsigned g_time_limit_s = 0;
const int kParkSignal = SIGRTMAX - 1;

bool any_secret() {
  return std::any_of(std::begin(g_secrets), std::end(g_secrets),
                     [](const Secret& one) { return one.size != 0; });
}

unsigned char at(const Secret& secret, std::size_t index) {
  return static_cast<unsigned char>(secret.masked[index] ^ kMask);
}

// Returns how many bytes at the start of `text` equal those of `secret` from `index` on.
std::size_t common_prefix(std::string_view text, const Secret& secret, std::size_t index) {
  std::size_t length = 0;
  while (length < text.size() && index + length < secret.size &&
         static_cast<unsigned char>(text[length]) == at(secret, index + length))
    ++length;
  return length;
}

// Returns how many bytes at the end of `text` equal those of `secret` before `index`.
std::size_t common_suffix(std::string_view text, const Secret& secret, std::size_t index) {
  std::size_t length = 0;
  while (length < text.size() && length < index &&
         static_cast<unsigned char>(text[text.size() - 1 - length]) == at(secret, index - 1 - length))
    ++length;
  return length;
}

// Two loads, because one copy of five bytes would go through the stack.
std::uint64_t probe_at(const char* text) {
  static_assert(kProbeBytes == 5);
  std::uint32_t head = 0;
  std::memcpy(&head, text, sizeof head);
  return std::uint64_t{head} << 8 | static_cast<unsigned char>(text[4]);
}

std::uint64_t probe_at(const Secret& secret, std::size_t index) {
  char plain[kProbeBytes];
  for (std::size_t i = 0; i < kProbeBytes; ++i) plain[i] = static_cast<char>(at(secret, index + i));
  return probe_at(plain);
}

// Finds the places in g_secrets that may have a probe. A hash table with chaining, which never allocates.
class ProbeIndex {
 public:
  // 1 + slot * kSecretBytesMax + the index in the secret. 0 ends a chain.
  using Place = std::uint16_t;
  static const Secret& secret_of(Place place) { return g_secrets[(place - 1U) / kSecretBytesMax]; }
  static std::size_t index_of(Place place) { return (place - 1U) % kSecretBytesMax; }

  void fill() {
    for (std::size_t slot = 0; slot < g_secrets.size(); ++slot) {
      for (std::size_t index = 0; index + kProbeBytes <= g_secrets[slot].size; ++index) {
        const auto place = static_cast<Place>(1 + slot * kSecretBytesMax + index);
        next_[place] = std::exchange(first_[bucket_of(probe_at(g_secrets[slot], index))], place);
      }
    }
  }

  void clear() {
    first_.fill(0);
    next_.fill(0);
  }

  Place first(std::uint64_t probe) const { return first_[bucket_of(probe)]; }
  Place next(Place place) const { return next_[place]; }

 private:
  static constexpr std::size_t kPlaces = 1 + (kSettingSlots + kTransientSlots) * kSecretBytesMax;
  static_assert(kPlaces <= UINT16_MAX);

  // Multiplicative hashing (Knuth, The Art of Computer Programming, section 6.4).
  static std::size_t bucket_of(std::uint64_t probe) {
    return (probe * 0x9E37'79B9'7F4A'7C15) >> (64 - kBucketBits);
  }

  std::array<Place, std::size_t{1} << kBucketBits> first_ = {};
  std::array<Place, kPlaces> next_ = {};
} g_index;

// Parses a hexadecimal number and advances `text` past it.
std::uint64_t read_hex(const char*& text, const char* end) {
  std::uint64_t value = 0;
  for (; text < end; ++text) {
    const char c = *text;
    const int digit = c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
    if (digit < 0) break;
    value = value << 4 | static_cast<std::uint64_t>(digit);
  }
  return value;
}

class Scrubber {
 public:
  // With /proc/self/mem, accessing a concurrently unmapped page returns an error instead of SIGSEGV.
  Scrubber() : memory_(::open("/proc/self/mem", O_RDWR | O_CLOEXEC)) { g_index.fill(); }
  ~Scrubber() {
    g_index.clear();  // the secrets could be pieced together from it
    std::memset(g_window, 0, sizeof g_window);
    if (memory_ >= 0) ::close(memory_);
  }
  Scrubber(const Scrubber&) = delete;
  Scrubber& operator=(const Scrubber&) = delete;

  std::size_t found() const { return found_; }

  // Scrubs the region described by one line of /proc/self/maps: `begin-end rw-p ...`.
  void region(const char* line, const char* end) {
    std::uint64_t from = read_hex(line, end);
    if (line + 5 >= end || *line != '-') return;
    ++line;
    const std::uint64_t to = read_hex(line, end);
    const bool writable = line + 4 < end && line[1] == 'r' && line[2] == 'w' && line[4] == 'p';
    if (!writable || to - from > kRegionBytesMax) return;
    unreadable_ = 0;
    while (from < to) {
      const std::size_t wanted = std::min<std::uint64_t>(sizeof g_window, to - from);
      const ssize_t got = ::pread(memory_, g_window, wanted, static_cast<off_t>(from));
      if (got <= 0) {
        // A page that cannot be read cannot be dumped either.
        if (++unreadable_ > kUnreadablePagesMax) return;
        from += kPageBytesMin;
        continue;
      }
      const auto size = static_cast<std::size_t>(got);

      // Windows overlap, so that each run lies wholly in the window that has its first probe.
      const bool is_last = from + size >= to || size <= kSecretBytesMax + kProbeStride;
      const std::size_t probes_end = is_last ? size : size - kSecretBytesMax;
      search(from, {g_window, size}, probes_end);
      if (is_last) return;
      from += probes_end - kProbeStride;
    }
  }

 private:
  // Bytes of g_window that equal those of `secret` from `index` on.
  struct Run {
    std::size_t offset = 0, length = 0;
    const Secret* secret = nullptr;
    std::size_t index = 0;
  };

  // `window` is g_window, which has been read from the address `base`.
  void search(std::uint64_t base, std::string_view window, std::size_t probes_end) {
    for (std::size_t offset = 0; offset < probes_end && offset + kProbeBytes <= window.size();
         offset += kProbeStride) {
      const ProbeIndex::Place first = g_index.first(probe_at(window.data() + offset));
      if (first != 0) scrub_around(base, window, offset, first);
    }
  }

  // Overwrites the longest run that the probe at `offset` has in common with a place in the chain that starts
  // at `first`, if one is long enough.
  void scrub_around(std::uint64_t base, std::string_view window, std::size_t offset,
                    ProbeIndex::Place first) {
    Run longest;
    for (ProbeIndex::Place place = first; place != 0; place = g_index.next(place)) {
      const Secret& secret = ProbeIndex::secret_of(place);
      const std::size_t index = ProbeIndex::index_of(place);
      const std::size_t after = common_prefix(window.substr(offset), secret, index);
      if (after < kProbeBytes) continue;

      const std::size_t before = common_suffix(window.substr(0, offset), secret, index);
      const std::size_t length = before + after;
      if (length < std::min(kRunBytesMin, secret.size) || length <= longest.length) continue;
      longest = {.offset = offset - before, .length = length, .secret = &secret, .index = index - before};
    }

    if (longest.length > 0) overwrite(base, longest);
  }

  // The run may have been in this thread's unused stack, where this very call now keeps its return address.
  // So it is read again from here. If it has changed, it counts as found, and the next pass takes what is
  // left.
  void overwrite(std::uint64_t base, const Run& run) {
    char* const copy = g_window + run.offset;
    const auto address = static_cast<off_t>(base + run.offset);
    if (::pread(memory_, copy, run.length, address) <= 0) return;

    const bool is_intact = common_prefix({copy, run.length}, *run.secret, run.index) == run.length;
    std::memset(copy, 'x', run.length);
    if (!is_intact || ::pwrite(memory_, copy, run.length, address) > 0) ++found_;
  }

  int memory_;
  std::size_t found_ = 0;
  int unreadable_ = 0;  // unreadable pages in the current region
};

std::size_t scrub_once() {
  const int maps = ::open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
  if (maps < 0) return 0;
  Scrubber scrubber;
  char line[512];
  std::size_t length = 0;
  char chunk[1024];
  for (ssize_t got = 0; (got = ::read(maps, chunk, sizeof chunk)) > 0;) {
    for (ssize_t i = 0; i < got; ++i) {
      if (chunk[i] != '\n') {
        if (length < sizeof line) line[length++] = chunk[i];
        continue;
      }
      scrubber.region(line, line + length);
      length = 0;
    }
  }
  ::close(maps);
  return scrubber.found();
}

void park(int /*number*/) {
  g_parked.fetch_add(1);
  for (;;) ::pause();
}

// Suspends all other threads in a signal handler. This stops them from making new copies and spills their
// registers to the stack, where they can be scrubbed. Waits at most 200 ms, as a thread may block signals.
void park_other_threads() {
  struct sigaction action = {};
  action.sa_handler = park;
  sigfillset(&action.sa_mask);
  ::sigaction(kParkSignal, &action, nullptr);
  const int tasks = ::open("/proc/self/task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (tasks < 0) return;
  const auto self = static_cast<pid_t>(::syscall(SYS_gettid));
  int signalled = 0;
  alignas(8) char entries[4096];
  for (long got = 0; (got = ::syscall(SYS_getdents64, tasks, entries, sizeof entries)) > 0;) {
    for (long at = 0; at < got;) {
      const char* const entry = entries + at;  // u64 inode, u64 offset, u16 length, u8 type, name
      std::uint16_t length = 0;
      std::memcpy(&length, entry + 16, sizeof length);
      at += length;
      pid_t thread = 0;
      for (const char* c = entry + 19; *c >= '0' && *c <= '9'; ++c) thread = thread * 10 + (*c - '0');
      if (thread == 0 || thread == self) continue;
      if (::syscall(SYS_tgkill, ::getpid(), thread, kParkSignal) == 0) ++signalled;
    }
  }
  ::close(tasks);
  const timespec millisecond{0, 1'000'000};
  for (int waited = 0; waited < 200 && g_parked.load() < signalled; ++waited)
    ::nanosleep(&millisecond, nullptr);
}

void exit_without_core_dump(int /*number*/) {
  constexpr std::string_view kMessage = "no core dump: overwriting the secrets in memory took too long\n";
  [[maybe_unused]] const ssize_t written = ::write(STDERR_FILENO, kMessage.data(), kMessage.size());
  ::_exit(128 + g_fatal_signal.load());  // as a shell reports a signal
}

void on_fatal_signal(int number) {
  int none = 0;
  if (!g_fatal_signal.compare_exchange_strong(none, number)) park(0);  // another thread is already scrubbing

  const int saved_errno = errno;
  if (any_secret()) {
    std::signal(SIGALRM, exit_without_core_dump);
    ::alarm(g_time_limit_s);
    park_other_threads();
    scrub_secrets();
    ::alarm(0);
  }

  errno = saved_errno;
  std::signal(number, SIG_DFL);
  std::raise(number);  // arrives when this handler returns
}

void add_piece(SecretRing& ring, std::string_view piece) {
  for (const Secret& known : std::span(g_secrets).first(ring.first + ring.size))
    if (known.size == piece.size() && common_prefix(piece, known, 0) == known.size) return;
  Secret& slot = g_secrets[ring.first + ring.added++ % ring.size];
  slot.size = 0;
  for (std::size_t i = 0; i < piece.size(); ++i)
    slot.masked[i] = static_cast<unsigned char>(static_cast<unsigned char>(piece[i]) ^ kMask);
  slot.size = piece.size();
}

// The pieces have equal sizes, so that none is too short to match.
void add_pieces(SecretRing& ring, std::string_view secret) {
  if (secret.size() < kSecretBytesMin) return;
  const std::lock_guard lock(g_mutex);
  for (std::size_t left = (secret.size() + kSecretBytesMax - 1) / kSecretBytesMax; left > 0; --left) {
    const std::size_t size = secret.size() / left;
    add_piece(ring, secret.substr(0, size));
    secret.remove_prefix(size);
  }
}

}  // namespace

void register_secret(std::string_view secret) {
  add_pieces(g_settings, secret);
}

void register_transient_secret(std::string_view secret) {
  add_pieces(g_transient, secret);
}

std::size_t scrub_secrets() {
  if (!any_secret()) return 0;
  std::size_t found = 0;
  // Repeat, because another thread may have copied a secret into memory that was already scanned.
  for (int pass = 0; pass < kPassesMax; ++pass) {
    const std::size_t more = scrub_once();
    found += more;
    if (more == 0) break;
  }
  return found;
}

void scrub_secrets_on_fatal_signals(std::chrono::seconds time_limit) {
  g_time_limit_s = static_cast<unsigned>(time_limit.count());

  const std::size_t lead = reinterpret_cast<std::uintptr_t>(&g_secrets) % kPageBytesMax;
  ::madvise(std::end(g_padded.before) - lead, lead + sizeof g_secrets, MADV_DONTDUMP);

  struct sigaction action = {};
  action.sa_handler = on_fatal_signal;
  sigemptyset(&action.sa_mask);
  for (const int number : {SIGABRT, SIGSEGV, SIGILL, SIGFPE, SIGTRAP, SIGSYS, SIGQUIT, SIGXCPU, SIGXFSZ}) {
    struct sigaction previous = {};
    ::sigaction(number, &action, &previous);
    // With SIGXFSZ ignored, a write beyond the file size limit returns an error.
    if (number == SIGXFSZ && previous.sa_handler == SIG_IGN) ::sigaction(number, &previous, nullptr);
  }
}

}  // namespace queen
