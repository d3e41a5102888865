#include "disk/mapped_reads.h"

#include <unistd.h>

#include <array>
#include <atomic>
#include <csignal>

namespace queen::disk {
namespace {

constexpr std::size_t kSlots = 256;
constexpr std::size_t kNoSlot = kSlots;

struct Slot {
  std::atomic<bool> taken{false};
  std::atomic<const char*> begin{nullptr};
  std::atomic<std::size_t> size{0};
  std::atomic<const char*> path{nullptr};
};

// These are global because a signal handler cannot be passed any state.
constinit std::array<Slot, kSlots> slots;
constinit struct sigaction previous_segv_action{};

// Everything below runs inside a signal handler: no allocation, no lock, no stdio.
class Line {
 public:
  void add(const char* text) {
    for (; *text != '\0' && used_ < sizeof text_ - 1; ++text) text_[used_++] = *text;
  }
  void add(std::size_t number) {
    char digits[24];
    std::size_t at = sizeof digits;
    digits[--at] = '\0';
    do digits[--at] = static_cast<char>('0' + number % 10);
    while ((number /= 10) > 0);
    add(digits + at);
  }
  void write() {
    text_[used_++] = '\n';
    // A failed write to stderr cannot be reported.
    if (::write(STDERR_FILENO, text_, used_) < 0) return;
  }

 private:
  char text_[1024];
  std::size_t used_ = 0;
};

const Slot* slot_of(const char* address) {
  for (const Slot& slot : slots) {
    const char* begin = slot.begin.load(std::memory_order_acquire);
    if (begin != nullptr && address >= begin && address < begin + slot.size.load()) return &slot;
  }
  return nullptr;
}

void on_fault(int signal, siginfo_t* info, void* /*context*/) {
  const auto* address = static_cast<const char*>(info->si_addr);
  const Slot* slot = slot_of(address);
  if (slot == nullptr && signal == SIGSEGV) {
    // Not a mapped read: restore the previous handler, which runs when the instruction faults again.
    ::sigaction(SIGSEGV, &previous_segv_action, nullptr);
    return;
  }
  Line line;
  line.add("FATAL: bus error while reading ");
  line.add(slot == nullptr ? "a mapped file" : slot->path.load());
  if (slot != nullptr) {
    line.add(" at byte ");
    line.add(static_cast<std::size_t>(address - slot->begin.load()));
  }
  line.add(": I/O error or truncated file; exiting");
  line.write();
  ::_exit(1);
}

}  // namespace

void install_bus_error_handler() {
  struct sigaction action{};
  action.sa_sigaction = on_fault;
  action.sa_flags = SA_SIGINFO | SA_ONSTACK;
  ::sigemptyset(&action.sa_mask);
  ::sigaction(SIGBUS, &action, nullptr);
  ::sigaction(SIGSEGV, &action, &previous_segv_action);
}

MappedReadGuard::MappedReadGuard(const Mapping& mapping) : slot_(kNoSlot) {
  const BytesView bytes = mapping.bytes();
  // Each thread starts at a different slot to reduce contention.
  const std::size_t start = reinterpret_cast<std::uintptr_t>(this) / 4096;
  for (std::size_t i = 0; i < kSlots; ++i) {
    Slot& slot = slots[(start + i) % kSlots];
    if (slot.taken.load(std::memory_order_relaxed) || slot.taken.exchange(true, std::memory_order_acquire))
      continue;
    slot_ = (start + i) % kSlots;
    slot.path.store(mapping.path(), std::memory_order_relaxed);
    slot.size.store(bytes.size(), std::memory_order_relaxed);
    slot.begin.store(bytes.data(), std::memory_order_release);
    // The handler runs on this thread, so a compiler fence is enough to order the reads after the stores.
    std::atomic_signal_fence(std::memory_order_seq_cst);
    return;
  }
}

MappedReadGuard::~MappedReadGuard() {
  if (slot_ == kNoSlot) return;
  std::atomic_signal_fence(std::memory_order_seq_cst);
  slots[slot_].begin.store(nullptr, std::memory_order_relaxed);
  slots[slot_].taken.store(false, std::memory_order_release);
}

}  // namespace queen::disk
