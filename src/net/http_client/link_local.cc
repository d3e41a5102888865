#include "http_client/link_local.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>
#include <array>
#include <cstdint>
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

struct Ipv4Block {
  std::uint32_t first = 0;
  int bits = 0;
};
constexpr std::array<Ipv4Block, 13> kUnroutedIpv4{{
    {0x00000000, 8},   // this network
    {0x0a000000, 8},   // private
    {0x64400000, 10},  // shared by a carrier
    {0x7f000000, 8},   // loopback
    {0xac100000, 12},  // private
    {0xc0000000, 24},  // protocol assignments
    {0xc0000200, 24},  // documentation
    {0xc0586300, 24},  // relays of 6to4
    {0xc0a80000, 16},  // private
    {0xc6120000, 15},  // benchmarks
    {0xc6336400, 24},  // documentation
    {0xcb007100, 24},  // documentation
    {0xe0000000, 3},   // multicast and reserved
}};

// `bytes` starts with the address.
bool is_routed_ipv4(std::string_view bytes) {
  std::uint32_t address = 0;
  for (const char byte : bytes.substr(0, 4)) address = address << 8 | static_cast<unsigned char>(byte);

  const auto contains = [address](const Ipv4Block& block) {
    return (address ^ block.first) >> (32 - block.bits) == 0;
  };
  return !has_prefix(bytes, kBlockedIpv4) && std::ranges::none_of(kUnroutedIpv4, contains);
}

bool is_routed(const in_addr& address) {
  return is_routed_ipv4({reinterpret_cast<const char*>(&address), sizeof address});
}

bool is_routed(const in6_addr& address) {
  constexpr std::array kUnroutedIpv6 = {
      "\x20\x01\x00"sv,
      "\x20\x01\x01"sv,      // 2001::/23, protocol assignments such as Teredo
      "\x20\x01\x0d\xb8"sv,  // documentation
  };
  constexpr std::string_view kLocalNat64 = "\x00\x64\xff\x9b\x00\x01"sv;

  const std::string_view bytes(reinterpret_cast<const char*>(&address), sizeof address);
  if (has_prefix(bytes, kEndingInIpv4))
    return !bytes.starts_with(kLocalNat64) && is_routed_ipv4(bytes.substr(12));
  if (bytes.starts_with(k6to4)) return is_routed_ipv4(bytes.substr(k6to4.size()));

  const bool is_global_unicast = (address.s6_addr[0] & 0xe0) == 0x20;  // 2000::/3
  return is_global_unicast && !has_prefix(bytes, kUnroutedIpv6);
}

}  // namespace

bool is_public(const sockaddr& address) {
  if (address.sa_family == AF_INET) return is_routed(reinterpret_cast<const sockaddr_in&>(address).sin_addr);
  return address.sa_family == AF_INET6 && is_routed(reinterpret_cast<const sockaddr_in6&>(address).sin6_addr);
}

bool may_be_public(const std::string& host) {
  if (in_addr address{}; inet_aton(host.c_str(), &address) != 0) return is_routed(address);
  in6_addr address{};
  return inet_pton(AF_INET6, host.c_str(), &address) != 1 || is_routed(address);
}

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
