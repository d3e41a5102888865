// Reports I/O errors in memory-mapped files.
#pragma once

#include "disk/disk.h"

namespace queen::disk {

// An I/O error in a mapping raises a signal, so it cannot be returned as an error. After this call SIGBUS,
// and SIGSEGV in a range registered by a MappedReadGuard, print the file and position to stderr and exit with
// status 1 without unwinding. Any other SIGSEGV goes to the previous handler. Call once per process, before
// starting threads that read mappings.
void install_bus_error_handler();

// Registers `mapping`, which must outlive the guard, with the signal handler. Lock-free. The process has 256
// slots; if none is free, a bus error is reported without the file name.
class MappedReadGuard {
 public:
  explicit MappedReadGuard(const Mapping& mapping);
  MappedReadGuard(const MappedReadGuard&) = delete;
  MappedReadGuard& operator=(const MappedReadGuard&) = delete;
  ~MappedReadGuard();

 private:
  std::size_t slot_;
};

}  // namespace queen::disk
