#include "config/reader.h"
#include "http/server.h"

namespace queen::http {

ServerSettings read_settings(config::Reader& in, unsigned cores, std::uint64_t memory_bytes) {
  ServerSettings out;
  out.threads = static_cast<int>(std::clamp(cores, 2U, 9U)) - 1;  // one core is left to the planner
  in.section("Server");
  in.common().integer(out.port, "PORT", {0, 65535}, "HTTP port; 0 lets the system choose one.");
  const auto& bind =
      in.common().text(out.bind_address, "QUEEN_BIND_ADDR",
                       "Address or host name that the listeners for clients bind, without a port. With "
                       "0.0.0.0 or ::, other machines can connect.");
  if (bind.value.empty() || std::ranges::count(bind.value, ':') == 1 ||
      bind.value.find(']') != std::string::npos)
    in.reject(bind, "must be an address or a host name without a port (the port is PORT)");
  in.integer(out.body_bytes_max, "QUEEN_MAX_BODY_BYTES", {1, 1LL << 32, "bytes"},
             "Maximum size of a request body. Larger requests get 413.");
  // A body is copied while it is parsed, and is received even if the watermark then rejects it.
  config::fit_budget(out.body_budget_bytes, memory_bytes / 32);
  in.integer(out.body_budget_bytes, "QUEEN_HTTP_BODY_BUDGET_MB", {1, 1 << 20, config::kMiBAsBytes},
             "Memory for the requests of all listeners; a tenant gets a quarter. One request at a time may "
             "exceed it. Other bodies over 64 KiB wait, and may get 429 after 15 s.");

  in.section("Security");
  TlsFiles tls;
  in.common().text(
      tls.certificate_chain, "QUEEN_TLS_CERT",
      "PEM file with the certificate chain of the HTTP and Kafka listeners, which then require TLS. Both "
      "files are read again when they change.");
  in.common().text(tls.private_key, "QUEEN_TLS_KEY", "PEM file with the private key of that certificate.");
  if (tls.certificate_chain.empty() != tls.private_key.empty())
    in.fail("set both QUEEN_TLS_CERT and QUEEN_TLS_KEY, or neither");
  if (!tls.private_key.empty()) out.tls = std::move(tls);
  return out;
}

}  // namespace queen::http
