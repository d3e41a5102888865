#include "http_client/system_bundle.h"

#include <unistd.h>

namespace queen::http_client {

std::string find_system_bundle() {
  for (const char* bundle : {"/etc/ssl/certs/ca-certificates.crt",  // Debian, Ubuntu, Arch
                             "/etc/pki/tls/certs/ca-bundle.crt",    // Red Hat, Amazon Linux
                             "/etc/ssl/ca-bundle.pem",              // SUSE
                             "/etc/ssl/cert.pem"})
    if (::access(bundle, R_OK) == 0) return bundle;
  return "";
}

}  // namespace queen::http_client
