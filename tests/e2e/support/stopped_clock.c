// A preloaded library that reads the wall clock from the file STOPPED_CLOCK, which stopped_clock.py writes.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t* wall_us;
static int (*real_clock_gettime)(clockid_t, struct timespec*);

__attribute__((constructor)) static void initialize(void) {
  const int fd = open(getenv("STOPPED_CLOCK"), O_RDONLY);
  wall_us = mmap(NULL, sizeof *wall_us, PROT_READ, MAP_SHARED, fd, 0);
  if (wall_us == MAP_FAILED) {
    perror("STOPPED_CLOCK");
    abort();
  }
  close(fd);
  real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec* now) {
  // The constructors of other libraries can run before this one's.
  if (!real_clock_gettime) return syscall(SYS_clock_gettime, clock, now);
  if (clock != CLOCK_REALTIME) return real_clock_gettime(clock, now);
  const int64_t us = *wall_us;
  *now = (struct timespec){us / 1000000, us % 1000000 * 1000};
  return 0;
}
