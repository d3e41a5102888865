// A preloaded library that lets a test change what one process sees of its machine: the wall clock, a slow or
// full disk, and power loss. host.py is the other half.
//
// For power loss, every change to a file under HOST_DATA is first recorded in an undo journal in
// HOST_JOURNAL, and a sync discards the records that it covers. After killing the process, the test undoes
// the rest. Changes to directories are not recorded.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

// The file HOST_CONTROL, which the test changes while the process runs.
struct Control {
  int64_t clock_offset_us, sync_delay_us;
  int64_t reports_full;  // statvfs() shows no free space
  int64_t is_full;       // a write that grows a file fails
  int64_t ignores_syncs;
};
// A journal is this header, then records. Those in [begin, end) are not synced.
struct Header {
  int64_t begin, end;
};
// Followed by the `length` bytes that were at `offset`.
struct Record {
  int64_t file_size, offset, length;
};

static const struct Header kEmpty = {sizeof(struct Header), sizeof(struct Header)};
static const struct Control kNoFaults;
static const volatile struct Control* control = &kNoFaults;
static const char *data_directory, *journal_directory;
static pthread_mutex_t journal_mutex = PTHREAD_MUTEX_INITIALIZER;  // covers a record and its change
static int (*real_clock_gettime)(clockid_t, struct timespec*);

static void require(int condition, const char* what) {
  if (condition) return;
  perror(what);
  abort();
}

__attribute__((constructor)) static void initialize(void) {
  data_directory = getenv("HOST_DATA");
  journal_directory = getenv("HOST_JOURNAL");
  const int fd = open(getenv("HOST_CONTROL"), O_RDONLY);
  control = mmap(NULL, sizeof(struct Control), PROT_READ, MAP_SHARED, fd, 0);
  require(control != MAP_FAILED, "HOST_CONTROL");
  close(fd);
}

static struct timespec shifted(struct timespec time, int64_t us) {
  const int64_t ns = time.tv_sec * 1000000000 + time.tv_nsec + us * 1000;
  return (struct timespec){ns / 1000000000, ns % 1000000000};
}

int clock_gettime(clockid_t clock, struct timespec* now) {
  if (!real_clock_gettime) real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
  const int result = real_clock_gettime(clock, now);
  if (result == 0 && clock == CLOCK_REALTIME) *now = shifted(*now, control->clock_offset_us);
  return result;
}

// The kernel's clock is not shifted, so a wall-clock deadline is shifted back. Monotonic ones are far
// smaller.
int pthread_cond_timedwait(pthread_cond_t* condition, pthread_mutex_t* mutex,
                           const struct timespec* deadline) {
  static int (*real)(pthread_cond_t*, pthread_mutex_t*, const struct timespec*);
  if (!real) real = dlvsym(RTLD_NEXT, "pthread_cond_timedwait", "GLIBC_2.3.2");
  const int wall = deadline->tv_sec > 1000000000 && deadline->tv_sec < 4000000000;
  const struct timespec actual = wall ? shifted(*deadline, -control->clock_offset_us) : *deadline;
  return real(condition, mutex, &actual);
}

int statvfs(const char* path, struct statvfs* use) {
  const int result = ((int (*)(const char*, struct statvfs*))dlsym(RTLD_NEXT, "statvfs"))(path, use);
  if (result == 0 && control->reports_full) use->f_bfree = use->f_bavail = 0;
  return result;
}

static int is_data_file(int fd, struct stat* info) {
  if (!data_directory || fstat(fd, info) != 0 || !S_ISREG(info->st_mode) || info->st_nlink == 0) return 0;
  char link[64], path[PATH_MAX];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const size_t prefix = strlen(data_directory);
  return readlink(link, path, sizeof path) > (ssize_t)prefix && memcmp(path, data_directory, prefix) == 0 &&
         path[prefix] == '/';
}

static int open_in_journal(const struct stat* info, const char* suffix, int flags, int link_from) {
  char link[64], path[PATH_MAX];
  snprintf(link, sizeof link, "/proc/self/fd/%d", link_from);
  snprintf(path, sizeof path, "%s/%lu.%s", journal_directory, (unsigned long)info->st_ino, suffix);
  if (link_from >= 0) linkat(AT_FDCWD, link, AT_FDCWD, path, AT_SYMLINK_FOLLOW);
  return open(path, flags | O_CLOEXEC, 0600);
}

static struct Header read_header(int journal) {
  struct Header header;
  return pread(journal, &header, sizeof header, 0) == sizeof header ? header : kEmpty;
}

static void write_journal(int journal, const void* bytes, size_t size, int64_t offset) {
  require(syscall(SYS_pwrite64, journal, bytes, size, offset) == (ssize_t)size, "journal");
}

