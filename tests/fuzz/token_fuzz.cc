// Fuzzes the parsers of tokens, claims, JWK Sets and discovery documents. The input is tried as each of them.
// It is also signed, because no mutation would otherwise reach the code behind the signature check.
#include <cstddef>
#include <cstdint>

#include "auth/tests/sample_tokens.h"
#include "auth/token_verifier.h"
#include "base/invariant.h"
#include "support/manual_clock.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  using namespace queen::auth;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  TokenSettings settings{algorithms_named("auto"), parse_key_set(text).value_or(std::vector<Key>()), {}};
  settings.keys.push_back(hmac_key(std::string(samples::kSecret)));
  if (size % 2 == 0) settings.claims.audience = settings.claims.tenant_claim = "q";
  ManualClock clock;
  TokenVerifier verifier(std::move(settings), nullptr, clock);

  ignore(parse_provider_metadata(text, "https://q"), "the input may be a discovery document");
  ignore(verifier.verify(text), "the input may hold any token");
  ignore(verifier.verify(samples::hs256_token("{}", text)), "the input may be a valid header");
  for (const char* header : {R"({"alg":"RS256"})", R"({"alg":"EdDSA"})", R"({"alg":"none"})"})
    INVARIANT(!verifier.verify(samples::hs256_token("{}", header)), "an HMAC passed for {}", header);
  INVARIANT(!verifier.verify(samples::hs256_token(text, R"({"alg":"HS256"})", "other")),
            "a forged token passed");
  if (const auto identity = verifier.verify(samples::hs256_token(text))) {
    const std::string& subject = (*identity)->subject;
    INVARIANT(subject.size() <= 255 && is_utf8(subject), "a bad subject of {} bytes passed", subject.size());
  }
  return 0;
}
