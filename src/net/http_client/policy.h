// What an outgoing HTTP request may connect to, and whom it trusts.
//
// A node sends requests to URLs that its administrator chose (an identity provider, a bucket, a catalog) and
// to URLs that a tenant chose (the tenant's bucket and schema registry). libcurl's defaults suit neither. It
// speaks two dozen protocols, among them file://, connects to any address, and looks for CA certificates at a
// path of the machine that built it.
//
// The rule: a caller states a Policy, and only supervisor.cc turns it into options of libcurl.
//
//                 By default                                    Exception
//   Protocols     http and https; no cookies, no .netrc         none
//   Redirects     returned to the caller as a response          Redirects::same_scheme
//   Certificates  the chain and the host name are verified      Verification::none
//   Addresses     no proxy, and no address of link_local.h      Chooser::administrator
//
// The defaults are those for a tenant's URL, so a caller that states nothing is safe. Suppose that a tenant
// wants the node's cloud credentials, which the metadata service at 169.254.169.254 gives to any request:
//
//   - The tenant names a host, and lets it resolve to that address only after the URL has been accepted. The
//     address is therefore checked when a socket is opened, for every connection.
//   - The node has http_proxy set. The only socket would then go to the proxy, which would resolve the host
//     itself. The address check and the refusal of proxies are therefore one choice, and not two.
//   - The tenant's server redirects to that address. The redirect is not followed, and if it were, its
//     connection would be checked like the first.
//
// Loopback and private addresses are allowed, because a tenant's store may be on the node's network. See
// docs/reference/sink.md#what-a-tenants-endpoint-cannot-do. A caller that sends a tenant's own bytes to any
// path states Networks::public_only.
#pragma once

#include <cstdint>
#include <string>

namespace queen::http_client {

// Who chose the URL. The user of queenctl counts as an administrator.
enum class Chooser : std::uint8_t {
  tenant,         // the proxy variables are ignored, and the addresses of link_local.h are refused
  administrator,  // any address is allowed, and the proxy variables apply
};

// Which addresses a URL of Chooser::tenant may have, besides never those of link_local.h.
enum class Networks : std::uint8_t { any, public_only };

enum class Redirects : std::uint8_t {
  never,
  // Up to three, to any host, but only with the scheme of the first URL, so that https never becomes http.
  // Not for requests with secrets: libcurl sends most headers to every host.
  same_scheme,
};

// Which certificate authorities may have signed the server's certificate. The "bundle" is Policy::ca_pem,
// or else Policy::ca_file, or else the PEM file of the operating system.
enum class Verification : std::uint8_t {
  bundle,
  bundle_and_system_directory,  // also those in /etc/ssl/certs, so that a private bundle adds to the system's
  none,                         // any certificate is accepted; for `queenctl --insecure`
};

struct Policy {
  Chooser chosen_by = Chooser::tenant;
  Redirects redirects = Redirects::never;
  Verification verification = Verification::bundle;
  std::string ca_file = {};  // the path of a PEM file
  std::string ca_pem = {};   // PEM text
  Networks networks = Networks::any;
};

}  // namespace queen::http_client
