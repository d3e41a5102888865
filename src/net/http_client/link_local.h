// Recognises the addresses that a tenant's endpoint must not have: link-local ones (RFC 3927, RFC 4291) and
// those of the clouds' metadata services, which hand out the credentials of the node.
#pragma once

#include <string>

struct sockaddr;

namespace queen::http_client {

// Also recognises such an IPv4 address within an IPv6 address: mapped, compatible, NAT64 (RFC 6052, RFC 8215)
// or 6to4 (RFC 3056).
bool is_link_local_or_metadata(const sockaddr& address);
// `host` is an IPv6 address without brackets, or an IPv4 address in any form of inet_aton(3). Returns false
// for a name, which it does not resolve.
bool is_link_local_or_metadata(const std::string& host);

// Returns false for those, and for all other addresses that IANA lists as not globally reachable: loopback,
// private and shared ones, multicast and reserved ones. It looks into the same IPv6 addresses.
bool is_public(const sockaddr& address);
// Returns true for a name, which it does not resolve.
bool may_be_public(const std::string& host);

}  // namespace queen::http_client
