#include "app/restart.h"

#include <pthread.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <string>
#include <vector>

namespace queen::app {

Restarter::Restarter(char** argv) : argv_(argv) {
  // After restart(), the kernel has named the process after the link that it was executed through.
  constexpr std::size_t kThreadNameBytesMax = 15;
  const std::string name = std::string(program_invocation_short_name).substr(0, kThreadNameBytesMax);
  pthread_setname_np(pthread_self(), name.c_str());

  std::size_t bytes = 1;
  for (char** variable = environ; *variable != nullptr; ++variable) bytes += std::strlen(*variable) + 1;
  void* memory = ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) return;
  if (::madvise(memory, bytes, MADV_DONTDUMP) != 0) {
    ::munmap(memory, bytes);
    return;
  }

  environment_ = {static_cast<char*>(memory), bytes};
  char* end = environment_.data();
  for (char** variable = environ; *variable != nullptr; ++variable) end = ::stpcpy(end, *variable) + 1;
}

Restarter::~Restarter() {
  if (!environment_.empty()) ::munmap(environment_.data(), environment_.size());
}

void Restarter::restart() const {
  if (environment_.empty()) return;

  std::vector<char*> variables;
  for (char* variable = environment_.data(); *variable != '\0'; variable += std::strlen(variable) + 1)
    variables.push_back(variable);
  variables.push_back(nullptr);

  std::fflush(stdout);
  ::execve("/proc/self/exe", argv_, variables.data());
}

}  // namespace queen::app
