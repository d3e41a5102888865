// Finds the CA certificates of the operating system. The libcurl of a release archive has the path of the
// build machine compiled in, so every TLS client must be given these.
#pragma once

#include <string>

namespace queen {

// Returns `configured` unless it is empty, and otherwise the path of the system's PEM bundle. Returns an
// empty string if the system has none.
std::string ca_file_or_system_bundle(const std::string& configured);

// The system's directory of certificates by subject hash, which OpenSSL searches in addition to the file.
inline constexpr const char* kSystemCaDirectory = "/etc/ssl/certs";

}  // namespace queen
