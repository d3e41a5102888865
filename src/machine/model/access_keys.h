// Where a tenant's access rules are stored: one key for each subject (docs/formats/store.md).
#pragma once

#include <string_view>

namespace queen::machine {

// No release accepts a namespace with a leading underscore from a client, so the KV routes cannot reach it.
// Its writes pass the disk and memory watermarks, so that the client that fills a node can be stopped.
inline constexpr std::string_view kAccessNamespace = "_access";

}  // namespace queen::machine
