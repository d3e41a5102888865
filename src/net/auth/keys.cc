#include "auth/keys.h"

#include <fmt/format.h>
#include <jwt-cpp/traits/boost-json/traits.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <sodium.h>

#include <algorithm>
#include <array>
#include <optional>

#include "auth/bearer.h"
#include "auth/json_fields.h"
#include "base/text.h"

namespace queen::auth {
namespace {

constexpr std::array kAlgorithms = {
    Algorithm{"HS256", KeyType::hmac, 256},   Algorithm{"HS384", KeyType::hmac, 384},
    Algorithm{"HS512", KeyType::hmac, 512},   Algorithm{"RS256", KeyType::rsa, 256},
    Algorithm{"RS384", KeyType::rsa, 384},    Algorithm{"RS512", KeyType::rsa, 512},
    Algorithm{"EdDSA", KeyType::ed25519, 512}};

constexpr int kRsaBitsMin = 2048, kRsaBitsMax = 8192;

auto hash_function(const Algorithm& algorithm) {
  if (algorithm.hash_bits == 256) return &EVP_sha256;
  return algorithm.hash_bits == 384 ? &EVP_sha384 : &EVP_sha512;
}

template <class Verifier>
bool signature_is_valid(const Verifier& verifier, const std::string& data, const std::string& signature) {
  std::error_code error;
  verifier.verify(data, signature, error);
  ERR_clear_error();  // the thread's next TLS call would take a leftover error for its own
  return !error;
}

// RFC 8017, section 3.1. With the exponent 1, a padded digest is its own signature.
bool has_valid_exponent(const EVP_PKEY* key) {
  BIGNUM* exponent = nullptr;
  const bool valid = EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &exponent) == 1 &&
                     BN_is_odd(exponent) == 1 && BN_is_one(exponent) == 0;
  BN_free(exponent);
  return valid;
}

// OpenSSL accepts a point of small order, for which anybody can make a signature.
bool is_valid_point(const EVP_PKEY* key) {
  std::array<unsigned char, crypto_core_ed25519_BYTES> point{};
  std::size_t size = point.size();
  return EVP_PKEY_get_raw_public_key(key, point.data(), &size) == 1 &&
         crypto_core_ed25519_is_valid_point(point.data()) == 1;
}

Result<Key> rsa_key(const jwt::helper::evp_pkey_handle& key) {
  const int bits = EVP_PKEY_get_bits(key.get());
  if (bits < kRsaBitsMin || bits > kRsaBitsMax) {
    return Error{Errc::invalid,
                 fmt::format("the RSA key has {} bits; use {} to {}", bits, kRsaBitsMin, kRsaBitsMax)};
  }
  if (!has_valid_exponent(key.get()))
    return Error{Errc::invalid, "the exponent of the RSA key must be odd and at least 3"};
  // NOLINTNEXTLINE(bugprone-exception-escape): moving the handle throws only if OpenSSL cannot count it
  return Key{KeyType::rsa, [key](const Algorithm& algorithm, const auto& data, const auto& signature) {
               return signature_is_valid(jwt::algorithm::rsa(key, hash_function(algorithm), ""), data,
                                         signature);
             }};
}

Key ed25519_key(const std::string& pem) {
  return {KeyType::ed25519, [verifier = jwt::algorithm::ed25519(pem)](const Algorithm&, const auto& data,
                                                                      const auto& signature) {
            return signature_is_valid(verifier, data, signature);
          }};
}

// Throws if `x` is not base64url.
std::string ed25519_pem(const std::string& x) {
  using Alphabet = jwt::alphabet::base64url;
  const std::string bytes = jwt::base::decode<Alphabet>(jwt::base::pad<Alphabet>(x));
  if (bytes.size() != 32) return {};
  // The constant is the start of the SubjectPublicKeyInfo of RFC 8410, section 10.1.
  return "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA" + base64(bytes) + "\n-----END PUBLIC KEY-----\n";
}

// Returns an empty string if the JWK is malformed or of another type.
std::string pem_of_jwk(const boost::json::object& jwk) {
  const auto field = [&jwk](std::string_view name) { return std::string(string_field(jwk, name)); };
  try {
    if (field("kty") == "OKP" && field("crv") == "Ed25519") return ed25519_pem(field("x"));
    if (field("kty") != "RSA") return {};
    return jwt::helper::create_public_key_from_rsa_components(field("n"), field("e"));
  } catch (const std::exception&) {
    return {};
  }
}

bool is_for_signatures(const boost::json::object& jwk) {
  return (!jwk.contains("use") || string_field(jwk, "use") == "sig") &&
         (!jwk.contains("key_ops") || list_field_contains(jwk, "key_ops", "verify"));
}

std::optional<Key> key_of_jwk(const boost::json::value& value) {
  const boost::json::object* jwk = value.if_object();
  if (jwk == nullptr || !is_for_signatures(*jwk)) return std::nullopt;
  auto key = parse_public_key(pem_of_jwk(*jwk));
  if (!key) return std::nullopt;
  key->id = string_field(*jwk, "kid");
  key->only_algorithm = string_field(*jwk, "alg");
  return *std::move(key);
}

}  // namespace

