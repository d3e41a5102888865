// Keys and rows of the store as JSON, for `queenctl data dump`.
#pragma once

#include <string>

#include "base/bytes.h"
#include "store/schema/keyspace.h"

namespace queen::cli {

// With `hidden`, only the length of user data (KV values, dead letters, timers, stream state) is printed.
enum class Payloads : bool { hidden, shown };

// These return a JSON object, or {"hex":"…"} if the input cannot be decoded.
std::string key_json(store::Keyspace keyspace, BytesView key);
std::string row_json(store::Keyspace keyspace, BytesView key, BytesView value, Payloads payloads);

}  // namespace queen::cli
