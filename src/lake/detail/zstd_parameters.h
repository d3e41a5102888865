// The zstd configuration for lake objects.
#pragma once

#include <zstd.h>

#include <memory>

#include "base/result.h"

namespace queen::lake {

using ZstdContext = std::unique_ptr<ZSTD_CCtx, std::size_t (*)(ZSTD_CCtx*)>;

// Returns a context with pinned level 3 parameters that writes content checksums and sizes. Errors:
// unavailable (out of memory).
Result<ZstdContext> make_zstd_context();

}  // namespace queen::lake
