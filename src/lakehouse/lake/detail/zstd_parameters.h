// The zstd configuration for lake objects.
#pragma once

#include <zstd.h>

#include <memory>

#include "base/result.h"

namespace queen::lake {

// Every parameter is set explicitly, because a later zstd may redefine level 3 and change the output.
struct ZstdParameter {
  ZSTD_cParameter name;
  int value;
};
inline constexpr ZstdParameter kZstdParameters[] = {
    {ZSTD_c_compressionLevel, 3}, {ZSTD_c_windowLog, 21},        {ZSTD_c_hashLog, 16},
    {ZSTD_c_chainLog, 17},        {ZSTD_c_searchLog, 1},         {ZSTD_c_minMatch, 5},
    {ZSTD_c_targetLength, 0},     {ZSTD_c_strategy, ZSTD_dfast}, {ZSTD_c_enableLongDistanceMatching, 0},
    {ZSTD_c_contentSizeFlag, 1},  {ZSTD_c_checksumFlag, 1},      {ZSTD_c_dictIDFlag, 0},
    {ZSTD_c_nbWorkers, 0},
};

using ZstdContext = std::unique_ptr<ZSTD_CCtx, std::size_t (*)(ZSTD_CCtx*)>;

// Returns a context with pinned level 3 parameters that writes content checksums and sizes. Errors:
// unavailable (out of memory).
Result<ZstdContext> make_zstd_context();

}  // namespace queen::lake
