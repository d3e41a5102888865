// Operator routes that list the encryption keys in use, and record a key as retired or lost.
#pragma once

#include "api/common/context.h"

namespace queen::api {

void handle_encryption_keys(const SharedContext& context, Inbound inbound);
void handle_encryption_key_state(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
