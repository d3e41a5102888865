// Finds the certificate authorities of the operating system. The default paths of libcurl and OpenSSL belong
// to the machine that built them.
#pragma once

#include <string>

namespace queen::http_client {

// Returns the path of the operating system's PEM file, or an empty string if it has none.
std::string find_system_bundle();

}  // namespace queen::http_client
