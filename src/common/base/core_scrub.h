// Keeps secrets out of core dumps. Copies cannot be tracked (environment, library buffers, freed memory), so
// on a fatal signal the process searches its memory and overwrites every copy before dumping core.
#pragma once

#include <chrono>
#include <cstddef>
#include <string_view>

namespace queen {

// Registers a secret of the node's settings with scrub_secrets(). Secrets under 8 bytes are ignored to avoid
// false matches. There is room for 128 pieces of 256 bytes. Thread-safe.
void register_secret(std::string_view secret);
// The same for secrets that come and go, such as those of tenants. The latest 64 pieces are kept, and they
// never displace a secret of the settings.
void register_transient_secret(std::string_view secret);

// Overwrites registered secrets in all private writable memory and returns the number of matches. Any 16
// consecutive bytes of a piece match too. Async-signal-safe; other threads may be running.
std::size_t scrub_secrets();

// Installs handlers for the signals that dump core, except SIGBUS, which suspend other threads, scrub any
// secrets and re-raise the signal. Call once at startup. The handler cannot run after a stack overflow, so
// that core dump is not scrubbed. After `time_limit`, the process exits without a core dump.
void scrub_secrets_on_fatal_signals(std::chrono::seconds time_limit = std::chrono::seconds(60));

}  // namespace queen
