// Records an encryption key before its first use (see query/state/encryption_keys.h).
#pragma once

#include "broker/pipeline/submit.h"
#include "query/state/encryption_keys.h"

namespace queen::broker {

// Records in the replicated state that this node's encryption key is in use, unless that is already recorded.
// `keys` must have a cipher, and is borrowed until the task ends, which may be on any thread. Errors:
// encryption_key_missing; those of `submit`.
Task<RequestResult<void>> activate_key(const query::EncryptionKeys& keys, Submit submit, Uuid request_id);

}  // namespace queen::broker
