// Keeps secrets out of core dumps. Copies cannot be tracked (environment, library buffers, freed memory), so
// on a fatal signal the process searches its memory and overwrites every copy before dumping core.
#pragma once

#include <cstddef>
#include <string_view>

namespace queen {

// Registers `secret` with scrub_secrets(). Secrets under 8 bytes are ignored to avoid false matches. Only the
// first 256 bytes and the latest 64 distinct secrets are kept. Thread-safe.
void register_secret(std::string_view secret);

// Overwrites registered secrets in all private writable memory and returns the number of matches. The halves
// of a secret of 24 bytes or more match separately. Async-signal-safe; other threads may be running.
std::size_t scrub_secrets();

// Installs handlers for SIGABRT, SIGSEGV, SIGILL, SIGFPE, SIGTRAP, SIGSYS and SIGQUIT that suspend other
// threads, scrub any secrets and re-raise the signal. Call once at startup. The handler cannot run after a
// stack overflow, so that core dump is not scrubbed.
void scrub_secrets_on_fatal_signals();

}  // namespace queen
