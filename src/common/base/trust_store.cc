#include "base/trust_store.h"

#include <unistd.h>

namespace queen {

std::string ca_file_or_system_bundle(const std::string& configured) {
  if (!configured.empty()) return configured;
  for (const char* bundle : {"/etc/ssl/certs/ca-certificates.crt",  // Debian, Ubuntu, Arch
                             "/etc/pki/tls/certs/ca-bundle.crt",    // Red Hat, Amazon Linux
                             "/etc/ssl/ca-bundle.pem",              // SUSE
                             "/etc/ssl/cert.pem"})
    if (::access(bundle, R_OK) == 0) return bundle;
  return "";
}

}  // namespace queen
