// Submits a command under a deadline and renders its outcome.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "api/common/context.h"

namespace queen::api {

// Returns the error from the broker or the planner, or nullopt on success.
inline std::optional<broker::RequestError> outcome_error(
    const broker::RequestResult<machine::Outcome>& result) {
  if (!result) return result.error();
  if (!result->code.empty()) return broker::RequestError{result->code, result->error};
  return std::nullopt;
}

// Submits `command` through `call(command, done)`. Responds with `render(body)`, where the outcome's body has
// type T, or with `reject(error)`. An expired deadline is an error with the code `timeout`.
template <class T, class Call, class Render, class Reject>
void submit_command(const SharedContext& context, std::unique_ptr<Reply> reply, std::int64_t timeout_ms,
                    machine::Command command, const Call& call, Render render, Reject reject) {
  auto pending = std::make_shared<Pending>(context->deadlines, std::move(reply));
  command.deadline_mono_us = context->deadline_us(timeout_ms);
  pending->set_deadline(command.deadline_mono_us, [pending, reject] {
    pending->respond(
        reject(broker::RequestError{"timeout", "the deadline passed; the call may still take effect"}));
  });
  call(std::move(command), [context, pending, render = std::move(render), reject = std::move(reject)](
                               broker::RequestResult<machine::Outcome> result) mutable {
    if (!pending->claim()) return;
    if (const auto error = outcome_error(result)) return pending->send(reject(*error));
    if (T* body = std::get_if<T>(&result->body))
      return pending->send_rendered(
          [context, render = std::move(render), body = std::move(*body)]() mutable { return render(body); });
    pending->send(reject(broker::RequestError{"internal", "the broker returned an unexpected outcome type"}));
  });
}

}  // namespace queen::api
