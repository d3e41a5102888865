// Must not compile. `scripts/test locks` shows with it that the development build checks GUARDED_BY.
#include "base/mutex.h"

namespace queen {

struct Counter {
  Mutex mutex;
  int value GUARDED_BY(mutex) = 0;
};

int read_without_lock(const Counter& counter) {
  return counter.value;
}

}  // namespace queen
