// Validates a row against the schema of its table.
#pragma once

#include "base/bytes.h"
#include "base/result.h"
#include "store/schema/keyspace.h"

namespace queen::store {

// Fails with Errc::corrupt if the key does not parse or the value does not decode.
Status check_row(Keyspace keyspace, BytesView key, BytesView value);

}  // namespace queen::store
