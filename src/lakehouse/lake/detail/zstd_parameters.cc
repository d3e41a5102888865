#include "lake/detail/zstd_parameters.h"

#include <fmt/format.h>

namespace queen::lake {

Result<ZstdContext> make_zstd_context() {
  ZstdContext context(ZSTD_createCCtx(), ZSTD_freeCCtx);
  if (!context) return Error{Errc::unavailable, "zstd could not compress an object: out of memory"};
  for (const ZstdParameter& parameter : kZstdParameters) {
    const std::size_t code = ZSTD_CCtx_setParameter(context.get(), parameter.name, parameter.value);
    if (ZSTD_isError(code))
      return Error{Errc::unavailable,
                   fmt::format("zstd could not compress an object: {}", ZSTD_getErrorName(code))};
  }
  return context;
}

}  // namespace queen::lake
