// Sealing what a request is going to store (api-state.md EN-4): while its command is prepared, so that no log
// and no other node ever sees the plaintext.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "api/common/context.h"
#include "broker/pipeline/payload_encryptor.h"

namespace queen::api {

// Whether the planner missed sealed payloads.
bool requires_encryption(const broker::RequestResult<machine::Outcome>& answer);
bool requires_encryption(const broker::RequestResult<broker::PushResponse>& answer);

// `call(command, done)`. A queue may come to ask for sealed payloads after the request was prepared: then
// once more with the command that `again()` prepares, on a thread of the broker's own. `call` is copied, and
// may run twice.
template <class T, class Call, class Again>
void submit_encrypting(const SharedContext& context, machine::Command command, Call call, Again again,
                       broker::Callback<T> done) {
  if (context->settings.cipher == nullptr) return call(std::move(command), std::move(done));
  auto judge = [context, call, again = std::move(again),
                done = std::move(done)](broker::RequestResult<T> answer) mutable {
    if (!requires_encryption(answer)) return done(std::move(answer));
    context->broker.queries().post([call = std::move(call), again = std::move(again),
                                    done = std::move(done)]() mutable { call(again(), std::move(done)); });
  };
  call(std::move(command), broker::Callback<T>(std::move(judge)));
}

}  // namespace queen::api