std::vector<Algorithm> algorithms_named(std::string_view setting) {
  std::vector<Algorithm> out;
  std::ranges::copy_if(kAlgorithms, std::back_inserter(out), [setting](const Algorithm& algorithm) {
    return setting == "auto" || setting == algorithm.name ||
           (setting == "RS256" && algorithm.key_type == KeyType::rsa);
  });
  return out;
}

// The comparison in jwt-cpp's hmacsha::verify branches on each byte, so the signature is compared here.
Key hmac_key(std::string secret) {
  // The signature is empty if OpenSSL fails.
  const auto sign = [secret = std::make_shared<const std::string>(std::move(secret))](
                        const Algorithm& algorithm, const std::string& data) {
    std::error_code error;
    return jwt::algorithm::hmacsha(*secret, hash_function(algorithm), "").sign(data, error);
  };
  const auto verify = [sign](const Algorithm& algorithm, const std::string& data,
                             const std::string& signature) {
    const std::string expected = sign(algorithm, data);
    return !expected.empty() && secrets_equal(expected, signature);
  };
  return {.type = KeyType::hmac, .verify = verify, .sign = sign};
}

Result<Key> parse_public_key(const std::string& pem) {
  std::error_code error;
  const auto key = jwt::helper::load_public_key_from_string(pem, "", error);
  ERR_clear_error();
  if (error) return Error{Errc::invalid, "it is not the PEM text of a public key or a certificate"};
  if (EVP_PKEY_is_a(key.get(), "RSA") == 1) return rsa_key(key);
  if (EVP_PKEY_is_a(key.get(), "ED25519") != 1)
    return Error{Errc::invalid, "the key is neither RSA nor Ed25519"};
  if (!is_valid_point(key.get())) return Error{Errc::invalid, "the Ed25519 key is not a valid point"};
  return ed25519_key(pem);
}

Result<std::vector<Key>> parse_key_set(std::string_view json) {
  boost::system::error_code error;
  const boost::json::value document = boost::json::parse(json, error);
  const boost::json::value* list = error ? nullptr : document.find_pointer("/keys", error);
  if (list == nullptr || !list->is_array())
    return Error{Errc::invalid, "the document is not a JSON object with a list named keys"};
  if (const std::size_t count = list->get_array().size(); count > kKeySetKeysMax)
    return Error{Errc::invalid, fmt::format("the set has {} keys; the limit is {}", count, kKeySetKeysMax)};
  std::vector<Key> keys;
  for (const boost::json::value& jwk : list->get_array())
    if (auto key = key_of_jwk(jwk)) keys.push_back(*std::move(key));
  return keys;
}

}  // namespace queen::auth
