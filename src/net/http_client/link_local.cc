#include "http_client/link_local.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>
#include <array>
#include <string_view>

namespace queen::http_client {
namespace {

using namespace std::string_view_literals;

// Prefixes of addresses, in network byte order.
constexpr std::array kBlockedIpv4 = {
    "\xa9\xfe"sv,          // 169.254.0.0/16
    "\x64\x64\x64\xc8"sv,  // 100.100.100.200, Alibaba Cloud
    "\xa8\x3f\x81\x10"sv,  // 168.63.129.16, Azure
    "\xc0\x00\x00\xc0"sv,  // 192.0.0.192, Oracle Cloud
};
constexpr std::array kBlockedIpv6 = {
    "\xfd\x00\x0e\xc2"sv,  // fd00:ec2::/32, AWS
    "\xfd\x20\x00\xce"sv,  // fd20:ce::/32, Google Cloud
};
constexpr std::array kEndingInIpv4 = {
    "\0\0\0\0\0\0\0\0"sv,  // ::/64, which contains the mapped and the compatible addresses
    "\x00\x64\xff\x9b"sv,  // 64:ff9b::/32, NAT64
};
constexpr std::string_view k6to4 = "\x20\x02"sv;

bool has_prefix(std::string_view address, const auto& prefixes) {
  return std::ranges::any_of(prefixes, [&](std::string_view prefix) { return address.starts_with(prefix); });
}

bool is_blocked(const in_addr& address) {
  return has_prefix({reinterpret_cast<const char*>(&address), sizeof address}, kBlockedIpv4);
}

bool is_blocked(const in6_addr& address) {
  const std::string_view bytes(reinterpret_cast<const char*>(&address), sizeof address);
  if (has_prefix(bytes, kEndingInIpv4)) return has_prefix(bytes.substr(12), kBlockedIpv4);
  if (bytes.starts_with(k6to4)) return has_prefix(bytes.substr(k6to4.size()), kBlockedIpv4);
  return IN6_IS_ADDR_LINKLOCAL(&address) || has_prefix(bytes, kBlockedIpv6);
}

}  // namespace

bool is_link_local_or_metadata(const sockaddr& address) {
  if (address.sa_family == AF_INET) return is_blocked(reinterpret_cast<const sockaddr_in&>(address).sin_addr);
  return address.sa_family == AF_INET6 &&
         is_blocked(reinterpret_cast<const sockaddr_in6&>(address).sin6_addr);
}

bool is_link_local_or_metadata(const std::string& host) {
  if (in_addr address{}; inet_aton(host.c_str(), &address) != 0) return is_blocked(address);
  in6_addr address{};
  return inet_pton(AF_INET6, host.c_str(), &address) == 1 && is_blocked(address);
}

}  // namespace queen::http_client
