// Payloads are encrypted while the command is prepared, so that plaintext never reaches a log or another
// node.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "api/common/context.h"
#include "broker/pipeline/payload_encryptor.h"

namespace queen::api {

// Returns true if the planner rejected the command because its payloads were not encrypted.
bool requires_encryption(const broker::RequestResult<machine::Outcome>& result);
bool requires_encryption(const broker::RequestResult<broker::PushResponse>& result);

// Makes this node's key usable (EncryptionKeys::activate), then runs `done` on a broker thread. Requires a
// key.
void activate_key(const SharedContext& context, broker::Callback<void> done);

// Runs `call(command, done)`. The command lacks encryption if that was enabled on a queue after it was
// prepared, or if this node's key was not active. In that case activates the key and retries once, on a
// broker thread, with the command that `again()` returns. `call` is copied and may run twice.
template <class T, class Call, class Again>
void submit_encrypting(const SharedContext& context, machine::Command command, Call call, Again again,
                       broker::Callback<T> done) {
  if (context->settings.cipher == nullptr) return call(std::move(command), std::move(done));
  auto retry_if_needed = [context, call, again = std::move(again),
                          done = std::move(done)](broker::RequestResult<T> result) mutable {
    if (!requires_encryption(result)) return done(std::move(result));
    activate_key(context, [call = std::move(call), again = std::move(again),
                           done = std::move(done)](const broker::RequestResult<void>& activated) mutable {
      if (!activated) return done(tl::unexpected(activated.error()));
      call(again(), std::move(done));
    });
  };
  call(std::move(command), broker::Callback<T>(std::move(retry_if_needed)));
}

}  // namespace queen::api
