// Proves knowledge of QUEEN_RAFT_TOKEN on the HTTP port, for the commands that recover a cluster. The usual
// credentials cannot decide on those: the port may be open, and access rules need a majority.
//
// The proof is an HMAC (RFC 2104) of the request, so the token is never sent. A request that is replayed does
// no harm, because it names the exact plan or copy that it applies to.
#pragma once

#include <string>
#include <string_view>

namespace queen::auth {

inline constexpr std::string_view kClusterProofHeader = "x-queen-cluster-proof";

// Returns HMAC-SHA-256 of the path, a newline and the body, in lower-case hex. Thread-safe.
std::string cluster_proof(std::string_view token, std::string_view path, std::string_view body);

}  // namespace queen::auth