// The hard link keeps the inode from being reused, and follows the file through renames.
static void record_undo(int fd, const struct stat* info, int64_t offset, int64_t length) {
  const int file = open_in_journal(info, "file", O_RDONLY, fd);
  if (file < 0) return;  // it was removed a moment ago
  const int journal = open_in_journal(info, "undo", O_RDWR | O_CREAT, -1);
  const int64_t existing = offset >= info->st_size ? 0 : info->st_size - offset;
  struct Record* record = malloc(sizeof *record + (length < existing ? length : existing));
  *record = (struct Record){info->st_size, offset, length < existing ? length : existing};
  require(pread(file, record + 1, record->length, offset) == record->length, "undo read");
  struct Header header = read_header(journal);
  if (header.end == kEmpty.end) write_journal(journal, &header, sizeof header, 0);
  write_journal(journal, record, sizeof *record + record->length, header.end);
  header.end += sizeof *record + record->length;
  write_journal(journal, &header, sizeof header, 0);
  free(record);
  close(journal);
  close(file);
}

// Runs a system call that changes `length` bytes at `offset`, or at the file position if that is -1. A length
// of INT64_MAX stands for the rest of the file.
static long change(int fd, int64_t offset, int64_t length, long call, long a, long b, long c) {
  struct stat info;
  if (!is_data_file(fd, &info)) return syscall(call, fd, a, b, c);
  if (offset < 0) offset = lseek(fd, 0, SEEK_CUR);
  if (control->is_full && length != INT64_MAX && offset + length > info.st_size) {
    errno = ENOSPC;
    return -1;
  }
  if (!journal_directory || (fcntl(fd, F_GETFL) & O_DSYNC)) return syscall(call, fd, a, b, c);
  pthread_mutex_lock(&journal_mutex);
  require(fstat(fd, &info) == 0, "fstat");
  record_undo(fd, &info, offset, call == SYS_fallocate ? 0 : length);
  const long result = syscall(call, fd, a, b, c);
  pthread_mutex_unlock(&journal_mutex);
  return result;
}

ssize_t pwrite(int fd, const void* bytes, size_t size, off_t offset) {
  return change(fd, offset, size, SYS_pwrite64, (long)bytes, size, offset);
}
ssize_t write(int fd, const void* bytes, size_t size) {
  return change(fd, -1, size, SYS_write, (long)bytes, size, 0);
}
ssize_t writev(int fd, const struct iovec* parts, int count) {
  int64_t size = 0;
  for (int i = 0; i < count; ++i) size += parts[i].iov_len;
  return change(fd, -1, size, SYS_writev, (long)parts, count, 0);
}
int ftruncate(int fd, off_t size) {
  return change(fd, size, INT64_MAX, SYS_ftruncate, size, 0, 0);
}
int fallocate(int fd, int mode, off_t offset, off_t length) {
  return change(fd, offset, length, SYS_fallocate, mode, offset, length);
}

static struct Header locked_header(int journal) {
  pthread_mutex_lock(&journal_mutex);
  return read_header(journal);
}

// A sync covers only the changes made before it began.
static int sync_file(int fd, long call) {
  struct stat info;
  if (!is_data_file(fd, &info)) return syscall(call, fd);
  const int tracked = journal_directory && !control->ignores_syncs;
  const int journal = tracked ? open_in_journal(&info, "undo", O_RDWR, -1) : -1;
  int64_t covered = 0;
  if (journal >= 0) {
    flock(journal, LOCK_EX);  // one sync of a file at a time, so that `covered` stays valid
    covered = locked_header(journal).end;
    pthread_mutex_unlock(&journal_mutex);
  }
  if (control->sync_delay_us > 0) usleep(control->sync_delay_us);
  const int result = syscall(call, fd);
  if (journal < 0) return result;
  const struct Header now = locked_header(journal);
  const struct Header next = now.end == covered ? kEmpty : (struct Header){covered, now.end};
  if (result == 0) write_journal(journal, &next, sizeof next, 0);
  pthread_mutex_unlock(&journal_mutex);
  close(journal);
  return result;
}

int fdatasync(int fd) {
  return sync_file(fd, SYS_fdatasync);
}
int fsync(int fd) {
  return sync_file(fd, SYS_fsync);
}

// The names that programs built with 64-bit file offsets call.
ssize_t pwrite64(int, const void*, size_t, off64_t) __attribute__((alias("pwrite")));
int ftruncate64(int, off64_t) __attribute__((alias("ftruncate")));
int fallocate64(int, int, off64_t, off64_t) __attribute__((alias("fallocate")));
int statvfs64(const char* path, struct statvfs64* use) {
  return statvfs(path, (struct statvfs*)use);
}
