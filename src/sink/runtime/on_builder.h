// Moves CPU-bound work off the sink's executor.
#pragma once

#include <type_traits>
#include <utility>

#include "sink/format/object_builder.h"
#include "sink/runtime/sink_context.h"

namespace queen::sink {

// Runs `work`, which returns a Result, on a builder thread. An exception becomes the error `unavailable`.
template <class Work>
Task<std::invoke_result_t<Work>> on_builder(SinkContext& sink, Work work) {
  using Value = std::invoke_result_t<Work>;
  auto start = [&](UniqueFunction<void(Value)> done) {
    sink.builder().post([job = std::move(work), done = std::move(done)]() mutable {
      done(catch_exceptions(std::move(job)));
    });
  };
  auto awaiter = callback_result<Value>(sink.executor, start);
  co_return co_await awaiter;
}

}  // namespace queen::sink
