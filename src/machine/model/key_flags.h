// The flags that record the encryption keys of a Raft group (docs/formats/encryption.md).
#pragma once

#include <string_view>

namespace queen::machine {

inline constexpr std::string_view kKeyFlagPrefix = "encryption_key/";  // followed by the key id
inline constexpr std::string_view kKeyInUse = "in_use", kKeyLost = "lost";
// In a FlagCommand, this value followed by the ids of the keys that the node holds, separated by spaces, sets
// kKeyInUse only if no other key is in use. Otherwise the outcome has the code kKeyNotHeld, and the id of
// such a key as its error.
inline constexpr std::string_view kKeyInUseIfHeld = "in_use ";
inline constexpr std::string_view kKeyNotHeld = "encryption_key_missing";

}  // namespace queen::machine
