// A preloaded library that counts the calls that ask glibc for memory, those of operator new and of Rust
// included. The count is in the file ALLOCATION_COUNTER, which allocation_counter.py reads.
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

// glibc's own names for its allocator. dlsym() cannot be used to find it, because dlsym() allocates.
void* __libc_malloc(size_t size);
void* __libc_calloc(size_t count, size_t size);
void* __libc_realloc(void* memory, size_t size);
void* __libc_memalign(size_t alignment, size_t size);

static _Atomic uint64_t* allocations;

__attribute__((constructor)) static void initialize(void) {
  const int fd = open(getenv("ALLOCATION_COUNTER"), O_RDWR);
  void* const file = mmap(NULL, sizeof *allocations, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (file == MAP_FAILED) {
    perror("ALLOCATION_COUNTER");
    abort();
  }
  close(fd);
  allocations = file;
}

static void* counted(void* memory) {
  // The constructors of other libraries can run before this one's.
  if (allocations) ++*allocations;
  return memory;
}

void* malloc(size_t size) {
  return counted(__libc_malloc(size));
}

void* calloc(size_t count, size_t size) {
  return counted(__libc_calloc(count, size));
}

void* realloc(void* memory, size_t size) {
  return counted(__libc_realloc(memory, size));
}

void* memalign(size_t alignment, size_t size) {
  return counted(__libc_memalign(alignment, size));
}

void* aligned_alloc(size_t alignment, size_t size) {
  return memalign(alignment, size);
}

int posix_memalign(void** out, size_t alignment, size_t size) {
  void* const memory = memalign(alignment, size);
  if (!memory) return ENOMEM;
  *out = memory;
  return 0;
}
