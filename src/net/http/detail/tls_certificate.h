// The certificate and key of a listener, loaded again when their files change.
#pragma once

#include <openssl/types.h>

#include <memory>
#include <optional>
#include <thread>

#include "base/mutex.h"
#include "http/server.h"

namespace queen::http::detail {

// A thread compares the contents of the files once a second. Modification times and inotify would miss the
// symlink swap with which Kubernetes updates a secret. An unusable pair is logged once, and the previous pair
// stays in use.
class TlsCertificate {
 public:
  // Errors: invalid, naming the file and the cause.
  static Result<std::unique_ptr<TlsCertificate>> load(TlsFiles files, Logger log);

  // Returns the context for a new connection. Thread-safe.
  std::shared_ptr<SSL_CTX> context() const;

 private:
  TlsCertificate(TlsFiles files, Logger log) : files_(std::move(files)), log_(std::move(log)) {}
  void watch(const std::stop_token& stop);
  void reload_if_changed();

  const TlsFiles files_;
  Logger log_;
  mutable Mutex mutex_;
  std::shared_ptr<SSL_CTX> context_ GUARDED_BY(mutex_);
  // Hashes of the files' contents. Only the watcher uses them once it runs.
  std::size_t loaded_hash_ = 0;
  std::optional<std::size_t> rejected_hash_;
  std::jthread watcher_;  // last, so that it stops first
};

}  // namespace queen::http::detail
