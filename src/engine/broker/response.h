// How the broker responds to a request that is not a coroutine.
#pragma once

#include "base/async/task.h"
#include "base/bytes.h"
#include "base/ids.h"
#include "base/request_error.h"
#include "base/result.h"
#include "base/unique_function.h"

namespace queen::broker {

// Receives the result of a request. Runs exactly once, on a broker thread or, for a request that is rejected
// at once, on the caller's. It must not block.
template <class T>
using Callback = UniqueFunction<void(RequestResult<T>)>;

}  // namespace queen::broker
